/** Tests `top` against servers: its measurements and terminal cleanup. Also tests the endpoint status table on a terminal. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { Member, residentLitecd } from "../../support/member.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { litectl } from "../captured.js";
import { onTerminal } from "../on-terminal.js";
import { serverTargets } from "../servers.js";

let bundled: Bundled;

beforeAll(async () => {
  bundled = await bundledLitectl();
});
afterAll(() => bundled[Symbol.asyncDispose]());

describe.each(serverTargets)("on $name", ({ program }) => {
  let member: Member;

  beforeAll(async () => {
    member = await Member.create(program);
    await member.start();
  });
  afterAll(() => member.dispose());

  it("counts calls, revisions and written keys", async () => {
    await using client = createClient({ endpoints: member.endpoint });
    const measured = new AbortController();
    const writes = (async () => {
      while (!measured.signal.aborted) await client.put("/registry/pods/web", "1");
    })();
    const line = ["top", "--once", "--interval=300ms", "-w=json", "--endpoints", member.endpoint];
    const { exitCode, stdout } = await litectl(line).finally(() => measured.abort());
    await writes;
    expect(exitCode).toBe(0);
    const { members, keys, revisions_per_second: revisions } = JSON.parse(stdout);
    expect(members).toMatchObject([{ name: "m1", role: "leader" }]);
    for (const name of ["calls_per_second", "read_ms", "fsync_ms"]) expect(members[0][name], name).toBeGreaterThan(0);
    expect(revisions).toBeGreaterThan(0);
    expect(keys).toEqual([{ prefix: "/registry/pods/", writes_per_second: expect.any(Number) }]);
  });
});

describe("on a terminal", () => {
  let member: Member;

  beforeAll(async () => {
    member = await Member.create(residentLitecd);
    await member.start();
  });
  afterAll(() => member.dispose());

  it.each([
    ["q", "q", 0],
    ["Ctrl-C", "\u0003", 0],
    ["a signal", "SIGTERM", 143],
  ])("uses the alternate screen, and restores the terminal after %s", async (_, typed, exitCode) => {
    const argv = [bundled.litectl, "top", "--interval=100ms", "--endpoints", member.endpoint];
    const { output, ...rest } = await onTerminal(argv, { typings: [["leader m1", typed]] });
    expect(rest).toEqual({ exitCode, isSane: true });
    expect(output.startsWith("\u001b[?1049h\u001b[?25l")).toBe(true);
    expect(output.endsWith("\u001b[?25h\u001b[?1049l")).toBe(true);
    expect(output).toMatch(/MEMBER {2}ROLE/);
  });

  it("shows member names in the endpoint status table", async () => {
    const argv = [bundled.litectl, "endpoint", "status", "-w", "table", "--endpoints", member.endpoint];
    const { output } = await onTerminal(argv);
    expect(output).toMatch(/ m1 .* leader /);
  });
});

describe("without a server", () => {
  it.each([
    [["top", "now"], "'top' takes no arguments"],
    [["top", "--interval", "10ms"], "--interval must be at least 100ms"],
    [["doctor", "now"], "'doctor' takes no arguments"],
  ])("%j is rejected", async (line, message) => {
    const { exitCode, stderr } = await litectl(line);
    expect([exitCode, stderr]).toEqual([128, expect.stringContaining(`Error: ${message}`)]);
  });
});
