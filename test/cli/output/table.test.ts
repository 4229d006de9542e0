/** Tests table rendering at any size, and the display width of text. */
import { describe, expect, it } from "vitest";
import { boxTable, libraryRowsMax, table } from "../../../src/cli/output/table.js";
import { cellWidth, cutToWidth } from "../../../src/cli/terminal/display-width.js";

const withoutLibrary = (columns: readonly string[], rows: readonly (readonly string[])[]) =>
  [...boxTable(columns, rows)].join("");

describe("a table", () => {
  it.each([
    ["no rows", []],
    ["one row", [["a", "b"]]],
    [
      "cells of different lengths",
      [
        ["", "wider than its header"],
        ["x".repeat(300), ""],
        ["mid", "dle"],
      ],
    ],
    [
      "wide and zero-width characters",
      [
        ["日本語", "한국"],
        ["e\u0301", "ﾊﾝ"],
        ["🎉", "ж"],
        ["ＦＵＬＬ", "—"],
      ],
    ],
  ])("with %s is rendered the same with and without the library", (_, rows) => {
    expect(withoutLibrary(["ID", "ODD"], rows)).toBe(table(["ID", "ODD"], rows));
  });

  it("matches etcdctl's byte for byte", () => {
    // Recorded from etcdctl 3.5.30 with a member of this name.
    expect(
      withoutLibrary(["ID", "NAME", "IS LEARNER"], [["628170c800dbcee", "a\tb\u0007c\u001b[31md\ufffd", "false"]]),
    ).toBe(
      [
        "┌─────────────────┬───────────────┬────────────┐",
        "│       ID        │     NAME      │ IS LEARNER │",
        "├─────────────────┼───────────────┼────────────┤",
        "│ 628170c800dbcee │ a        b\u0007c\u001b[31md\ufffd │      false │",
        "└─────────────────┴───────────────┴────────────┘",
        "",
      ].join("\n"),
    );
  });

  it("has a line for every line of a cell", () => {
    const lines = withoutLibrary(["A", "B"], [["one\ntwo\n", "x"]]).split("\n");
    expect(lines.slice(3, 5)).toEqual(["│ one │ x │", "│ two │   │"]);
  });

  it("with 10,000 rows is rendered quickly and stays aligned", () => {
    const rows = Array.from({ length: 10_000 }, (_, at) => [`row ${at}`, "x".repeat(at % 7)]);
    expect(rows.length).toBeGreaterThan(libraryRowsMax);
    const lines = table(["A", "B"], rows).split("\n");
    expect(lines).toHaveLength(rows.length + 5);
    expect(new Set(lines.slice(0, -1).map(cellWidth))).toEqual(new Set([lines[0]?.length]));
  });
});

describe("display width", () => {
  it.each([
    ["plain", 5],
    ["日本", 4],
    ["e\u0301\u200b", 1],
    ["🎉", 2],
    ["❤\ufe0f", 2],
    ["\u001b[1;31mred\u001b[0m\u0007", 3],
    ["", 0],
  ])("of %j is %i", (text, width) => {
    expect(cellWidth(text)).toBe(width);
  });

  it("is truncated between characters, never inside a character", () => {
    expect(cutToWidth("日本語", 5)).toBe("日本");
    expect(cutToWidth("a🎉b", 2)).toBe("a");
    expect(cutToWidth("e\u0301x", 1)).toBe("e\u0301");
    expect(cutToWidth("abc", 9)).toBe("abc");
  });
});
