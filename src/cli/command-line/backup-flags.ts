/** The flags of the commands that read a backup from an object store. */
import * as Flags from "@oclif/core/flags";
import { singleArgument } from "./argument-checks.js";
import { atFlag, integer, list } from "./flags.js";

export const identityVariable = "LITECTL_IDENTITY";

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

/** Returns a command's only argument. Throws Failure (exit code 128). */
export function backupUrl(command: string, args: readonly string[]): string {
  return singleArgument(args, `${command} expects one argument: the backup's URL, s3://BUCKET/PREFIX or file:///PATH`);
}
