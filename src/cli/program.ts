/** Runs a command line: resolves the command, runs it, reports errors and returns the exit code. */
import { Config } from "@oclif/core/config";
import { InputError } from "../base/go-formats.js";
import { exactArguments } from "../base/raw-arguments.js";
import {
  type Group,
  type HelpNode,
  type Leaf,
  type Root,
  type TreeNode,
  titles,
} from "./command-line/command-nodes.js";
import { globalFlags } from "./command-line/flags.js";
import { parseCommandLine } from "./command-line/parse-flags.js";
import { type Resolved, resolveCommand, UnknownCommand } from "./command-line/resolve-command.js";
import { commandTree } from "./command-tree.js";
import { asFailure, ExitCode, quietFailure } from "./failure.js";
import { type HelpSection, helpSummary, listHelp } from "./output/help.js";
import { isStderrInteractive, writeError, writeOut } from "./terminal/streams.js";

/** Runs a command line, prints any error, and returns the exit code. */
export async function runCommandLine(words: readonly string[]): Promise<number> {
  const argv = exactArguments(words);
  try {
    await run(argv);
    return ExitCode.Success;
  } catch (error) {
    return printFailure(error, argv);
  }
}

/** Resolves and runs the command. Throws Failure or a client error. */
async function run(argv: readonly string[]): Promise<void> {
  const [first = "", ...rest] = argv;
  if (Object.hasOwn(completionHelpers, first)) return printCompletions(rest, completionHelpers[first] ?? "notes");
  const { node, path, words } = await resolve(argv);
  switch (node.kind) {
    case "command": {
      const { default: CommandClass } = await node.load();
      await new CommandClass([...words], configuration(), { tree: commandTree, runCommandLine }).run();
      return;
    }
    case "group":
    case "root":
      return groupHelp(node, path, await groupArguments(node, path, words));
    case "help":
      return helpTopic(path.slice(0, -1), words);
  }
}

/**
 * The hidden commands that completion scripts call, as in etcdctl. Each maps to an output mode: "notes" includes the candidates'
 * descriptions, and "words" omits them.
 */
const completionHelpers: Readonly<Record<string, "notes" | "words">> = {
  __complete: "notes",
  __completeNoDesc: "words",
};

async function printCompletions(words: readonly string[], notes: "notes" | "words"): Promise<void> {
  const { complete, formatCompletions } = await import("./completion/complete.js");
  await writeOut(formatCompletions(await complete(commandTree, words), notes));
}

async function resolve(argv: readonly string[]): Promise<Resolved<TreeNode>> {
  try {
    return resolveCommand<TreeNode>(commandTree, argv);
  } catch (error) {
    if (!(error instanceof UnknownCommand)) throw error;
    const suggestion = isStderrInteractive() && error.program === "etcdctl" ? familiarNames.get(error.word) : undefined;
    const { message } = suggestion === undefined ? error : new UnknownCommand(error.program, error.word, [suggestion]);
    const program = (isStderrInteractive() ? programs.get(error.program) : undefined) ?? error.program;
    await writeError(`Error: ${message}\nRun '${program} --help' for usage.`);
    throw quietFailure(ExitCode.Error);
  }
}

/** The litectl equivalent of each etcd program. */
const programs: ReadonlyMap<string, string> = new Map([
  ["etcdctl", "litectl"],
  ["etcdutl", "litectl utl"],
]);

/** Maps command names from shells and other stores to the litectl command to suggest. */
const familiarNames: ReadonlyMap<string, string> = new Map([
  ["cat", "get"],
  ["cp", "copy"],
  ["ctx", "context"],
  ["delete", "del"],
  ["ls", "tree"],
  ["mv", "move"],
  ["rm", "del"],
  ["set", "put"],
]);

/**
 * Returns an oclif `Config` without calling its `load` method. The commands do not need the loaded data, and loading would slow down
 * startup.
 */
function configuration(): Config {
  return new Config({ root: import.meta.dirname });
}

