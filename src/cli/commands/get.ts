/** `get`: prints a key or a range of keys. A `get` line in the input of `txn` uses the same flags and arguments. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { goQuote } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { keyRange } from "../command-line/argument-checks.js";
import { copyFlags, copyText } from "../command-line/backup-flags.js";
import { atFlag, type FlagValues, integer } from "../command-line/flags.js";
import { badArguments, badFeature } from "../failure.js";
import { decodeFlags, decodeText, pairView, parseDecoding } from "../output/decode-flag.js";

export const getFlags = {
  consistency: Flags.string({ summary: "l for linearizable, s for serializable", default: "l" }),
  "count-only": Flags.boolean({ summary: "get only the count; requires -w fields" }),
  "from-key": Flags.boolean({ summary: "get all keys greater than or equal to this key" }),
  "keys-only": Flags.boolean({ summary: "get only the keys" }),
  limit: integer({ summary: "maximum number of results; 0 is no limit" }),
  "max-create-rev": integer({ summary: "omit keys created after this revision" }),
  "max-mod-rev": integer({ summary: "omit keys modified after this revision" }),
  "min-create-rev": integer({ summary: "omit keys created before this revision" }),
  "min-mod-rev": integer({ summary: "omit keys modified before this revision" }),
  order: Flags.string({ summary: "ASCEND or DESCEND", default: "" }),
  prefix: Flags.boolean({ summary: "get all keys with this prefix" }),
  "print-value-only": Flags.boolean({ summary: "print only the values; requires -w simple" }),
  rev: integer({ summary: "read at this revision; 0 is the latest" }),
  "sort-by": Flags.string({ summary: "CREATE, KEY, MODIFY, VALUE or VERSION", default: "" }),
  stream: Flags.boolean({ summary: "receive the range as a stream" }),
};

export default class Get extends BaseCommand<typeof Get> {
  static override summary = "Gets the key or a range of keys";
  static override description = `Gets the key or a range of keys.\n\n${decodeText}\n\n${copyText}`;
  static override category = "keyValue";
  static override isDestructive = false;
  static override examples = ["litectl get foo", "litectl get --prefix /config/ -w json", "litectl get a c --limit 10"];
  static override args = { key: Args.string({ required: true }), range_end: Args.string() };
  static override flags = { ...getFlags, at: atFlag, ...decodeFlags, ...copyFlags };

  protected async execute({ args, flags }: Call<typeof Get>): Promise<void> {
    const baseRequest = getRequest(args, flags);
    const resolveRevision = await this.revisionResolver({ revision: baseRequest.revision, at: flags.at });
    const decoding = parseDecoding(flags.decode);
    await using session = await this.connectOrOpenCopy();
    const { printer } = session;
    if (flags["count-only"] && printer.format !== "fields") {
      throw badArguments("--count-only is only for `--write-out=fields`");
    }
    if (flags["print-value-only"] && printer.format !== "simple") {
      throw badArguments("print-value-only is only for `--write-out=simple`");
    }
    printer.mustSupport("range");
    const view = await pairView(session, decoding);
    const request = { ...baseRequest, revision: await resolveRevision(session) };
    const { rangeParts, streamedParts } = await import("../keys/read-range-in-parts.js"); // imported lazily, because it loads the client
    const parts = flags.stream ? streamedParts(session, request) : rangeParts(session, request);
    for await (const { position, response } of parts) {
      const shown = flags["keys-only"] ? response : { ...response, kvs: response.kvs.map(view) };
      await session.print({ kind: "range", position, response: shown, valueOnly: flags["print-value-only"] });
    }
  }
}

type GetFlags = FlagValues<typeof getFlags>;

/** Builds the request from the arguments and flags. Throws Failure if they are invalid. */
export function getRequest(args: readonly string[], flags: GetFlags): RangeRequest {
  const [key, end] = args;
  if (key === undefined || args.length > 2) {
    throw badArguments("get command needs one argument as key and an optional argument as range_end");
  }
  checkRangeFlags(flags);
  if (flags["keys-only"] && flags["count-only"]) {
    throw badArguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one");
  }
  const serializable = isSerializable(flags.consistency, flags.consistency);
  checkSingleKey(end, flags);
  const { sortOrder, sortTarget } = sorting(flags);
  checkRevisionBounds(flags);
  return {
    ...keyRange({ key, end, prefix: flags.prefix, fromKey: flags["from-key"] }),
    limit: flags.limit,
    revision: atLeastZero(flags.rev),
    sortOrder,
    sortTarget,
    serializable,
    keysOnly: flags["keys-only"],
    countOnly: flags["count-only"],
    minModRevision: atLeastZero(flags["min-mod-rev"]),
    maxModRevision: atLeastZero(flags["max-mod-rev"]),
    minCreateRevision: atLeastZero(flags["min-create-rev"]),
    maxCreateRevision: atLeastZero(flags["max-create-rev"]),
  };
}

