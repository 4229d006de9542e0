/** Tests how `watch` parses arguments, environment variables and interactive lines. */
import { describe, expect, it } from "vitest";
import { parseCommandLine } from "../../../src/cli/command-line/etcdctl-grammar.js";
import { flagValues } from "../../../src/cli/command-line/flags.js";
import { parseWatchLine, parseWatchSpec, watchEnvironment, watchFlags } from "../../../src/cli/commands/watch.js";
import { readable } from "../readable.js";

const noEnvironment = { key: "", rangeEnd: "" };

async function parseWatch(words: readonly string[], env = noEnvironment) {
  const line = await parseCommandLine(words, watchFlags);
  const { request, command } = parseWatchSpec(line, flagValues(watchFlags, line.given), env);
  const { prevKv, progressNotify } = request;
  const [key, end] = [text(request.key), text(request.rangeEnd)];
  return { key, end, revision: request.startRevision, command, prevKv, progressNotify };
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString();
}

describe("a watch", () => {
  it.each([
    [["k"], { key: "k", end: "" }],
    [["a", "c"], { key: "a", end: "c" }],
    [["k", "--prefix"], { key: "k", end: "l" }],
    [["", "--prefix"], { key: "\0", end: "\0" }],
    [["k", "--rev", "7"], { revision: 7n, prevKv: false, progressNotify: false }],
    [["k", "--prev-kv"], { prevKv: true, progressNotify: false }],
    [["k", "--progress-notify"], { prevKv: false, progressNotify: true }],
    [["k", "--", "sh", "-c", "echo"], { key: "k", command: ["sh", "-c", "echo"] }],
    [["a", "b", "--", "env"], { key: "a", end: "b", command: ["env"] }],
  ])("is parsed from %j", async (words, expected) => {
    expect(await parseWatch(words)).toMatchObject(expected);
  });

  it("refuses three keys, of which etcdctl would watch only the first", async () => {
    await expect(parseWatch(["a", "b", "c"])).rejects.toThrow("bad number of arguments");
  });

  it("takes its keys from the environment", async () => {
    expect(await parseWatch([], { key: "k", rangeEnd: "" })).toMatchObject({ key: "k", end: "" });
    expect(await parseWatch(["--", "env"], { key: "k", rangeEnd: "m" })).toMatchObject({
      key: "k",
      end: "m",
      command: ["env"],
    });
  });

  it.each([
    [[], noEnvironment, "bad number of arguments"],
    [["--", "x"], noEnvironment, "bad number of arguments"],
    [["k", "--"], noEnvironment, "bad number of arguments (found separator --, but no commands)"],
    [["k"], { key: "e", rangeEnd: "" }, "bad number of arguments (found conflicting environment key)"],
    [["a", "b", "--prefix"], noEnvironment, "`range_end` and `--prefix` are mutually exclusive"],
  ])("is rejected for %j with the environment %j", async (words, env, message) => {
    await expect(parseWatch(words, env)).rejects.toThrow(expect.objectContaining({ message, exitCode: 128 }));
  });

  it("requires ETCDCTL_WATCH_KEY if ETCDCTL_WATCH_RANGE_END is set", () => {
    expect(watchEnvironment({ ETCDCTL_WATCH_KEY: "k", ETCDCTL_WATCH_RANGE_END: "m" })).toEqual({
      key: "k",
      rangeEnd: "m",
    });
    expect(() => watchEnvironment({ ETCDCTL_WATCH_RANGE_END: "x" })).toThrow(
      'ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END="x"',
    );
  });
});

describe("an interactive line", () => {
  it("starts a watch with its own flags and command", async () => {
    expect(readable(await parseWatchLine('watch --rev 3 "a b" --prev-kv -- echo hi', noEnvironment))).toMatchObject({
      kind: "watch",
      order: { request: { key: "a b", startRevision: 3n, prevKv: true }, command: ["echo", "hi"] },
    });
  });

  it("may request progress", async () => {
    expect(await parseWatchLine(" progress ", noEnvironment)).toEqual({ kind: "progress" });
  });

  it.each([
    ["", "Invalid command:  (watch and progress supported)"],
    ["nonsense foo", "Invalid command nonsense foo (only support watch)"],
    ["watch -- echo", "Invalid command watch -- echo (bad number of arguments)"],
    ["watch", "Invalid command watch (command type or key is not provided)"],
    ["watch a b --prefix", "Invalid command watch a b --prefix (`range_end` and `--prefix` are mutually exclusive)"],
  ])("%j is invalid but not fatal", async (line, message) => {
    expect(await parseWatchLine(line, noEnvironment)).toEqual({ kind: "wrong", message });
  });

  it.each([
    ["watch k --", noEnvironment, "bad number of arguments (found separator --, but no commands)"],
    ["watch --rev=2", noEnvironment, "bad number of arguments"],
    ["watch k --nosuch", noEnvironment, "unknown flag: --nosuch"],
    ["watch k", { key: "e", rangeEnd: "" }, "bad number of arguments (found conflicting environment key)"],
  ])("%j is fatal", async (line, env, message) => {
    await expect(parseWatchLine(line, env)).rejects.toThrow(expect.objectContaining({ message, exitCode: 128 }));
  });

  it("needs no key when the environment has one", async () => {
    expect(await parseWatchLine("watch", { key: "e", rangeEnd: "" })).toMatchObject({ kind: "watch" });
  });
});
