/** `del`: removes a key or a range of keys. `txn` takes the same flags and arguments in its request lines. */
import { setTimeout as sleep } from "node:timers/promises";
import type { DeleteRangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { goQuote } from "../../base/go.js";
import { counted } from "../../base/shown-numbers.js";
import { badArguments } from "../../explore/failure.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { keyRange } from "../command-line/argument-checks.js";
import { boolean, type FlagTable, type FlagValues } from "../command-line/flags.js";
import type { Session } from "../session/session.js";
import { writeError, writeOut } from "../terminal/streams.js";
import { checkRangeFlags, checkSingleKey } from "./get.js";

/** The flags of `del` that shape the request, which are all that `txn` takes. */
export const deleteFlags = {
  "from-key": boolean("delete all keys from this key on"),
  prefix: boolean("delete all keys that start with this key"),
  "prev-kv": boolean("return the deleted pairs"),
  range: boolean("confirm that a range is to be deleted; skips the pause"),
} as const satisfies FlagTable;

const commandFlags = {
  ...deleteFlags,
  "dry-run": boolean("delete nothing, and say what would be deleted"),
  yes: boolean("answer yes to what a shell of litectl asks before it deletes"),
} as const;

export default class Del extends BaseCommand<typeof commandFlags> {
  static override summary = "Removes the specified key or range of keys [key, range_end)";
  static override description =
    "Removes the specified key or range of keys [key, range_end).\n\n" +
    "A person at a terminal is told how many keys of a range went, and what brings them back.\n" +
    "--dry-run prints in JSON: {endpoints, deleted, first_keys: [{key}, ...], dry_run}.";
  static override usage = "del [options] <key> [range_end]";
  static override examples = ["litectl del foo", "litectl del --prefix /tmp/ --dry-run", "litectl del a c --range"];
  static override flags = oclifFlags(commandFlags);
  protected readonly tables = { own: commandFlags };

  protected async execute({ args, flags: given }: Call<typeof commandFlags>): Promise<void> {
    const { request, warning } = deletion(args, given);
    if (given["dry-run"]) {
      await using session = await this.connect("report");
      const { rehearseDeletion } = await import("../tasks/dry-run.js");
      return await rehearseDeletion(session, request);
    }
    if (warning !== undefined) {
      await writeError(warning);
      await sleep(pauseMs);
    }
    await using session = await this.connect("deleteRange");
    const response = await session.raw.kv.deleteRange(request, session.deadline());
    if (!session.isForPerson || request.rangeEnd.length === 0) {
      return await session.print({ kind: "deleteRange", response });
    }
    const deleted = counted(Number(response.deleted), "key");
    await writeOut(`Deleted ${deleted} of ${session.endpoints.join(",")}\n`);
    const { header, prevKvs: kvs } = response;
    await session.print({ kind: "range", response: { header, kvs, more: false, count: response.deleted } });
    if (response.deleted > 0n && (given.prefix || args[0] === "")) {
      const { remark } = await import("../output/person-or-pipe.js");
      await remark(session, wayBack(session, args[0] ?? "", (header?.revision ?? 0n) - 1n));
    }
  }
}

/** The command that brings the keys of a prefix back. */
function wayBack({ context, endpoints, given }: Session, prefix: string, revision: bigint): string {
  // A flag beside its variable is refused.
  const isAimed = given.has("endpoints") && process.env["ETCDCTL_ENDPOINTS"] === undefined;
  const aim = isAimed ? ["--endpoints", endpoints.join(",")] : [];
  const place = context === undefined ? aim : ["--context", context.name];
  const words = ["litectl", "revert", "--prefix", prefix, "--to", String(revision), ...place];
  return `Until the history is compacted, this brings them back, except locks and keys whose lease has ended: ${words.map(shellWord).join(" ")}`;
}

function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** How long a range deletion without `--range` can be interrupted, in milliseconds. */
export const pauseMs = 2_000;

interface Deletion {
  readonly request: DeleteRangeRequest;
  /** To be printed before a pause of {@link pauseMs}, in which the user can interrupt; undefined if no pause is needed. */
  readonly warning: string | undefined;
}

/** The deletion that flags and arguments stand for. Throws Failure for wrong ones. */
export function deletion(args: readonly string[], flags: FlagValues<typeof deleteFlags>): Deletion {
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
