/** Dependencies of the API services, and wrappers that time each read of the local state for metrics and tracing. */
import type { RangeRequest, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Replica } from "../replica/types.js";
import type { Caller } from "../state/auth-types.js";
import type { EncodedRead, RangeChunk, RangeResult, StateReader } from "../state/types.js";
import type { WatchHub } from "../watch/hub.js";
import type { AuditLog } from "./audit-log.js";
import type { Guard } from "./guard.js";
import type { Passwords } from "./passwords.js";
import type { TokenProvider } from "./tokens.js";
import type { ApiLimits } from "./types.js";

/** The kinds of successful calls that are counted in metrics. */
export type CountedCall = "range" | "put" | "deleteRange" | "txn" | "leaseGrant" | "leaseRevoke" | "leaseRenew";

export interface ApiDependencies {
  readonly replica: Replica;
  readonly hub: WatchHub;
  readonly limits: ApiLimits;
  readonly tokens: TokenProvider;
  readonly passwords: Passwords;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called once for each successful call. */
  readonly onCall?: (call: CountedCall) => void;
  /** Called after each read of the local state, with its duration. */
  readonly onRead?: (read: ObservedRead, durationMs: number) => void;
}

/** Dependencies of the handlers, including the guard and the audit log that all of them share. */
export interface GuardedDependencies extends ApiDependencies {
  readonly guard: Guard;
  readonly audit: AuditLog;
}

/** One read of the local state. The result is undefined if the read failed, and "known" for a hit in the response cache. */
export type ObservedRead =
  | {
      readonly kind: "range";
      readonly request: RangeRequest;
      readonly result: RangeResult | RangeChunk | EncodedRead | "known" | undefined;
    }
  | { readonly kind: "txn"; readonly request: TxnRequest; readonly result: ReadTxnResult | EncodedRead | undefined };

type ReadTxnResult = ReturnType<StateReader["readTxn"]>;
type ReadDependencies = Pick<ApiDependencies, "replica" | "clock" | "onRead">;

export function readRangeInline(deps: ReadDependencies, request: RangeRequest, caller: Caller): RangeResult {
  const work = (): RangeResult => deps.replica.state.range(request, caller);
  return measureRead(deps, work, (result) => ({ kind: "range", request, result }));
}

/** Looks up a cached response. Calls `onRead` for a cache hit or a permission error, but not for a cache miss. */
export function readFromCache<T>(
  { clock, onRead }: ReadDependencies,
  request: RangeRequest,
  find: () => T | undefined,
): T | undefined {
  if (onRead === undefined) return find();
  const startedMs = clock.monotonicMs();
  const report = (result: "known" | undefined): void =>
    onRead({ kind: "range", request, result }, clock.monotonicMs() - startedMs);
  try {
    const cached = find();
    if (cached !== undefined) report("known");
    return cached;
  } catch (error) {
    report(undefined);
    throw error;
  }
}

/** Reads one chunk of a range on the main thread. */
export function readChunkInline(deps: ReadDependencies, request: RangeRequest, caller: Caller): RangeChunk {
  const work = (): RangeChunk => deps.replica.state.rangeChunk(request, caller);
  return measureRead(deps, work, (result) => ({ kind: "range", request, result }));
}

export function readTxnInline(deps: ReadDependencies, request: TxnRequest, caller: Caller): ReadTxnResult {
  const work = (): ReadTxnResult => deps.replica.state.readTxn(request, caller);
  return measureRead(deps, work, (result) => ({ kind: "txn", request, result }));
}

function measureRead<T>(
  { clock, onRead }: ReadDependencies,
  work: () => T,
  describe: (result: T | undefined) => ObservedRead,
): T {
  if (onRead === undefined) return work();
  const startedMs = clock.monotonicMs();
  let result: T | undefined;
  try {
    result = work();
    return result;
  } finally {
    onRead(describe(result), clock.monotonicMs() - startedMs);
  }
}
