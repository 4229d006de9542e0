/** oclif's `command_not_found` hook: reports an unknown subcommand and suggests similar ones. */
import type { Config, Hook } from "@oclif/core/interfaces";
import { goQuote } from "../../base/go/go-formats.js";
import { closestFirst, suggestions } from "../../base/text/did-you-mean.js";
import { isPrimary, programName } from "../command-line/etcdctl-grammar.js";
import { subcommands } from "../command-line/subcommands.js";
import { isStderrInteractive, writeError } from "../terminal/streams.js";

/** `id` is the topic, which is empty at the top level, and `argv` holds the unknown word. */
export const hook: Hook<"command_not_found"> = async ({ config, id, argv: [word = ""] = [] }) => {
  const path = id === "" ? [] : id.split(":");
  const program = programName(path);
  const names = subcommands(config, path).map(({ name }) => name);
  // Scripts get etcdctl's exact text.
  const familiar = isStderrInteractive() && id === "" ? familiarNames.get(word) : undefined;
  const known = isStderrInteractive() ? names : names.filter((name) => isPrimary(path, name));
  const found = familiar === undefined ? suggestions(word, known) : [familiar];
  const similar = isStderrInteractive() ? closestFirst(word, found) : found;
  const hint = similar.length === 0 ? "" : `\n\nDid you mean this?\n${similar.map((name) => `\t${name}\n`).join("")}`;
  const typedName = isStderrInteractive() ? ["litectl", ...path].join(" ") : program;
  await writeError(
    `Error: unknown command ${goQuote(word)} for "${typedName}"${hint}\nRun '${typedName} --help' for usage.`,
  );
};

/** On a terminal, names the subcommand of `path` that is closest to `word`. `parent` holds the words typed before it. */
export async function hintUnknownCommand(
  config: Config,
  { path, parent, word }: { path: readonly string[]; parent: readonly string[]; word: string },
): Promise<void> {
  if (!isStderrInteractive()) return;
  const { unknownCommandHint } = await import("../advice/error-hints.js");
  const known = subcommands(config, path).map(({ name }) => name);
  await writeError(unknownCommandHint(word, ["litectl", ...parent].join(" "), known));
}

/** Maps command names from shells, other stores and the server to the command to suggest. */
const familiarNames: ReadonlyMap<string, string> = new Map([
  ["cat", "get"],
  ["cp", "copy"],
  ["ctx", "context"],
  ["delete", "del"],
  ["health", "endpoint health"],
  ["init", "litecd init"],
  ["join", "litecd join"],
  ["ls", "tree"],
  ["mv", "move"],
  ["rm", "del"],
  ["set", "put"],
  ["status", "endpoint status"],
]);
