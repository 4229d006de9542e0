/** `put`: sets a key, to all of stdin if no value is given. `txn` takes the same flags and arguments in its request lines. */
import type { PutRequest } from "../../../proto/gen/etcd/rpc.js";
import { bytesOf, InputError, parseInteger } from "../../base/go.js";
import { leaseId } from "../../base/shown-numbers.js";
import { badArguments } from "../../explore/failure.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { boolean, durationWithDays, type FlagTable, type FlagValues, text } from "../command-line/flags.js";
import type { Session } from "../session/session.js";
import { standardInput, writeLog, writeOut } from "../terminal/streams.js";

export const putFlags = {
  "ignore-lease": boolean("keep the lease of the key"),
  "ignore-value": boolean("keep the value of the key"),
  lease: text("lease ID (in hexadecimal) to attach to the key", { initial: "0" }),
  "prev-kv": boolean("return the pair that is replaced"),
} as const satisfies FlagTable;

const commandFlags = {
  ...putFlags,
  "dry-run": boolean("put nothing, and say what would be replaced"),
  ttl: durationWithDays("let the key go after this time, with a lease of its own; 0s keeps it", 0n, {
    counts: "seconds",
  }),
} as const;

export default class Put extends BaseCommand<typeof commandFlags> {
  static override summary = "Puts the given key into the store";
  static override description =
    "Puts the given key into the store.\n\n" +
    "A value or key that begins with '-' would be taken as a flag; put -- before the arguments then.\n" +
    "Without a value, everything on stdin is the value, line ends included.\n\n" +
    "--dry-run prints in JSON: {key, outcome: created | replaced, revision, dry_run}, with the revision that the key is at\n(the store's if there is none).";
  static override usage = "put [options] <key> <value>\n  litectl put [options] <key> < file";
  static override examples = [
    "litectl put foo bar",
    "litectl put -- -key -value",
    "litectl put config < config.yaml",
    "litectl put --ttl 30s seen/ada here",
  ];
  static override flags = oclifFlags(commandFlags);
  protected readonly tables = { own: commandFlags };

  protected async execute({ args, flags }: Call<typeof commandFlags>): Promise<void> {
    const ttl = ownLeaseSeconds(flags);
    const request = await putRequest(args, flags, () => standardInput.rest());
    if (flags["dry-run"]) {
      await using session = await this.connect("report");
      const { rehearsePut } = await import("../tasks/dry-run.js");
      return await rehearsePut(session, request);
    }
    await using session = await this.connect("put");
    if (ttl > 0n) return await putForAWhile(session, request, ttl);
    if (request.ignoreValue && !request.ignoreLease && request.lease === 0n) {
      await writeLog("info", "--ignore-value alone detaches the key from its lease; --ignore-lease keeps it");
    }
    const response = await session.raw.kv.put(request, session.deadline());
    await session.print({ kind: "put", response });
  }
}

const second = 1_000_000_000n;

/** 0n for no lease. Throws Failure (128) for a time that no lease can have, and for flags that name another lease. */
function ownLeaseSeconds({ ttl, lease, "ignore-lease": keepsLease }: FlagValues<typeof commandFlags>): bigint {
  if (ttl === 0n) return 0n;
  if (ttl < 0n || ttl % second !== 0n) throw badArguments("--ttl takes whole seconds, such as 30s or 1h");
  if (attachedLease(lease) !== 0n || keepsLease) {
    throw badArguments("--ttl makes a lease for the key, so it cannot be set with --lease or --ignore-lease");
  }
  return ttl / second;
}

async function putForAWhile(session: Session, request: PutRequest, seconds: bigint): Promise<void> {
  const { putWithLease } = await import("../tasks/put-with-lease.js");
  const { response, lease, ttl } = await putWithLease(session, request, seconds);
  await session.print({ kind: "put", response });
  if (!session.isForPerson) return;
  await writeOut(`The key goes in ${ttl}s, with lease ${leaseId(lease)}.\n`);
}

const usage = "put command needs 1 argument and input from stdin or 2 arguments";

/**
 * The request that flags and arguments stand for. Throws Failure for wrong ones. `readValue` is called if the value is not an
 * argument; an empty answer is an error.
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
  const value = flags["ignore-value"] ? new Uint8Array() : await valueOf(valueArgument, readValue);
  return {
    key: bytesOf(key),
    value,
    lease: attachedLease(flags.lease),
    prevKv: flags["prev-kv"],
    ignoreValue: flags["ignore-value"],
    ignoreLease: flags["ignore-lease"],
  };
}

async function valueOf(argument: string | undefined, readValue: () => Promise<Uint8Array>): Promise<Uint8Array> {
  if (argument !== undefined) return bytesOf(argument);
  const value = await readValue();
  if (value.length === 0) throw badArguments(usage);
  return value;
}

function attachedLease(hex: string): bigint {
  try {
    return parseInteger(hex, { base: 16, sign: "signed" });
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw badArguments(`bad lease ID (${error.message}), expecting ID in Hex`);
  }
}
