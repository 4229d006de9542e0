/** The errors that end a call, in the words of the program: what it called, what came of it, and what helps. */
import { Code } from "../../../proto/status.js";
import { CompactedError, EtcdError, type EtcdErrorFacts, oversizeIn, UnsupportedError } from "../errors.js";
import type { Endpoint } from "../transport/endpoints.js";
import type { TransportError } from "../transport/transport.js";
import type { Judgement } from "./retry.js";

/** A request, as far as errors speak of it. */
export interface Described {
  /** Of the RPC. */
  readonly path: string;
  /** The client's method that the program called. */
  readonly called: string;
  /** Counts the bytes of the request; absent for a stream of requests. */
  readonly bytes?: () => number;
  readonly requestBytesMax: number;
}

/** What the errors that end a call say of it. */
export type CallFacts = Pick<EtcdErrorFacts, "outcome" | "endpoint" | "attempts">;

/** What a server or a transport has answered, as the error for the caller. */
export function failureOf(
  request: Described,
  judgement: Judgement,
  known: CallFacts,
  cause: TransportError,
): EtcdError {
  const facts: EtcdErrorFacts = {
    ...known,
    code: judgement.code,
    grpcStatus: cause.grpcStatus,
    retryable: judgement.passing,
    serverMessage: judgement.serverMessage,
    cause,
  };
  if (facts.code === "Unsupported") return new UnsupportedError(request.path, facts);
  // The reader of a range catches this one and throws another with the revisions.
  if (facts.code === "Compacted") return new CompactedError({ compactRevision: 0n, resumeRevision: 0n }, facts);
  return new EtcdError(textOf(request, judgement, cause) ?? `${known.endpoint}: ${cause.message}`, facts);
}

/** Where a limit was passed, this says by how much, and which option moves it. Undefined if no server spoke. */
function textOf(
  { bytes, requestBytesMax }: Described,
  { code, serverMessage }: Judgement,
  { sent, message }: TransportError,
): string | undefined {
  if (code === "TooManyOps") return `${serverMessage}; ${flagOf.operations}`;
  const oversize = oversizeIn(message);
  if (bytes === undefined || (oversize === undefined && code !== "RequestTooLarge")) return serverMessage || undefined;
  const size = bytes();
  if (!sent) {
    const own = `the client's option requestBytesMax allows (${requestBytesMax})`;
    return `the request has ${size} bytes, more than ${own}; ${flagOf.bytes}`;
  }
  if (oversize === undefined || oversize.bytes === size) {
    return `${serverMessage}: it has ${size} bytes; ${flagOf.bytes}`;
  }
  const own = `the client's option responseBytesMax allows (${oversize.bytesMax})`;
  return `the answer has ${oversize.bytes} bytes, more than ${own}`;
}

/** What a server takes unless it was told otherwise: more is not known here. */
const flagOf = {
  bytes: "the server's flag --max-request-bytes is 1572864 unless it was set",
  operations: "the server's flag --max-txn-ops is 128 unless it was set",
};

interface TimeoutCauses {
  readonly asked: readonly Endpoint[];
  /** Why DNS gave no endpoints, if it did not. */
  readonly lookUpFailure: Error | undefined;
  readonly cause: unknown;
}

interface TimeLimit {
  readonly timeoutMs: number;
  readonly totalMs: number | undefined;
  readonly everSent: boolean;
}

/** No answer in time. Names why each endpoint failed last; if several did, `cause` holds all of them. */
export function timedOut(
  { called }: Described,
  { timeoutMs, totalMs = timeoutMs, everSent }: TimeLimit,
  facts: CallFacts,
  { asked, lookUpFailure, cause }: TimeoutCauses,
): EtcdError {
  const failed = asked.flatMap(({ name, failure }) => (failure === undefined ? [] : [{ name, ...failure }]));
  const texts = failed.map((failure) => `${failure.name}: ${failure.cause.message}`);
  if (lookUpFailure !== undefined) texts.push(lookUpFailure.message);
  const why = texts.length === 0 ? "" : ` (${texts.join("; ")})`;
  const text = `${called}: no answer within ${totalMs} ms${why}`;
  const causes = failed.map((failure) => failure.cause);
  return new EtcdError(text, {
    ...facts,
    // A call that began without any time has not tried to connect.
    code: everSent || timeoutMs <= 0 ? "TimedOut" : "ConnectFailed",
    grpcStatus: Code.DEADLINE_EXCEEDED,
    retryable: true,
    cause: causes.length > 1 ? new AggregateError(causes, "no endpoint works") : (causes[0] ?? lookUpFailure ?? cause),
  });
}

export function clientClosed({ called }: Described, facts: CallFacts, cause: unknown): EtcdError {
  const text = `${called}: the client is closed`;
  return new EtcdError(text, { ...facts, code: "ClientClosed", grpcStatus: Code.CANCELLED, cause });
}

/** `reason` is that of the caller's signal. */
export function givenUp({ called }: Described, facts: CallFacts, reason: unknown): EtcdError {
  const text = `${called}: given up`;
  return new EtcdError(text, { ...facts, code: "Aborted", grpcStatus: Code.CANCELLED, cause: reason });
}

export function unknownMember(memberId: bigint, facts: CallFacts): EtcdError {
  return new EtcdError(`no endpoint is member ${memberId.toString(16)}`, {
    ...facts,
    code: "UnknownMember",
    grpcStatus: Code.OK,
  });
}

/** The same error for a call whose earlier attempt may have been applied. */
export function asUnknown(error: EtcdError): EtcdError {
  const { message, code, grpcStatus, endpoint, attempts, serverMessage, cause } = error;
  const facts = { grpcStatus, endpoint, attempts, serverMessage, cause, outcome: "unknown" } as const;
  return error instanceof UnsupportedError
    ? new UnsupportedError(error.method, facts)
    : new EtcdError(message, { ...facts, code });
}