/** Parses a group's arguments. Unknown subcommands are ignored, but invalid flags are an error. */
async function groupArguments(node: Group | Root, path: readonly string[], words: readonly string[]) {
  try {
    return parseCommandLine(words, { ...globalFlags, ...node.flags }).args;
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    await writeError(`Error: ${error.message}\n${groupUsage(node, path)}`);
    throw quietFailure(ExitCode.Error, error.message);
  }
}

function groupUsage(node: Group | Root, path: readonly string[]): string {
  return `Usage:\n  ${["litectl", ...path, "[command]"].join(" ")}\n\nCommands: ${Object.keys(node.children).join(" ")}`;
}

/**
 * Runs `help`, `help COMMAND` or `help GROUP COMMAND`. `programPath` holds the words before `help`: `["utl"]` for `litectl utl help`, or
 * none.
 */
async function helpTopic(programPath: readonly string[], words: readonly string[]): Promise<void> {
  const { node: programNode } = await resolve(programPath);
  const names = programNode.kind === "root" || programNode.kind === "group" ? Object.keys(programNode.children) : [];
  if (!names.some((name) => name.startsWith(words[0] ?? ""))) {
    await writeError(`Unknown help topic [${words.map((word) => `\`${word}\``).join(" ")}]`);
    await run(programPath);
    return hintUnknownCommand(words[0], [...programPath, "help"], names);
  }
  const { node, path, words: rest } = await resolve([...programPath, ...words.filter((word) => !word.startsWith("-"))]);
  if (node.kind === "group" || node.kind === "root") return groupHelp(node, path, rest);
  if (node.kind === "help") return writeOut(await help(commandTree, path));
  return run([...path, "--help"]);
}

async function groupHelp(node: Group | Root, path: readonly string[], args: readonly string[]): Promise<void> {
  await writeOut(await help(node, path));
  await hintUnknownCommand(args[0], path, Object.keys(node.children));
}

/** On a terminal, prints a hint about an unknown subcommand. etcdctl only shows the help. */
async function hintUnknownCommand(
  word: string | undefined,
  path: readonly string[],
  known: readonly string[],
): Promise<void> {
  if (word === undefined || !isStderrInteractive()) return;
  const { unknownCommandHint } = await import("./advice/error-hints.js");
  await writeError(unknownCommandHint(word, ["litectl", ...path].join(" "), known));
}

async function help(node: Group | Root, path: readonly string[]): Promise<string> {
  if (node.kind === "group") {
    const entries = await summaries(Object.entries(node.children));
    const head = { text: node.summary, usage: `${path.join(" ")} [command]` };
    return listHelp(head, [{ title: "Available commands", entries }]);
  }
  const sections: HelpSection[] = [];
  for (const [key, title] of Object.entries(titles)) {
    const children = Object.entries(node.children).filter(([, child]) => child.title === key);
    sections.push({ title, entries: await summaries(children) });
  }
  return listHelp({ text: "A client for etcd and litecd servers.", usage: "[command]" }, sections);
}

function summaries(children: readonly (readonly [string, Group | Leaf | HelpNode])[]) {
  return Promise.all(children.map(async ([name, child]) => [name, await getSummary(child)] as const));
}

async function getSummary(node: Group | Leaf | HelpNode): Promise<string> {
  switch (node.kind) {
    case "group":
      return node.summary;
    case "help":
      return helpSummary;
    case "command":
      return (await node.load()).default.summary ?? "";
  }
}

/** Prints the error as etcdctl does, followed by hints. Returns the exit code. */
async function printFailure(error: unknown, argv: readonly string[]): Promise<number> {
  const failure = asFailure(error);
  const exitCode = failure?.exitCode ?? ExitCode.Error;
  if (failure !== undefined) {
    if (!failure.isReported) await writeError(`Error: ${failure.message}`);
    // Computing hints imports the client, which is slow. Skip the hints unless stderr is a terminal or the failure has a cause.
    if (failure.cause === undefined && !isStderrInteractive()) return exitCode;
  } else {
    const { errorText } = await import("../admin/error-text.js");
    await writeError(`Error: ${errorText(error)}`);
  }
  const { explain } = await import("./advice/explain-failure.js");
  await explain(error, commandTree, argv);
  return exitCode;
}
