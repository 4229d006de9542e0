/** Tests table rendering at any size, and the display width of text. */
import Table from "cli-table3";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { table } from "../../../src/cli/output/table.js";
import { cellWidth, cutToWidth } from "../../../src/cli/terminal/display-width.js";

describe("a table", () => {
  it("with no rows has only its heading", () => {
    expect(table(["ID", "ODD"], [])).toBe("┌────┬─────┐\n│ ID │ ODD │\n└────┴─────┘\n");
  });

  // The widths are those of etcdctl 3.5.30.
  it.each([
    ["", 0],
    ["日本語", 6],
    ["한국", 4],
    ["e\u0301\u200b", 1],
    ["ﾊﾟ", 2],
    ["🫠", 2],
    ["שָׁלוֹם", 4],
    ["\u200b", 0],
    ["x\0$&", 3],
  ])("aligns %j as %i columns", (text, width) => {
    const cell = " ".repeat(8 - width) + text;
    expect(table(["12345678", "ABCDEFGH"], [[text, text]]).split("\n")[3]).toBe(`│ ${cell} │ ${cell} │`);
  });

  it("renders a long cell of wide characters", () => {
    const text = "日".repeat(200_000);
    expect(table(["A"], [[text]]).split("\n")[3]).toBe(`│ ${text} │`);
  });

  it("matches etcdctl's byte for byte", () => {
    // Recorded from etcdctl 3.5.30 with a member of this name.
    expect(table(["ID", "NAME", "IS LEARNER"], [["628170c800dbcee", "a\tb\u0007c\u001b[31md\ufffd", "false"]])).toBe(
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
    const lines = table(["A", "B"], [["one\ntwo\n", "x"]]).split("\n");
    expect(lines.slice(3, 5)).toEqual(["│ one │ x │", "│ two │   │"]);
  });

  it("with 10,000 rows is rendered quickly and stays aligned", () => {
    const rows = Array.from({ length: 10_000 }, (_, at) => [`row ${at}`, "x".repeat(at % 7)]);
    const lines = table(["A", "B"], rows).split("\n");
    expect(lines).toHaveLength(rows.length + 5);
    expect(new Set(lines.slice(0, -1).map(cellWidth))).toEqual(new Set([lines[0]?.length]));
  });

  it("is laid out once, even if all rows differ in shape", () => {
    const layOut = vi.spyOn(Table.prototype, "toString");
    onTestFinished(() => layOut.mockRestore());
    const rows = Array.from({ length: 100 }, (_, at) => ["a".repeat(at % 10), "b".repeat(Math.floor(at / 10))]);
    expect(table(["A", "B"], rows).split("\n").slice(3, -2)).toEqual(
      rows.map(([a = "", b = ""]) => `│ ${a.padStart(9)} │ ${b.padStart(9)} │`),
    );
    expect(layOut).toHaveBeenCalledOnce();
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
