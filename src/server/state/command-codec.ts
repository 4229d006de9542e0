/**
 * Encodes and decodes the commands in Raft log entries. An entry holds one command and the ID of the request that is waiting for the
 * result.
 */
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { encoded } from "../../../proto/encoded.js";
import { Command } from "../../../proto/gen/internal/command.js";
import { invariant } from "../../base/invariant.js";
import { anonymousCaller, type Caller, serverCaller } from "./auth/auth-types.js";
import type { CommandBody, RequestId } from "./types.js";

/** A decoded log entry. Bytes inside `body` are views into the entry's data. */
export interface DecodedCommand {
  readonly request: RequestId;
  readonly caller: Caller;
  readonly body: CommandBody;
  /** Set only for a time mark, which is a command that records the leader's clock. The value is the time in ms, as a packed `TimeSpan`. */
  readonly span?: number;
}

export function encodeCommand(request: RequestId, body: CommandBody, caller: Caller = anonymousCaller): Uint8Array {
  const { origin, boot, sequence } = request;
  const command = { origin, boot, sequence: BigInt(sequence), caller: toWireCaller(caller), body };
  return encoded((writer) => Command.encode(command, writer));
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
  return encoded((writer) => Command.encode({ ...request, sequence: BigInt(request.sequence), caller, body }, writer));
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
  const { origin, boot, sequence, caller, body } = Command.decode(new StrictReader(data));
  invariant(body !== undefined, unknownCommandMessage, { boot, sequence });
  const command = {
    request: { origin, boot, sequence: toSafeInteger(sequence) },
    caller: fromWireCaller(caller),
    body,
  };
  const span = body.$case === "timeMark" && caller?.server === true ? toSafeInteger(caller.authRevision) : 0;
  return span === 0 ? command : { ...command, span };
}

export interface LeaseCommand {
  readonly caller: Caller;
  readonly body: Extract<CommandBody, { readonly $case: "leaseGrant" | "leaseRevoke" | "leaseCheckpoint" }>;
}

/** The field numbers of `lease_grant`, `lease_revoke` and `lease_checkpoint` in `Command`. */
const leaseFields: ReadonlySet<number> = new Set([14, 15, 24]);

/** Decodes a command that grants, revokes or checkpoints leases. Skips any other command, however large. */
export function decodeLeaseCommand(data: Uint8Array): LeaseCommand | undefined {
  for (const reader = new BinaryReader(data); reader.pos < reader.len; ) {
    const [field, wireType] = reader.tag();
    if (leaseFields.has(field)) return decodeCommand(data) as LeaseCommand;
    reader.skip(wireType);
  }
  return undefined;
}

/** Converts a protobuf integer to a `number`. No member writes values above 2^53. */
function toSafeInteger(value: bigint): number {
  const number = Number(value);
  invariant(Number.isSafeInteger(number), "a number in a log entry must be a safe integer", { value });
  return number;
}
