/** `del`: removes a key or a range of keys. `txn` takes the same flags and arguments in its request lines. */

import { setTimeout as sleep } from "node:timers/promises";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { DeleteRangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { goQuote } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { keyRange } from "../command-line/argument-checks.js";
import type { FlagValues } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import { revertCommand } from "../session/revert-command.js";
import type { Session } from "../session/session.js";
import { writeError, writeOut } from "../terminal/streams.js";
import { checkRangeFlags, checkSingleKey } from "./get.js";

/** The flags of `del` that define the request. `txn` accepts only these. */
export const deleteFlags = {
  "from-key": Flags.boolean({ summary: "delete all keys greater than or equal to this key" }),
  prefix: Flags.boolean({ summary: "delete all keys with this prefix" }),
  "prev-kv": Flags.boolean({ summary: "return the deleted key-value pairs" }),
  range: Flags.boolean({ summary: "confirm a range deletion and skip the delay" }),
};

export default class Del extends BaseCommand<typeof Del> {
  static override summary = "Removes the specified key or range of keys [key, range_end)";
  static override description =
    "Removes the specified key or range of keys [key, range_end).\n\n" +
    "On a terminal, deleting a prefix also prints the command that restores the keys.\n" +
    "With -w json, --dry-run prints {endpoints, deleted, first_keys: [{key}, ...], dry_run}.";
  static override category = "keyValue";
  static override examples = ["litectl del foo", "litectl del --prefix /tmp/ --dry-run", "litectl del a c --range"];
  static override args = { key: Args.string({ required: true }), range_end: Args.string() };
  static override flags = {
    ...deleteFlags,
    "dry-run": Flags.boolean({ summary: "show what would be deleted without deleting" }),
    yes: Flags.boolean({ summary: "skip the confirmation prompt in 'litectl shell'" }),
  };

  protected async execute({ args, flags: given }: Call<typeof Del>): Promise<void> {
    const { request, warning } = parseDeletion(args, given);
    if (given["dry-run"]) {
      await using session = await this.connect("report");
      const { dryRunDeletion } = await import("../keys/dry-run.js");
      return await dryRunDeletion(session, request);
    }
    await warnAndPause(warning);
    await using session = await this.connect("deleteRange");
    const response = await session.raw.kv.deleteRange(request, session.deadline());
    if (!session.isHumanReadable || request.rangeEnd.length === 0) {
      return await session.print({ kind: "deleteRange", response });
    }
    const deleted = formatCount(Number(response.deleted), "key");
    await writeOut(`Deleted ${deleted} from ${session.endpoints.join(",")}\n`);
    const { header, prevKvs: kvs } = response;
    await session.print({ kind: "range", response: { header, kvs, more: false, count: response.deleted } });
    if (response.deleted > 0n && (given.prefix || args[0] === "")) {
      const { printNote } = await import("../output/report.js");
      await printNote(session, restoreHint(session, args[0] ?? "", (header?.revision ?? 0n) - 1n));
    }
  }
}

/** Returns a hint with the command that restores the deleted prefix. */
function restoreHint(session: Session, prefix: string, revision: bigint): string {
  const command = revertCommand(session, prefix, ["--to", String(revision)]);
  return `Until the next compaction, you can restore the keys, except for those with a lease. To do so, run: ${command}`;
}

/** Delay before a range deletion without `--range`, so that the user can interrupt it. */
const rangeDeleteDelayMs = 2_000;

/** Prints the warning, if there is one, and pauses so that the user can interrupt. */
export async function warnAndPause(warning: string | undefined): Promise<void> {
  if (warning === undefined) return;
  await writeError(warning);
  await sleep(rangeDeleteDelayMs);
}

interface Deletion {
  readonly request: DeleteRangeRequest;
  /** Warning to print before waiting {@link rangeDeleteDelayMs}; undefined if no delay is needed. */
  readonly warning: string | undefined;
}

/** Builds the request from the arguments and flags. Throws Failure if they are invalid. */
export function parseDeletion(args: readonly string[], flags: FlagValues<typeof deleteFlags>): Deletion {
  const [key, end] = args;
  if (key === undefined || args.length > 2) {
    throw badArguments("del command needs one argument as key and an optional argument as range_end");
  }
  checkRangeFlags(flags);
  checkSingleKey(end, flags);
  const range = keyRange({ key, end, prefix: flags.prefix, fromKey: flags["from-key"] });
  return { request: { ...range, prevKv: flags["prev-kv"] }, warning: flags.range ? undefined : pauseWarning(key, end) };
}

function pauseWarning(key: string, end: string | undefined): string | undefined {
  if (end === undefined) return undefined;
  const what = `Keys between ${goQuote(key)} and ${goQuote(end)} will be deleted.`;
  const how = "Please interrupt the command within next 2 seconds to cancel.";
  return `Warning: ${what} ${how} You can provide \`--range\` flag to avoid the delay.`;
}
