/**
 * Encodes and decodes the commands in Raft log entries. An entry holds one command and the ID of the request that is waiting for the
 * result.
 */
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { encoded } from "../../../proto/encoded.js";
import type { PutRequest, RequestOp, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { Command } from "../../../proto/gen/internal/command.js";
import { invariant } from "../../base/invariant.js";
import { anonymousCaller, type Caller, serverCaller } from "./auth/auth-types.js";
import { noBytes, type StoredValue } from "./kv/key-value-codec.js";
import type { CommandBody, RequestId } from "./types.js";

/** A decoded log entry. Bytes inside `body` are views into the entry's data. Each put is a {@link StoredValue}. */
export interface DecodedCommand {
  readonly request: RequestId;
  readonly caller: Caller;
  readonly body: CommandBody;
  /** Set only for a time mark, which is a command that records the leader's clock. The value is the time in ms, as a packed `TimeSpan`. */
  readonly span?: number;
}

/** For each put of {@link listPuts}, its compressed value if it has one. */
export type CompressedValues = readonly (Uint8Array | undefined)[];

export function encodeCommand(
  { origin, boot, sequence }: RequestId,
  body: CommandBody,
  caller: Caller = anonymousCaller,
  values?: CompressedValues,
): Uint8Array {
  const compressed = values && { values: values.map((value) => value ?? noBytes) };
  const remaining = values?.values();
  const command = {
    origin,
    boot,
    sequence: BigInt(sequence),
    caller: toWireCaller(caller),
    compressed,
    body: remaining ? mapPuts(body, (put) => (remaining.next().value ? { ...put, value: noBytes } : put)) : body,
  };
  return encoded((writer) => Command.encode(command, writer));
}

type Put = PutRequest & StoredValue;

/** Returns the puts of a command, including those of both branches and of nested transactions. */
export function listPuts(body: CommandBody): readonly Put[] {
  const inOperation = ({ request }: RequestOp): readonly Put[] => {
    if (request?.$case === "requestTxn") return listPuts({ $case: "txn", value: request.value });
    return request?.$case === "requestPut" ? [request.value] : [];
  };
  if (body.$case === "txn") return [...body.value.success, ...body.value.failure].flatMap(inOperation);
  return body.$case === "put" ? [body.value] : [];
}

/** Copies a command with other puts. Visits them in the order of {@link listPuts}. */
function mapPuts(body: CommandBody, convert: (put: Put) => PutRequest): CommandBody {
  const inOperation = ({ request }: RequestOp): RequestOp => {
    if (request?.$case === "requestPut") return { request: { $case: "requestPut", value: convert(request.value) } };
    return {
      request: request?.$case === "requestTxn" ? { $case: "requestTxn", value: inTxn(request.value) } : request,
    };
  };
  const inTxn = ({ compare, success, failure }: TxnRequest): TxnRequest => {
    return { compare, success: success.map(inOperation), failure: failure.map(inOperation) };
  };
  if (body.$case === "txn") return { $case: "txn", value: inTxn(body.value) };
  return body.$case === "put" ? { $case: "put", value: convert(body.value) } : body;
}

/**
 * Encodes a time mark, which records the leader's clock in the log. The time in ms (`span`) is stored in the `caller.authRevision` field,
 * because older releases ignore that field in a time mark. A new protobuf field cannot be used, since older releases halt on unknown
 * fields.
 */
export function encodeTimeMark(
  request: RequestId,
  mark: { readonly seconds: number; readonly span: number },
): Uint8Array {
  const caller = { user: "", authRevision: BigInt(mark.span), server: true };
  const body = { $case: "timeMark", value: { seconds: BigInt(mark.seconds) } } as const;
  const command = { ...request, sequence: BigInt(request.sequence), caller, compressed: undefined, body };
  return encoded((writer) => Command.encode(command, writer));
}

function toWireCaller(caller: Caller): Command["caller"] {
  switch (caller.kind) {
    case "anonymous":
      return undefined;
    case "server":
      return { user: "", authRevision: 0n, server: true };
    case "user":
      return { user: caller.name, authRevision: BigInt(caller.authRevision), server: false };
  }
}

function fromWireCaller(caller: Command["caller"]): Caller {
  if (caller === undefined) return anonymousCaller;
  if (caller.server) return serverCaller;
  return { kind: "user", name: caller.user, authRevision: toSafeInteger(caller.authRevision) };
}

/** A protobuf reader that rejects unknown fields. The generated decoder calls `skip` for every unknown field. */
class StrictReader extends BinaryReader {
  override skip(): never {
    invariant(false, unknownCommandMessage, { at: this.pos });
  }
}

const unknownCommandMessage =
  "a log entry contains an unknown command or field, written by a newer litecd; upgrade this member";

/**
 * Decodes a command. An unknown command, or an unknown field at any depth, halts the member. Ignoring either would make the members
 * diverge.
 */
export function decodeCommand(data: Uint8Array): DecodedCommand {
  const { origin, boot, sequence, caller, compressed, body } = Command.decode(new StrictReader(data));
  invariant(body !== undefined, unknownCommandMessage, { boot, sequence });
  if (compressed !== undefined) attachValues(listPuts(body), compressed.values);
  const command = {
    request: { origin, boot, sequence: toSafeInteger(sequence) },
    caller: fromWireCaller(caller),
    body,
  };
  const span = body.$case === "timeMark" && caller?.server === true ? toSafeInteger(caller.authRevision) : 0;
  return span === 0 ? command : { ...command, span };
}

function attachValues(puts: readonly Put[], values: readonly Uint8Array[]): void {
  invariant(puts.length === values.length, "a command must list one compressed value for each put");
  for (const [at, put] of puts.entries()) if (values[at]?.length !== 0) put.compressed = values[at];
}

export interface LeaseCommand {
  readonly caller: Caller;
  readonly body: Extract<CommandBody, { readonly $case: "leaseGrant" | "leaseRevoke" | "leaseCheckpoint" }>;
}

/** The field numbers of `lease_grant`, `lease_revoke` and `lease_checkpoint` in `Command`. */
const leaseFields: ReadonlySet<number> = new Set([14, 15, 24]);

/** Decodes a command that grants, revokes or checkpoints leases. Skips any other command, however large. */
export function decodeLeaseCommand(data: Uint8Array): LeaseCommand | undefined {
  return hasField(data, leaseFields) ? (decodeCommand(data) as LeaseCommand) : undefined;
}

function hasField(data: Uint8Array, fields: ReadonlySet<number>): boolean {
  for (const reader = new BinaryReader(data); reader.pos < reader.len; ) {
    const [field, wireType] = reader.tag();
    if (fields.has(field)) return true;
    reader.skip(wireType);
  }
  return false;
}

/** Converts a protobuf integer to a `number`. No member writes values above 2^53. */
function toSafeInteger(value: bigint): number {
  const number = Number(value);
  invariant(Number.isSafeInteger(number), "a number in a log entry must be a safe integer", { value });
  return number;
}
