/** Unit tests of the console's logic: partially loaded tree levels, sparklines and formatting. */

import { describe, expect, it } from "vitest";
import { byteText } from "../../src/base/go/go-formats.js";
import type { KeyEvent } from "../../src/console/messages.js";
import { duration, nameText } from "../../src/console/page/format.js";
import { Level } from "../../src/console/page/key-tree-level.js";
import { toCurves } from "../../src/console/page/sparkline.js";
import { fc } from "../support/fast-check.js";

const keys = (...names: string[]) => names.map((name) => ({ kind: "key", name, keys: 1 }) as const);

const shown = (level: Level): string =>
  level
    .entries()
    .map(({ kind, name }) => (kind === "gap" ? "…" : name))
    .join(" ");

const nameFromHex = (hex: string): string => byteText(Buffer.from(hex, "hex"));

describe("a tree level", () => {
  it("shows a key before the preceding keys are loaded, and has no duplicates afterwards", () => {
    const level = new Level("", undefined);
    level.addProvisionalBranch({ kind: "key", name: "d" });
    expect([shown(level), level.covers("d")]).toEqual(["… d …", false]);
    level.setSelectionRun("d", { branches: keys("d", "e"), next: "e\0", revision: 5 });
    level.extend({ branches: keys("a", "b"), next: "b\0", revision: 5 });
    expect([shown(level), level.covers("c"), level.covers("e")]).toEqual(["a b … d e …", false, true]);
    level.extend({ branches: keys("c", "d"), next: "d\0", revision: 5 });
    expect(shown(level)).toBe("a b c d … e …");
    level.extend({ branches: keys("e", "f"), next: undefined, revision: 5 });
    expect(shown(level)).toBe("a b c d e f");
  });

  it("stays in byte order as keys are created and deleted", () => {
    const character = fc.constantFrom("61", "7f", "80", "ff", "c3a9", "efbca1", "f09f9880");
    const key = fc.array(character, { minLength: 1, maxLength: 3 }).map((characters) => characters.join(""));
    fc.assert(
      fc.property(fc.array(key, { maxLength: 40 }), (toggled) => {
        const level = new Level("", undefined);
        level.extend({ branches: [], next: undefined, revision: 1 });
        const present = new Set<string>();
        for (const hex of toggled) {
          const kind = present.delete(hex) ? "deleted" : "created";
          if (kind === "created") present.add(hex);
          level.count({ kind: "key", name: nameFromHex(hex) }, { kind, revision: 2 } as KeyEvent);
        }
        expect(level.entries().map(({ name }) => name)).toEqual([...present].toSorted().map(nameFromHex));
      }),
      { seed: 36 },
    );
  });
});

it("a chart has gaps where samples are missing or have no value", () => {
  const points = [
    [0, 1],
    [2, 2],
    [90, 4],
    [92, undefined],
    [98, 4],
    [100, 0],
  ] as const;
  expect(
    toCurves(
      points.map(([second, value]) => ({ timeMs: second * 1000, value })),
      4,
    ),
  ).toEqual([
    [
      [0, 75],
      [2, 50],
    ],
    [[90, 0]],
    [
      [98, 0],
      [100, 100],
    ],
  ]);
});

it.each([
  [86_399, "23 h 59 min"],
  [86_400, "1 d"],
  [3_605, "1 h"],
  [61, "1 min 1 s"],
  [0, "0 s"],
  [-1, "0 s"],
])("formats %d seconds as %s", (seconds, text) => {
  expect(duration(seconds)).toBe(text);
});

it("makes leading and trailing spaces visible in each level of a key name", () => {
  expect(nameText(" a b  / /c ", "/")).toBe("␣a b␣␣/␣/c␣");
});
