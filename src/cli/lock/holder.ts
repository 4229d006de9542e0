/** The lease of `lock` and `elect`. Its cleanup has a deadline, because the lease expires anyway. */
import { aborted, abortOnInterrupt } from "../../base/signals.js";
import type { Held } from "../../client/concurrency/types.js";
import type { Lease } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { writeError } from "../terminal/streams.js";

/** Longer than a leader election with the default timeouts. */
const cleanupMs = 3_000;

export class Holder implements AsyncDisposable {
  readonly lease: Lease;
  /** Aborts on the first SIGINT or SIGTERM. */
  readonly signal: AbortSignal = abortOnInterrupt();
  /** Set once the lock or leadership is being released. */
  private cleanup: AbortSignal | undefined;

  constructor(lease: Lease) {
    this.lease = lease;
  }

  /** Prints the key, and releases it on a signal. Throws Failure with `lostText` if the key or its lease is lost first. */
  async holdUntilInterrupted(session: Session, held: Held, lostText: string, hidesValue = false): Promise<void> {
    const signal = AbortSignal.any([this.signal, held.signal]);
    try {
      const response = await session.raw.kv.range({ key: held.keyBytes }, { ...noDeadline, signal });
      const kvs = response.kvs.map((kv) => (hidesValue ? { ...kv, value: new Uint8Array() } : kv));
      if (kvs.length > 0) await session.print({ kind: "range", response: { ...response, kvs } });
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    await Promise.race([aborted(this.signal), aborted(held.signal)]);
    if (!(await this.release(held))) throw new Failure(ExitCode.Error, lostText);
  }

  /** Returns false if the key had already been lost. */
  async release(held: Held): Promise<boolean> {
    if (held.signal.aborted) return false;
    this.cleanup = AbortSignal.timeout(cleanupMs);
    // If this request fails, revoking the lease deletes the key.
    await held.release({ ...noDeadline, signal: this.cleanup }).catch(() => {});
    return (held.signal.reason as { reason: string }).reason !== "deleted";
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { lease, cleanup } = this;
    if (lease.signal.aborted) return;
    lease.release();
    const signal = cleanup ?? AbortSignal.timeout(cleanupMs);
    await lease.revoke({ ...noDeadline, signal, retry: "idempotent" }).catch(async () => {
      if (cleanup !== undefined && lease.state !== "lost")
        await writeError(`Warning: could not revoke the lease; others may wait until it expires in ${lease.ttl} s`);
    });
  }
}

/** Prints why a wait for a lock or an election takes long. */
export function reportWait({ message }: Error): void {
  void writeError(`Warning: ${message}`);
}
