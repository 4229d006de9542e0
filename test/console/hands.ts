/** Two ways to do the same on a page: with the mouse, and with nothing but keys that a person would press. */
import type { Locator } from "playwright-core";
import { expect } from "vitest";

export interface Hand {
  readonly name: string;
  /** A button, a link, an item of a menu, or a box to tick. */
  press(target: Locator): Promise<void>;
  /** Adds to what is there. */
  type(target: Locator, text: string): Promise<void>;
  /** A line of a tree, a list or a grid, or a link in it. One that is not in sight has to be at the end. */
  open(list: Locator, line: Locator): Promise<void>;
}

const mouse: Hand = {
  name: "the mouse",
  press: (target) => target.click(),
  async type(target, text) {
    await target.click();
    await target.page().keyboard.press("Control+End");
    await target.page().keyboard.type(text);
  },
  async open(list, line) {
    await list.hover();
    if ((await line.count()) === 0) await list.page().mouse.wheel(0, 100_000);
    await line.click();
  },
};

const pressesMax = 80;

async function pressUntil(target: Locator, key: string, isThere: () => Promise<boolean>): Promise<void> {
  await target.waitFor();
  for (let presses = 0; !(await isThere()); presses++) {
    if (presses === pressesMax) throw new Error(`${key} does not lead to ${String(target)}`);
    await target.page().keyboard.press(key);
  }
}

async function reach(target: Locator): Promise<void> {
  const key = (await target.getAttribute("role"))?.startsWith("menuitem") === true ? "ArrowDown" : "Tab";
  await pressUntil(target, key, () => target.evaluate((element) => element.matches(":focus")));
}

const keyboard: Hand = {
  name: "keys alone",
  async press(target) {
    await reach(target);
    await expect.poll(() => target.isEnabled()).toBe(true);
    await target.page().keyboard.press((await target.getAttribute("type")) === "checkbox" ? "Space" : "Enter");
  },
  async type(target, text) {
    await reach(target);
    await target.page().keyboard.press("Control+End");
    await target.page().keyboard.type(text);
  },
  async open(list, line) {
    await list.locator("[id]").first().waitFor();
    await reach(list);
    await list.page().keyboard.press((await line.count()) > 0 ? "Home" : "End");
    await pressUntil(line, "ArrowDown", async () => {
      return (
        (await line.evaluate((element) => element.closest("[id]")?.id)) ===
        (await list.getAttribute("aria-activedescendant"))
      );
    });
    await list.page().keyboard.press("Enter");
  },
};

export const hands: readonly Hand[] = [mouse, keyboard];
