/** Two input devices with the same interface: the mouse, and the keyboard alone. */
import type { Locator } from "playwright-core";
import { expect } from "vitest";

export interface InputDevice {
  readonly name: string;
  /** Activates a button, link, menu item or checkbox. */
  press(target: Locator): Promise<void>;
  /** Appends text to a field. */
  type(target: Locator, text: string): Promise<void>;
  /** Opens a row of a tree, list or grid, or a link in the row. A row that is not visible must be at the end of the list. */
  open(list: Locator, row: Locator): Promise<void>;
}

const mouse: InputDevice = {
  name: "the mouse",
  press: (target) => target.click(),
  async type(target, text) {
    await target.click();
    await target.page().keyboard.press("Control+End");
    await target.page().keyboard.type(text);
  },
  async open(list, row) {
    await list.hover();
    if ((await row.count()) === 0) await list.page().mouse.wheel(0, 100_000);
    await row.click();
  },
};

const pressesMax = 80;

async function pressUntil(target: Locator, key: string, isReached: () => Promise<boolean>): Promise<void> {
  await target.waitFor();
  for (let presses = 0; !(await isReached()); presses++) {
    if (presses === pressesMax) throw new Error(`pressing ${key} never reached ${String(target)}`);
    await target.page().keyboard.press(key);
  }
}

async function moveFocusTo(target: Locator): Promise<void> {
  const key = (await target.getAttribute("role"))?.startsWith("menuitem") === true ? "ArrowDown" : "Tab";
  await pressUntil(target, key, () => target.evaluate((element) => element.matches(":focus")));
}

const keyboard: InputDevice = {
  name: "the keyboard",
  async press(target) {
    await moveFocusTo(target);
    await expect.poll(() => target.isEnabled()).toBe(true);
    await target.page().keyboard.press((await target.getAttribute("type")) === "checkbox" ? "Space" : "Enter");
  },
  async type(target, text) {
    await moveFocusTo(target);
    await target.page().keyboard.press("Control+End");
    await target.page().keyboard.type(text);
  },
  async open(list, row) {
    await list.locator("[id]").first().waitFor();
    await moveFocusTo(list);
    await list.page().keyboard.press((await row.count()) > 0 ? "Home" : "End");
    await pressUntil(row, "ArrowDown", async () => {
      return (
        (await row.evaluate((element) => element.closest("[id]")?.id)) ===
        (await list.getAttribute("aria-activedescendant"))
      );
    });
    await list.page().keyboard.press("Enter");
  },
};

export const inputDevices: readonly InputDevice[] = [mouse, keyboard];
