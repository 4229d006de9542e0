/** Tests how a command line is resolved to a command. */
import { describe, expect, it } from "vitest";
import type { Group, HelpNode, Leaf, Root } from "../../../src/cli/command-line/command-nodes.js";
import { type CommandNode, resolveCommand } from "../../../src/cli/command-line/resolve-command.js";
import { commandTree } from "../../../src/cli/command-tree.js";

function resolved(...argv: string[]) {
  const { path, words } = resolveCommand<Root | Group | Leaf | HelpNode>(commandTree, argv);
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
    expect(() => resolved("--nosuch", "get", "foo")).toThrow('unknown command "foo" for "etcdctl"');
  });
});

it("resolves an ambiguous prefix to the etcdctl command, and does not suggest litectl's own commands", () => {
  const children: Record<string, CommandNode> = { txn: {}, tree: { isExtension: true }, top: { isExtension: true } };
  const found = (name: string) => resolveCommand<CommandNode>({ children }, [name]).path;
  expect(found("t")).toEqual(["txn"]);
  expect(found("tr")).toEqual(["tree"]);
  expect(found("top")).toEqual(["top"]);
  expect(() => found("tre")).not.toThrow();
  expect(() => found("trea")).toThrow(/^unknown command "trea" for "etcdctl"$/);
});

describe("an unknown command", () => {
  it("gets similar names as suggestions", () => {
    expect(() => resolved("gett", "foo")).toThrow(
      'unknown command "gett" for "etcdctl"\n\nDid you mean this?\n\tget\n',
    );
  });

  it("gets all matches as suggestions if it is an ambiguous prefix", () => {
    expect(() => resolved("l")).toThrow("\n\nDid you mean this?\n\tdel\n\tlease\n\tlock\n");
  });

  it("never gets utl as a suggestion, and no prefix resolves to utl", () => {
    expect(() => resolved("utll")).toThrow(/^unknown command "utll" for "etcdctl"$/);
    expect(resolved("u").path).toBe("user");
    expect(resolved("utl", "version").path).toBe("utl version");
  });

  it("gets no suggestion if no name is similar", () => {
    expect(() => resolved("nosuch")).toThrow(/^unknown command "nosuch" for "etcdctl"$/);
  });
});
