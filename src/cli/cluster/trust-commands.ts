/** Argument handling and output that the `token` and `cert` commands share. */
import * as Flags from "@oclif/core/flags";
import type { InputFile } from "../../admin/credentials/certificate-facts.js";
import { formatUtc } from "../../base/text/format-numbers.js";
import type { FlagValue } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import { escapeLineFeeds } from "../terminal/control-characters.js";
import { oneLineOnTerminal, standardInput } from "../terminal/streams.js";

export const overwriteFlag = Flags.boolean({ summary: "replace existing files" });

/** Converts the value of `--ttl` to seconds. Throws Failure (exit code 128) if it is less than a second. */
export function ttlSeconds(ns: bigint): bigint {
  const count = ns / 1_000_000_000n;
  if (count < 1n) throw badArguments("--ttl must be at least 1s");
  return count;
}

/** Throws Failure (exit code 128) if the name cannot be the common name of a certificate. */
export function checkUserName(user: string): void {
  if (/^[^\p{Cc}\p{Surrogate}]+$/u.test(user)) return;
  throw badArguments(
    `invalid user name ${JSON.stringify(user)}: a certificate needs UTF-8 text without control characters`,
  );
}

/** Throws Failure (exit code 128) if one of the flags is set to an empty string, as happens with an unset shell variable. */
export function refuseEmptyFlags(given: ReadonlyMap<string, FlagValue>, names: readonly string[]): void {
  const empty = names.find((name) => given.get(name) === "");
  if (empty !== undefined) throw badArguments(`--${empty} must not be empty`);
}

/** Throws Failure (exit code 128) if a flag other than `--write-out` and the `allowed` ones is set. */
export function refuseOtherFlags(
  given: ReadonlyMap<string, FlagValue>,
  allowed: readonly string[],
  command: string,
): void {
  const other = [...given.keys()].find((name) => name !== "write-out" && !allowed.includes(name));
  if (other !== undefined)
    throw badArguments(`'${command}' does not connect to a cluster, and has no use for --${other}`);
}

/** Reads a file, or stdin if `path` is "-". */
export async function readFileOrStdin(path: string): Promise<InputFile> {
  if (path === "-") return { name: "stdin", bytes: await standardInput.rest() };
  return (await import("../../admin/credentials/certificate-facts.js")).readInputFile(path);
}

/** Formats a date or a Unix time in seconds as RFC 3339, in UTC. */
export function timestamp(time: Date | bigint): string {
  return formatUtc(typeof time === "bigint" ? new Date(Number(time) * 1000) : time);
}

/** Describes the holder of a certificate with this common name. */
export function formatUser(user: string): string {
  return user === "" ? "no common name" : `user ${oneLineOnTerminal(user)}`;
}

/** Formats rows as aligned lines, without headings. Each row is one line, also in a pipe. */
export function formatRows(rows: readonly (readonly string[])[]): string {
  const cells = rows.map((row) => row.map(escapeLineFeeds));
  const widths = (cells[0] ?? []).map((_, at) => cells.reduce((max, row) => Math.max(max, row[at]?.length ?? 0), 0));
  return cells
    .map(
      (row) =>
        `${row
          .map((cell, at) => cell.padEnd(widths[at] ?? 0))
          .join("  ")
          .trimEnd()}\n`,
    )
    .join("");
}
