/** Tests that member and endpoint tables fit the terminal without losing important information. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import type { Member } from "../../../proto/gen/etcd/rpc.js";
import { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { type Format, loadPrinter, ResultPrinter } from "../../../src/cli/output/formats.js";
import type { Result } from "../../../src/cli/output/results.js";
import { cellWidth } from "../../../src/cli/terminal/display-width.js";

const { isTTY, columns } = process.stdout;

beforeEach(() => {
  vi.stubEnv("TERM", "xterm");
  terminal(80);
});
afterEach(() => {
  vi.unstubAllEnvs();
  Object.assign(process.stdout, { isTTY, columns });
});

function terminal(width: number): void {
  Object.assign(process.stdout, { isTTY: true, columns: width });
}

async function printed(result: Result, format: Format = "table"): Promise<string> {
  return String(new ResultPrinter(format, await loadPrinter(format), { hex: false }).print(result));
}

function widest(text: string): number {
  return Math.max(...text.split("\n").map(cellWidth));
}

function member(name: string, host: string): Member {
  const [clientURLs, peerURLs] = [[`https://${host}:2379`], [`https://${host}:2380`]];
  return { ID: 0xafdc70484c063b67n, name, clientURLs, peerURLs, isLearner: false };
}

function members(...list: readonly Member[]): Result {
  return { kind: "memberList", response: { header: undefined, members: [...list] } };
}

function statuses(errors: readonly string[], names?: ReadonlyMap<bigint, string>): Result {
  const numbers = {
    dbSize: 2_000_000_000n,
    dbSizeInUse: 1_500_000_000n,
    raftTerm: 12n,
    raftAppliedIndex: 123_456_789n,
  };
  const header = { memberId: 1n };
  const status = StatusResponse.fromPartial({ header, version: "3.5.30", leader: 1n, ...numbers, errors: [...errors] });
  return { kind: "endpointStatus", endpoints: [{ endpoint: "https://10.0.0.1:2379", status }], names };
}

describe("-w table on a terminal", () => {
  it("has member names and short headings", async () => {
    const text = await printed(statuses([], new Map([[1n, "m1"]])));
    expect(text).toBe(
      [
        "┌──────┬─────────┬────────┬────────┬────────┬──────┬───────────┐",
        "│ NAME │ VERSION │  SIZE  │ IN USE │  ROLE  │ TERM │   INDEX   │",
        "├──────┼─────────┼────────┼────────┼────────┼──────┼───────────┤",
        "│   m1 │  3.5.30 │ 2.0 GB │ 1.5 GB │ leader │   12 │ 123456789 │",
        "└──────┴─────────┴────────┴────────┴────────┴──────┴───────────┘",
        "",
      ].join("\n"),
    );
  });

  it("identifies members by endpoint if their names are unknown", async () => {
    await expect(printed(statuses([]))).resolves.toMatch(
      / NAME .* ROLE  │ TERM │\n[^]*│ https:\/\/10\.0\.0\.1:2379 │  3\.5\.30 │/,
    );
  });

  it("has more columns on a wider terminal", async () => {
    const narrow = await printed(members(member("m1", "10.0.0.1")));
    expect(narrow).not.toContain("PEER URLS");
    terminal(120);
    await expect(printed(members(member("m1", "10.0.0.1")))).resolves.toContain("PEER URLS");
  });

  it.each([
    [
      "errors",
      statuses(["etcdserver: no leader", "memberID:12672126907329166183 alarm:NOSPACE"], new Map([[1n, "m1"]])),
    ],
    ["host names", members(member("m1", `etcd-0.${"a-very-long-name.".repeat(4)}svc`), member("m2", "m2"))],
  ])("wraps long %s without truncating them", async (_, result) => {
    const text = await printed(result);
    expect(widest(text)).toBe(80);
    const wide = await printed(result, "wide");
    expect(widest(wide)).toBeGreaterThan(80);
    const column = text.split("\n").map((line) => line.split("│").at(-2)?.trim() ?? "");
    const whole = result.kind === "memberList" ? "a-very-long-name.a-very-long-name.svc:2379" : "alarm:NOSPACE";
    expect(column.join("")).toContain(whole);
  });

  it("fits 80 columns if the terminal width is unknown, and escapes control characters", async () => {
    terminal(0);
    const text = await printed(members(member("m1\u001b[31m\n", "10.0.0.1")));
    expect(widest(text)).toBeLessThanOrEqual(80);
    expect(text).toContain("m1\\x1b[31m\\x0a");
  });
});

describe("the table with all columns", () => {
  it("is printed by -w wide on a terminal, and by both -w wide and -w table in a pipe", async () => {
    const result = members(member("m1", "10.0.0.1"));
    const onTerminal = await printed(result, "wide");
    Object.assign(process.stdout, { isTTY: false });
    await expect(printed(result, "wide")).resolves.toBe(onTerminal);
    await expect(printed(result, "table")).resolves.toBe(onTerminal);
    expect(onTerminal).toContain("│        ID        │ STATUS  │ NAME │");
  });
});
