/** The flags of the commands that read a backup from an object store. */

import * as Flags from "@oclif/core/flags";
import { badArguments } from "../failure.js";
import { singleArgument } from "./argument-checks.js";
import { acceptLossFlag, atFlag, type FlagValues, identityVariable, integer, list } from "./flags.js";

export const timelineFlag = Flags.string({
  summary: "timeline of the backup, or a unique prefix of its ID; see 'backup list'",
  default: "",
});

export const backupSourceFlags = {
  identity: list({
    summary: `file with the age identity that decrypts the backup; repeatable; by default $${identityVariable}`,
  }),
  timeline: timelineFlag,
};

export const backupPointFlags = {
  at: atFlag,
  rev: integer({ summary: "revision to restore; by default the latest state", sign: "unsigned" }),
};

export const tempDirFlag = Flags.string({
  summary: "directory for the temporary copy of the restored state; by default $TMPDIR",
  default: "",
});

/** The flags of the commands that can read a snapshot or a backup instead of a cluster. */
export const copyFlags = {
  "accept-loss": acceptLossFlag,
  "from-backup": Flags.string({ summary: "read from the backup at s3://BUCKET/PREFIX or file:///PATH", default: "" }),
  "from-snapshot": Flags.string({ summary: "read from this snapshot file of litecd or etcd", default: "" }),
  ...backupSourceFlags,
  "keep-copy": Flags.boolean({ summary: "keep an unencrypted copy in --temp-dir for the next command with this flag" }),
  "no-keep": Flags.boolean({ summary: "keep no copy; the default" }),
  "temp-dir": tempDirFlag,
};
export type CopyFlags = FlagValues<typeof copyFlags>;

/** The paragraph about these flags in command descriptions. */
export const copyText =
  "--from-snapshot and --from-backup read a snapshot file or a backup instead of the cluster. With --from-backup, --at and\n" +
  "--rev name its point, by default the latest. To speed up a series of commands, pass --keep-copy to each.";

/** For a command that has `--at` and `--rev` only for `--from-backup`. Throws Failure (exit code 128). */
export function checkPointFlags(given: ReadonlyMap<string, unknown>): void {
  const flag = Object.keys(backupPointFlags).find((name) => given.has(name));
  if (flag !== undefined && !given.has("from-backup")) throw badArguments(`--${flag} requires --from-backup`);
  if (given.get("at") === "") throw badArguments("--at is empty: give a time, or omit the flag");
}

/** Returns a command's only argument. Throws Failure (exit code 128). */
export function backupUrl(command: string, args: readonly string[]): string {
  return singleArgument(args, `${command} expects one argument: the backup's URL, s3://BUCKET/PREFIX or file:///PATH`);
}
