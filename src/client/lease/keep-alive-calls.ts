/** The keep-alive calls of the public API, which renew any lease by ID through the client's shared `Renewals`. */

import type { LeaseKeepAliveResponse } from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { linkSignals, onAbort } from "../../base/async/abort.js";
import { AsyncQueue } from "../../base/async/async-queue.js";
import { timerMsMax } from "../../base/async/timers.js";
import { registerLease } from "../../base/local-leases.js";
import { abortedByCaller } from "../calls/call-errors.js";
import type { CallOptions } from "../calls/options.js";
import type { Calls } from "../calls/send-rpc.js";
import { EtcdError, isEtcdError, LeaseLostError } from "../errors.js";
import { toSafeNumber } from "../kv/convert.js";
import { known } from "../option-names.js";
import type { MonotonicClock } from "../options.js";
import type { RenewalListener, Renewals } from "./renewals.js";

interface Renewed {
  readonly response: LeaseKeepAliveResponse;
  readonly sentAtMs: number;
}

/**
 * Maximum number of responses buffered for a slow consumer. Dropping older responses is harmless: they arrive a third of a TTL apart, and
 * only the latest matters.
 */
const bufferedResponsesMax = 1_024;

/** Renews any lease once, whether or not this client holds it. A response with TTL 0 means that the lease does not exist. */
export async function keepAliveOnce(
  calls: Calls,
  renewals: Renewals,
  id: bigint,
  options: CallOptions,
): Promise<Renewed> {
  known.call.check(options);
  for await (const renewed of renewing({ calls, renewals }, id, options)) return renewed;
  throw new EtcdError("the client is closed", { code: "ClientClosed", grpcStatus: Code.CANCELLED, outcome: "unknown" });
}

/** Keeps renewing a lease and yields each response, until the lease is revoked or expires. `timeoutMs` applies to the first response. */
export async function* keepAliveResponses(
  calls: Calls,
  renewals: Renewals,
  id: bigint,
  options: CallOptions,
): AsyncGenerator<LeaseKeepAliveResponse> {
  const unregister = registerLease({
    id,
    endpoints: () => calls.context.endpoints.names(),
    isKeptAlive: () => true,
    renew: (bounds) => keepAliveOnce(calls, renewals, id, bounds),
  });
  // An abandoned generator never reaches `finally`.
  const unsubscribe = onAbort(calls.context.closing, unregister);
  try {
    for await (const { response } of renewing({ calls, renewals }, id, options)) {
      yield response;
      if (response.TTL <= 0n) return;
    }
  } finally {
    unsubscribe();
    unregister();
  }
}

/** Registers a lease that a call in flight is granting or using, so that a test server does not expire the lease during the call. */
export function registerPendingLease(calls: Calls, id: bigint): () => void {
  return registerLease({ id, endpoints: () => calls.context.endpoints.names(), isKeptAlive: () => true });
}

async function* renewing(
  { calls, renewals }: { readonly calls: Calls; readonly renewals: Renewals },
  id: bigint,
  options: CallOptions,
): AsyncGenerator<Renewed> {
  const { settings, closing } = calls.context;
  const responses = new AsyncQueue<Renewed>(bufferedResponsesMax);
  const timeoutMs = options.timeoutMs ?? settings.timeoutMs;
  let lastFailure: unknown;
  const firstResponse = new Deadline(settings.clock, () => responses.fail(renewalTimedOut(timeoutMs, lastFailure)));
  firstResponse.set(settings.clock.now() + timeoutMs);
  const expiry = new Deadline(settings.clock, () => responses.fail(new LeaseLostError(id, "unreachable", lastFailure)));
  const listener: RenewalListener = {
    onResponse: (response, sentAtMs) => {
      firstResponse.clear();
      expiry.set(sentAtMs + toSafeNumber(response.TTL) * 1000);
      responses.push({ response, sentAtMs });
    },
    onFailure: (error) => {
      lastFailure = error;
      // A non-retryable error ends this iteration. In contrast, a `Lease` object keeps retrying, because its keys still exist.
      if (isEtcdError(error) && !error.retryable) responses.fail(error);
    },
  };
  const link = linkSignals(closing, options.signal);
  const stop = (): void =>
    closing.aborted
      ? responses.end()
      : responses.fail(abortedByCaller("lease renewal", link.signal.reason, { outcome: "unknown" }));
  const unsubscribe = onAbort(link.signal, stop);
  const handle = renewals.add(id, listener);
  try {
    yield* responses;
  } finally {
    handle.stop();
    firstResponse.clear();
    expiry.clear();
    unsubscribe();
    link.dispose();
  }
}

/** A timer that fires at an absolute time on a clock. Unlike `setTimeout`, it supports delays above `timerMsMax`. */
class Deadline {
  private readonly clock: MonotonicClock;
  private readonly callback: () => void;
  private timer: NodeJS.Timeout | undefined;

  constructor(clock: MonotonicClock, callback: () => void) {
    this.clock = clock;
    this.callback = callback;
  }

  set(atMs: number): void {
    this.clear();
    const leftMs = atMs - this.clock.now();
    const onTimer = leftMs > timerMsMax ? (): void => this.set(atMs) : this.callback;
    this.timer = setTimeout(onTimer, Math.min(Math.max(0, leftMs), timerMsMax));
  }

  clear(): void {
    clearTimeout(this.timer);
  }
}

function renewalTimedOut(timeoutMs: number, cause: unknown): EtcdError {
  return new EtcdError(`lease renewal timed out after ${timeoutMs} ms`, {
    code: "TimedOut",
    grpcStatus: Code.DEADLINE_EXCEEDED,
    outcome: "unknown",
    retryable: true,
    cause,
  });
}
