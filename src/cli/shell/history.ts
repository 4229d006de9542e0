/**
 * The command history of `litectl shell`. Only the owner of the history file can read it. Lines that may contain a password are not saved.
 */

import { appendFileSync, chmodSync } from "node:fs";
import type { Config } from "@oclif/core/config";
import { privateFilePath, readPrivateFile, writePrivateFile } from "../../admin/connection/private-files.js";
import { OperationError } from "../../admin/operation-error.js";
import { systemErrorMessage } from "../../base/go/system-errors.js";
import { resolveCommand } from "../command-line/etcdctl-grammar.js";
import { splitShellWords } from "../command-line/split-shell-line.js";
import { writeError } from "../terminal/streams.js";

const linesMax = 1_000;

export class History {
  /** The path of the history file, or undefined if history is disabled. */
  private path: string | undefined;
  /** The saved lines, oldest first. */
  readonly lines: readonly string[];

  private readonly config: Config;

  private constructor(config: Config, path: string | undefined, lines: readonly string[]) {
    this.config = config;
    this.path = path;
    this.lines = lines;
  }

  /** Opens the history file. If it is unusable, prints a warning and disables history. */
  static async open(config: Config): Promise<History> {
    const path = privateFilePath("state", "history");
    if (path === undefined) return new History(config, undefined, []);
    try {
      const lines = (readPrivateFile(path) ?? "").split("\n").filter((line) => line !== "");
      if (lines.length === 0 || lines.length > 2 * linesMax)
        await writePrivateFile(path, lines.slice(-linesMax).map(withLineFeed).join(""));
      chmodSync(path, 0o600);
      return new History(config, path, lines.slice(-linesMax));
    } catch (error) {
      await writeError(
        `History is disabled: ${error instanceof OperationError ? error.message : systemErrorMessage(error)}`,
      );
      return new History(config, undefined, []);
    }
  }

  async add(line: string): Promise<void> {
    if (this.path === undefined || !isSafeToSave(this.config, line)) return;
    try {
      appendFileSync(this.path, withLineFeed(line), { mode: 0o600 });
    } catch (error) {
      this.path = undefined;
      await writeError(`Failed to save the command history, so history is disabled: ${systemErrorMessage(error)}`);
    }
  }
}

function withLineFeed(line: string): string {
  return `${line}\n`;
}

/**
 * Returns whether a line is safe to save, meaning that it cannot contain a password or a join token. A line with a leading space is not
 * saved, as in other shells. A line with an unknown command is not saved either, because it may be a password typed at the wrong prompt.
 */
export function isSafeToSave(config: Config, line: string): boolean {
  if (/^\s|passw|secret|token|credential|litecd1\./i.test(line)) return false;
  try {
    const { path, words, unknown } = resolveCommand(config, splitShellWords(line));
    if (path.length === 0 || unknown !== undefined) return false;
    // `user add` and flags such as --user and --dest-user accept NAME:PASSWORD.
    const isUserNamed = path[0] === "user" || words.some((word) => /^--[\w-]*user\b/.test(word));
    return !(isUserNamed && words.some((word) => word.includes(":")));
  } catch {
    return false; // a line that cannot be parsed could contain anything
  }
}
