/** The bytes of a log entry: one replicated command and the call that waits for it. */
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { encoded } from "../../../proto/encoded.js";
import { Command } from "../../../proto/gen/internal/command.js";
import { invariant } from "../../base/invariant.js";
import { type Caller, nobody, theServer } from "./auth-types.js";
import type { CommandBody, RequestId } from "./types.js";

/** A decoded log entry. Bytes inside `body` are views into the entry's data. */
export interface DecodedCommand {
  readonly request: RequestId;
  readonly caller: Caller;
  readonly body: CommandBody;
  /** Of a time mark: its packed span (milliseconds.ts), if it has one. */
  readonly span?: number;
}

export function encodeCommand(request: RequestId, body: CommandBody, caller: Caller = nobody): Uint8Array {
  const { origin, boot, sequence } = request;
  const command = { origin, boot, sequence: BigInt(sequence), caller: wireCaller(caller), body };
  return encoded((writer) => Command.encode(command, writer));
}

/** The span travels in a field of the caller that released members ignore; they would stop at a new field. */
export function encodeTimeMark(
  request: RequestId,
  mark: { readonly seconds: number; readonly span: number },
): Uint8Array {
  const caller = { user: "", authRevision: BigInt(mark.span), server: true };
  const body = { $case: "timeMark", value: { seconds: BigInt(mark.seconds) } } as const;
  return encoded((writer) => Command.encode({ ...request, sequence: BigInt(request.sequence), caller, body }, writer));
}

function wireCaller(caller: Caller): Command["caller"] {
  switch (caller.kind) {
    case "nobody":
      return undefined;
    case "server":
      return { user: "", authRevision: 0n, server: true };
    case "user":
      return { user: caller.name, authRevision: BigInt(caller.authRevision), server: false };
  }
}

function callerOf(caller: Command["caller"]): Caller {
  if (caller === undefined) return nobody;
  if (caller.server) return theServer;
  return { kind: "user", name: caller.user, authRevision: safe(caller.authRevision) };
}

/** Reads messages whose every field counts. Generated code skips those that it does not know; it asks the reader to. */
class StrictReader extends BinaryReader {
  override skip(): never {
    invariant(false, unknown, { at: this.pos });
  }
}

const unknown =
  "a log entry holds a command, or a part of one, that this litecd does not know: a newer one wrote it; upgrade this member";

/**
 * A command that this version does not know stops the member, and so does any field, however deep inside: skipping it would make
 * the members differ.
 */
export function decodeCommand(data: Uint8Array): DecodedCommand {
  const { origin, boot, sequence, caller, body } = Command.decode(new StrictReader(data));
  invariant(body !== undefined, unknown, { boot, sequence });
  const command = { request: { origin, boot, sequence: safe(sequence) }, caller: callerOf(caller), body };
  const span = body.$case === "timeMark" && caller?.server === true ? safe(caller.authRevision) : 0;
  return span === 0 ? command : { ...command, span };
}

/** A number of the wire as the state's: no member writes one beyond 2^53. */
function safe(value: bigint): number {
  const number = Number(value);
  invariant(Number.isSafeInteger(number), "a log entry holds a number that no member writes", { value });
  return number;
}
