/**
 * The keys of a work queue, below `<name>/`:
 *
 * - `_queue/<position>/job/<id>`: a pending job. Each claim writes this key again, so its version counts the attempts. Its value is the
 *   number of writes that are no attempts.
 * - `_queue/<position>/claim/<id>`: exists while the job is unavailable. Its lease is the worker's, or the delay before a retry.
 * - `_data/<id>`: the data of a pending or dead job.
 * - `_dead/<id>`: the attempts and the last error, as JSON.
 * - `_done/<id>`: the fencing token of the attempt that completed the job, until its lease ends.
 *
 * A position begins with a revision that was read during `add`. So jobs sort by arrival, without a clock or a counter to contend for.
 */
import { sleep } from "../../../base/async/abort.js";
import { conflictBackoffMs } from "../../../base/async/timers.js";
import { type Bytes, isEtcdError, type Kv, type Op, type TxnResult, type TxnSpec } from "../../index.js";
import type { Patience } from "../wait-scope.js";

/** A pending job's position, followed by its ID. Tickets sort in the order of delivery. */
export type Ticket = string;

export const positionLength = 32;
const indexKey = /^([\da-f]{32})\/(job|claim)\/(.+)$/s;

export const commitMsDefault = 30_000;
/** Timeout of one request, so that a silent member does not use up the whole time. */
const requestMsMax = 8_000;

export class QueueStore {
  readonly kv: Kv<Bytes>;
  readonly name: string;
  /** The prefix of the job and claim keys. */
  readonly index: string;
  private count = 0;
  private lastRevision: Promise<bigint> = Promise.resolve(0n);

  constructor(kv: Kv<Bytes>, name: string) {
    if (/\/_(?:queue|data|dead|done)(?:\/|$)/.test(name))
      throw new TypeError("the name of a queue cannot have the part _queue, _data, _dead or _done");
    this.kv = kv;
    this.name = name;
    this.index = `${name}/_queue/`;
  }

  key(kind: "data" | "dead" | "done", id: string): string {
    return `${this.name}/_${kind}/${id}`;
  }

  keysOf(ticket: Ticket): Readonly<Record<"id" | "job" | "claim", string>> {
    const [position, id] = [this.index + ticket.slice(0, positionLength), ticket.slice(positionLength)];
    return { id, job: `${position}/job/${id}`, claim: `${position}/claim/${id}` };
  }

  /** Returns undefined for a key of another program. */
  parse(key: string): { readonly ticket: Ticket; readonly isClaim: boolean } | undefined {
    const [, position, kind, id] = indexKey.exec(key.slice(this.index.length)) ?? [];
    return position === undefined ? undefined : { ticket: position + id, isClaim: kind === "claim" };
  }

  /** Returns the key for a job that sorts after all that were added before, and after those of this object's earlier calls. */
  async newJobKey(id: string, options: Patience): Promise<string> {
    const [earlier, count] = [this.lastRevision, this.count++];
    const reading = Promise.all([this.kv.list(this.index, options), earlier]).then(([{ header }, least]) =>
      header.revision > least ? header.revision : least,
    );
    this.lastRevision = reading.catch(() => earlier);
    const position =
      (await reading).toString(16).padStart(14, "0") +
      count.toString(16).padStart(10, "0") +
      crypto.randomUUID().slice(0, 8);
    return this.keysOf(position + id).job;
  }

  /**
   * Sends a transaction until its outcome is known. Its compares must fail once it has been applied. If the time is up, rejects with the
   * first error whose outcome is unknown, if there is one.
   */
  async commit<const E extends readonly Op[] = []>(
    spec: TxnSpec<readonly Op[], E>,
    { signal, timeoutMs = commitMsDefault }: Patience,
  ): Promise<TxnResult<readonly Op[], E, Bytes> & { readonly wasResent: boolean }> {
    const endMs = performance.now() + timeoutMs;
    let unknown: unknown;
    for (let failures = 1; ; failures++) {
      try {
        const call = { signal, timeoutMs: Math.max(1, Math.min(requestMsMax, endMs - performance.now())) };
        return { ...(await this.kv.txn(spec, call)), wasResent: unknown !== undefined };
      } catch (error) {
        if (isEtcdError(error) && error.outcome === "unknown") unknown ??= error;
        if (!isEtcdError(error) || !error.retryable || performance.now() >= endMs) throw unknown ?? error;
        await sleep(conflictBackoffMs(failures), signal);
      }
    }
  }
}
