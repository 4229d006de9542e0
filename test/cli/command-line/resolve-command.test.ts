/** Tests how a command line is resolved to a command. */

import { describe, expect, it } from "vitest";
import { resolveCommand } from "../../../src/cli/command-line/etcdctl-grammar.js";
import { litectl } from "../captured.js";
import { config } from "../oclif-config.js";

function resolved(...argv: string[]) {
  const { path, words } = resolveCommand(config, argv);
  return { path: path.join(" "), words };
}

describe("a command name", () => {
  it.each([
    [["get", "k"], "get", ["k"]],
    [["lease", "grant", "60"], "lease grant", ["60"]],
    [["pu", "k", "v"], "put", ["k", "v"]],
    [["mem", "li"], "member list", []],
    [["end", "hea"], "endpoint health", []],
    [["user", "get", "get"], "user get", ["get"]],
    [["lease", "nosuch"], "lease", ["nosuch"]],
    [["lease"], "lease", []],
    [[], "", []],
    [["-w", "json", "get", "k"], "get", ["-w", "json", "k"]],
    [["--hex", "get", "k"], "get", ["--hex", "k"]],
    [["--write-out=json", "get", "k"], "get", ["--write-out=json", "k"]],
    [["endpoint", "--cluster", "status"], "endpoint status", ["--cluster"]],
    [["--", "get"], "", ["--", "get"]],
  ])("is found in %j", (argv, path, words) => {
    expect(resolved(...argv)).toEqual({ path, words });
  });

  it("is skipped if it is the value of a flag", () => {
    expect(resolved("--user", "get", "put", "k")).toEqual({ path: "put", words: ["--user", "get", "k"] });
  });

  it("is not found after an unknown flag, which is assumed to take a value", () => {
    expect(resolveCommand(config, ["--nosuch", "get", "foo"])).toMatchObject({ path: [], unknown: "foo" });
  });
});

it.each([
  ["t", "txn"],
  ["tr", "tree"],
  ["top", "top"],
  ["u", "user"],
  ["utl", "utl"],
])("resolves %s to %s, because etcdctl's commands take precedence", (typed, name) => {
  expect(resolved(typed).path).toBe(name);
});

describe("an unknown command", () => {
  it.each([
    ["gett", ["get"]],
    ["l", ["del", "lease", "lock"]],
    ["nosuch", []],
    // Commands that etcdctl does not have are not suggested.
    ["trea", []],
    ["utll", []],
    // oclif's IDs and hidden commands are not part of the grammar.
    ["lease:list", []],
    ["__comp", []],
  ])("%s gets the suggestions %j", async (word, similar) => {
    const hint = similar.length === 0 ? "" : `\n\nDid you mean this?\n${similar.map((name) => `\t${name}\n`).join("")}`;
    const stderr = `Error: unknown command "${word}" for "etcdctl"${hint}\nRun 'etcdctl --help' for usage.\n`;
    expect(await litectl([word, "foo"])).toEqual({ exitCode: 1, stdout: "", stderr });
  });
});
