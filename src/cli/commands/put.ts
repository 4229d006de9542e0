/**
 * `put`: sets a key. Without a value argument, reads the value from stdin. A `put` line in the input of `txn` uses the same flags and
 * arguments.
 */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { PutRequest } from "../../../proto/gen/etcd/rpc.js";
import { byteTextToBytes, parseInteger } from "../../base/go/go-formats.js";
import { leaseId } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { duration, type FlagValues } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { standardInput, writeLog, writeOut } from "../terminal/streams.js";

export const putFlags = {
  "ignore-lease": Flags.boolean({ summary: "keep the key's current lease" }),
  "ignore-value": Flags.boolean({ summary: "keep the key's current value" }),
  lease: Flags.string({ summary: "lease ID (in hexadecimal) to attach to the key", default: "0" }),
  "prev-kv": Flags.boolean({ summary: "return the previous key-value pair" }),
};

export default class Put extends BaseCommand<typeof Put> {
  static override summary = "Puts the given key into the store";
  static override description =
    "Puts the given key into the store.\n\n" +
    "If the key or value starts with '-', add -- before the arguments.\n" +
    "Without a value argument, all of stdin is the value, including newlines.\n\n" +
    'With -w json, --dry-run prints {key, outcome: created | replaced, revision, dry_run}. "revision" is the key\'s mod\n' +
    "revision, or the store's revision for a new key.";
  static override usage = ["put [options] <key> <value>", "put [options] <key> < file"];
  static override category = "keyValue";
  static override examples = [
    "litectl put foo bar",
    "litectl put -- -key -value",
    "litectl put config < config.yaml",
    "litectl put --ttl 30s seen/ada here",
  ];
  static override args = { key: Args.string({ required: true }), value: Args.string({ required: true }) };
  static override flags = {
    ...putFlags,
    "dry-run": Flags.boolean({ summary: "show what would be replaced without writing" }),
    ttl: duration({
      summary: "expire the key after this time, using a new lease; 0s means never",
      days: true,
      counts: "seconds",
    }),
  };

  protected async execute({ args, flags }: Call<typeof Put>): Promise<void> {
    const ttl = parseTtlSeconds(flags);
    const request = await putRequest(args, flags, () => standardInput.rest());
    if (flags["dry-run"]) {
      await using session = await this.connect("report");
      const { dryRunPut } = await import("../keys/dry-run.js");
      return await dryRunPut(session, request);
    }
    await using session = await this.connect("put");
    if (ttl > 0n) return await putWithTtl(session, request, ttl);
    if (request.ignoreValue && !request.ignoreLease && request.lease === 0n) {
      await writeLog("info", "--ignore-value detaches the key from its lease; add --ignore-lease to keep the lease");
    }
    const response = await session.raw.kv.put(request, session.deadline());
    await session.print({ kind: "put", response });
  }
}

const second = 1_000_000_000n;

/**
 * Returns `--ttl` in seconds, or 0n for no lease. Throws Failure (exit code 128) for an invalid TTL, or if another flag also sets the
 * lease.
 */
function parseTtlSeconds({ ttl, lease, "ignore-lease": keepsLease }: FlagValues<typeof Put.flags>): bigint {
  if (ttl === 0n) return 0n;
  if (ttl < 0n || ttl % second !== 0n) throw badArguments("--ttl must be a whole number of seconds, such as 30s or 1h");
  if (attachedLease(lease) !== 0n || keepsLease) {
    throw badArguments("--ttl creates a lease for the key, so it cannot be combined with --lease or --ignore-lease");
  }
  return ttl / second;
}

async function putWithTtl(session: Session, request: PutRequest, seconds: bigint): Promise<void> {
  const { putWithLease } = await import("../keys/put-with-lease.js");
  const { response, lease, ttl } = await putWithLease(session, request, seconds);
  await session.print({ kind: "put", response });
  if (!session.isHumanReadable) return;
  await writeOut(`The key expires in ${ttl}s (lease ${leaseId(lease)}).\n`);
}

const usage = "put command needs 1 argument and input from stdin or 2 arguments";

/**
 * Builds the request from the arguments and flags. Without a value argument, gets the value from `readValue`. Throws Failure if the
 * arguments or flags are invalid, or if `readValue` returns an empty value.
 */
export async function putRequest(
  args: readonly string[],
  flags: FlagValues<typeof putFlags>,
  readValue: () => Promise<Uint8Array>,
): Promise<PutRequest> {
  const [key, valueArgument] = args;
  if (key === undefined) throw badArguments(usage);
  if (flags["ignore-value"] && args.length > 1) {
    throw badArguments("put command needs only 1 argument when 'ignore-value' is set");
  }
  if (args.length > 2) throw badArguments("put command takes one key and one value: quote a value that has spaces");
  const value = flags["ignore-value"] ? new Uint8Array() : await resolveValue(valueArgument, readValue);
  return {
    key: byteTextToBytes(key),
    value,
    lease: attachedLease(flags.lease),
    prevKv: flags["prev-kv"],
    ignoreValue: flags["ignore-value"],
    ignoreLease: flags["ignore-lease"],
  };
}

async function resolveValue(argument: string | undefined, readValue: () => Promise<Uint8Array>): Promise<Uint8Array> {
  if (argument !== undefined) return byteTextToBytes(argument);
  const value = await readValue();
  if (value.length === 0) throw badArguments(usage);
  return value;
}

function attachedLease(hex: string): bigint {
  return parseInteger(hex, { base: 16, sign: "signed" }, (problem) =>
    badArguments(`bad lease ID (${problem}), expecting ID in Hex`),
  );
}