/** Parses `--consistency`. For an unknown value, throws Failure (exit code 4) with `reportedValue` in the message. */
export function isSerializable(consistency: string, reportedValue: string): boolean {
  if (consistency !== "l" && consistency !== "s")
    throw badFeature(`unknown consistency flag ${goQuote(reportedValue)}`);
  return consistency === "s";
}

interface RangeFlags {
  readonly prefix: boolean;
  readonly "from-key": boolean;
}

/** Throws Failure if both `--prefix` and `--from-key` are set. Also used by `del`. */
export function checkRangeFlags(flags: RangeFlags): void {
  if (flags.prefix && flags["from-key"]) {
    throw badArguments("`--prefix` and `--from-key` cannot be set at the same time, choose one");
  }
}

/** Throws Failure if a range end is given together with `--prefix` or `--from-key`. Also used by `del`. */
export function checkSingleKey(end: string | undefined, flags: RangeFlags): void {
  if (end !== undefined && (flags.prefix || flags["from-key"])) {
    throw badArguments("too many arguments, only accept one argument when `--prefix` or `--from-key` is set");
  }
}

const orders: ReadonlyMap<string, RangeRequest["sortOrder"]> = new Map([
  ["", 0],
  ["ASCEND", 1],
  ["DESCEND", 2],
]);

const targets: ReadonlyMap<string, RangeRequest["sortTarget"]> = new Map([
  ["", 0],
  ["KEY", 0],
  ["VERSION", 1],
  ["CREATE", 2],
  ["MODIFY", 3],
  ["VALUE", 4],
]);

function sorting(flags: GetFlags): Pick<RangeRequest, "sortOrder" | "sortTarget"> {
  const sortOrder = orders.get(flags.order.toUpperCase());
  if (sortOrder === undefined) throw badFeature(`bad sort order ${flags.order}`);
  const sortTarget = targets.get(flags["sort-by"].toUpperCase());
  if (sortTarget === undefined) throw badFeature(`bad sort target ${flags["sort-by"]}`);
  // Keys are returned in ascending order by default, so there is no need to request that order. An explicit order would make the server
  // read the whole range before applying the limit.
  return sortTarget === 0 && sortOrder === 1 ? { sortOrder: 0, sortTarget } : { sortOrder, sortTarget };
}

function checkRevisionBounds(flags: GetFlags): void {
  const bounds = [
    ["CreateRev", flags["min-create-rev"], flags["max-create-rev"]],
    ["ModRev", flags["min-mod-rev"], flags["max-mod-rev"]],
  ] as const;
  for (const [name, min, max] of bounds) {
    if (max > 0n && min > max) throw badFeature(`getMin${name}(=${min}) > getMax${name}(=${max})`);
  }
}

function atLeastZero(revision: bigint): bigint {
  return revision > 0n ? revision : 0n;
}
