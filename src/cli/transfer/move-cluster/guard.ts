/**
 * The mirror after a cutover from etcd. The fenced cluster still renews leases, so a client that has stayed behind keeps its locks. The
 * guard keeps the copies of such leases alive, so that nobody else gets those locks, and it maintains the fence. A member that refuses
 * connections may be about to restart, so only the operator can confirm that the old cluster has stopped.
 */

import { guardedLeaseId, guardLockId, isMoved, liftingId } from "../../../../proto/status.js";
import { Fence, guardMs, OtherCluster } from "../../../admin/transfer/fence-calls.js";
import { sleep } from "../../../base/async/abort.js";
import { aborted, abortOnInterrupt } from "../../../base/signals.js";
import { formatCount, hexId } from "../../../base/text/format-numbers.js";
import { type CallOptions, isEtcdError } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import { writeError, writeOut } from "../../terminal/streams.js";
import { forEach } from "../mirror-leases.js";
import { firstKey, type Move, NotACopy } from "./moving-cluster.js";
import { OldMembers, probeMs } from "./old-members.js";
import { ReplayLock } from "./replay-lock.js";
import type { RevisionMirror } from "./revision-mirror.js";

const roundMs = 500;
const reportMs = 5_000;
const namedLeasesMax = 10;

interface OldLease {
  /** False once the source has reported that the lease has run out. */
  isAlive: boolean;
  /** When the lease would expire without a renewal, and how often it has been extended, within one Raft term. */
  expiry?: { readonly atMs: number; readonly term: bigint; readonly extensions: number };
  /** False if the copy has ended. */
  hasCopy?: boolean;
  /** Whether a client has renewed the lease since the cutover, and it has not run out since. */
  isRenewed: boolean;
  /** The expiry when the copy was found to have ended. */
  uncopiedExpiryMs?: number;
}

export class Guard {
  private readonly move: Move;
  private readonly mirror: RevisionMirror;
  private readonly moved: bigint;
  private readonly lock: ReplayLock;
  /** By the ID of a copy, the lease that shows `doctor` that the guard keeps it alive. */
  private readonly marks = new Map<bigint, ReplayLock>();
  private readonly leases = new Map<bigint, OldLease>();
  private readonly ended = new AbortController();
  /** The violations of the fence. Each is printed once. */
  private readonly problems = new Set<string>();
  /** When the guard last asked for the alarms and found the fence. */
  private seenMs = -Infinity;
  private turn = 0;

  /** `moved` is the member ID of the alarm that marks the source as moved. */
  constructor(move: Move, mirror: RevisionMirror, moved: bigint) {
    this.move = move;
    this.mirror = mirror;
    this.moved = moved;
    this.lock = new ReplayLock(move.destination, guardLockId);
  }

  /** Throws Failure if the old cluster has not stayed fenced. */
  async run(): Promise<void> {
    const { source } = this.move;
    const askedMs = performance.now();
    const [{ clusterId = 0n, revision = 0n } = {}, list, isFragile, ids, { fences }] = await Promise.all([
      source.header(),
      source.raw.cluster.memberList({}, source.call()),
      source.fence.isFragile(),
      source.leases(),
      source.fence.alarms(),
    ]);
    if (fences.some(isMoved) && !fences.includes(liftingId)) this.seenMs = askedMs;
    for (const id of ids) this.leases.set(id, { isAlive: true, isRenewed: false });
    await this.mirror.leases.keepOnly(ids);
    await this.lock.take();
    source.session.muteNotices();
    try {
      const old = await OldMembers.of(source, clusterId, list);
      const interrupt = abortOnInterrupt();
      await writeOut(`The source has moved at revision ${revision}. Guarding it until its members are stopped.\n`);
      const ending = await Promise.race([
        aborted(interrupt).then(() => this.confirmStop(old)),
        this.repeat(() => old.survey().then(() => undefined)),
        this.repeat(() => this.checkFence(old, clusterId, revision, isFragile)),
        this.repeat(() => this.followLeases(old, clusterId)),
        this.repeat(() => this.showAtDestination()),
        this.checkCopied(revision).then(() => this.report(old)),
      ]);
      // A holder trusts its last renewal at the source for a full TTL.
      await this.mirror.leases.renew(this.alive());
      if (this.problems.size > 0) throw new Failure(ExitCode.Error, [...this.problems].join("\n"));
      await writeOut(`${ending}, so the guard has ended.\n`);
    } finally {
      this.ended.abort();
      await Promise.all([this.lock, ...this.marks.values()].map((lock) => lock.release()));
    }
  }

  private async confirmStop(old: OldMembers): Promise<string> {
    await old.survey();
    const running = old.with("running").join(" ");
    if (running !== "")
      this.problems.add(
        `the old members at ${running} run without a guard: stop them, or start the mirror again at once`,
      );
    return "The old cluster is stopped";
  }

  /** Repeats `round` until it returns the reason to end. A failed call proves nothing, so the guard goes on. */
  private async repeat(round: () => Promise<string | undefined>): Promise<string> {
    const { signal } = this.ended;
    for (; !signal.aborted; await sleep(roundMs, signal)) {
      const ending = await round().catch((error: unknown) => {
        if (!isEtcdError(error) && !(error instanceof OtherCluster)) throw error;
        this.turn++;
      });
      if (ending !== undefined) return ending;
    }
    return "";
  }

  /** Returns the options for calls to one running member. The given endpoints may have been switched to the new cluster. */
  private pinned(old: OldMembers): CallOptions | undefined {
    const running = old.with("running");
    const address = running[this.turn % running.length];
    const { source } = this.move;
    return address === undefined ? undefined : source.session.at(address, { timeoutMs: probeMs, retry: "none" });
  }

  private async checkFence(
    old: OldMembers,
    clusterId: bigint,
    revision: bigint,
    isFragile: boolean,
  ): Promise<string | undefined> {
    const { raw } = this.move.source;
    const call = this.pinned(old);
    if (call === undefined) return undefined;
    const fence = new Fence(raw, () => call, clusterId);
    const askedMs = performance.now();
    const { fences } = await fence.alarms();
    if (fences.includes(liftingId)) return "The fence is being lifted";
    if (fences.some(isMoved)) this.seenMs = askedMs;
    else if (performance.now() - this.seenMs > guardMs)
      throw new Failure(
        ExitCode.Error,
        "the fence was removed while the guard could not see it. Unless that was intended, stop the old cluster at once.",
      );
    if (!(await fence.blocksWrites()) || !fences.some(isMoved)) {
      const inTime = (): CallOptions => {
        const timeoutMs = this.seenMs + guardMs - performance.now();
        return { ...call, timeoutMs, signal: timeoutMs > 0 ? this.ended.signal : AbortSignal.abort() };
      };
      await new Fence(raw, inTime, clusterId).raise(this.moved, isFragile);
      await writeError("The fence was disarmed, and the guard has restored it. Stop the job that disarms alarms.");
    }
    const { header } = await raw.kv.range({ key: firstKey, countOnly: true }, call);
    if (header?.clusterId === clusterId && header.revision > revision)
      await this.fail(lostWrites(`after revision ${revision}`));
    const isNeeded = this.problems.size === 0 || this.alive().length > 0;
    return isNeeded ? undefined : "No lease is left";
  }

  /** `doctor` finds a forgotten guard by its lock and its marks. */
  private async showAtDestination(): Promise<undefined> {
    const { marks } = this;
    const named = this.guarded().slice(0, namedLeasesMax);
    for (const [id, mark] of marks) if (!named.includes(id) && marks.delete(id)) await mark.release();
    for (const id of named)
      if (!marks.has(id)) marks.set(id, new ReplayLock(this.move.destination, guardedLeaseId(id)));
    for (const lock of [this.lock, ...marks.values()]) if (!lock.isHeld) await lock.tryTake();
  }

  private guarded(): bigint[] {
    return this.alive().filter((id) => this.leases.get(id)?.hasCopy !== false);
  }

  private alive(): bigint[] {
    return [...this.leases].flatMap(([id, { isAlive }]) => (isAlive ? [id] : []));
  }

  private async followLeases(old: OldMembers, clusterId: bigint): Promise<undefined> {
    const call = this.pinned(old);
    if (call === undefined) return;
    await forEach([...this.leases.keys()], async (ID) => {
      const lease = this.leases.get(ID) as OldLease;
      const askedMs = performance.now();
      const { header, TTL, grantedTTL } = await this.move.source.raw.lease.leaseTimeToLive({ ID }, call);
      // A member that is not the leader yet reports a TTL of centuries.
      if (header?.clusterId !== clusterId || TTL > grantedTTL + 3_600n) return;
      observe(lease, { ttlMs: Number(TTL) * 1_000, term: header.raftTerm, askedMs });
      lease.hasCopy = await this.mirror.leases.keep(ID, lease.isAlive);
      if (lease.hasCopy) return;
      // A client that has been switched may have revoked the copy itself, and then renews the original no more.
      const expiresMs = lease.expiry?.atMs ?? 0;
      if (lease.isRenewed && expiresMs > (lease.uncopiedExpiryMs ??= expiresMs))
        await this.fail(
          `a client renews lease ${hexId(ID)} at the old cluster, but its copy has ended, so its locks may have two holders: stop that client or the old cluster`,
        );
    });
  }

  /** A guard that starts late must notice the writes that the source has accepted meanwhile. */
  private async checkCopied(revision: bigint): Promise<void> {
    try {
      if (this.mirror.revision !== revision && !(await this.mirror.check.upTo(revision)))
        await writeError(`The destination has compacted revision ${revision}, so earlier writes cannot be checked.`);
    } catch (error) {
      if (error instanceof NotACopy || isEtcdError(error, "FutureRev"))
        await this.fail(lostWrites(`up to revision ${revision}`));
      else if (isEtcdError(error)) await this.fail(`the clusters could not be compared: ${error.message}`);
      else throw error;
    }
  }

  private async fail(problem: string): Promise<void> {
    if (this.problems.has(problem)) return;
    this.problems.add(problem);
    await writeError(`Error: ${problem}`);
  }

  /** Prints what is left to do whenever it changes. */
  private async report(old: OldMembers): Promise<string> {
    const { signal } = this.ended;
    for (let last = ""; ; ) {
      await sleep(reportMs, signal);
      if (signal.aborted) return "";
      const renewed = [...this.leases].flatMap(([id, { isRenewed }]) => (isRenewed ? [hexId(id)] : []));
      const alive = this.guarded().map(hexId);
      const [running, unknown] = [old.with("running"), old.with("unknown")];
      const lines = [
        alive.length > 0 && `Keeping ${formatCount(alive.length, "lease")} alive: ${firstOf(alive)}`,
        renewed.length > 0 &&
          `Switch the clients that still renew ${formatCount(renewed.length, "lease")} at the old cluster: ${firstOf(renewed)}`,
        running.length > 0 && `Stop the old members at ${running.join(" ")}`,
        unknown.length > 0 && `No response from ${unknown.join(" ")}. Once all old members are stopped, press Ctrl-C.`,
        old.areGone && "No old member is running. Once none can start again, press Ctrl-C.",
        performance.now() - this.seenMs > guardMs &&
          !old.areGone &&
          "Cannot check the fence. The copied leases are still being renewed.",
      ];
      const text = lines.flatMap((line) => (line === false ? [] : [`${line}\n`])).join("");
      if (text !== last) await writeOut(text);
      last = text;
    }
  }
}

/** A new leader extends every lease once, so only a second extension in one term shows a client. */
function observe(lease: OldLease, { ttlMs, term, askedMs }: { ttlMs: number; term: bigint; askedMs: number }): void {
  const before = lease.expiry?.term === term ? lease.expiry : undefined;
  // A TTL is rounded down to whole seconds.
  if (before === undefined || askedMs + ttlMs > before.atMs)
    lease.expiry = { atMs: performance.now() + ttlMs + 1_000, term, extensions: (before?.extensions ?? -1) + 1 };
  lease.isAlive = ttlMs > 0;
  lease.isRenewed = lease.isAlive && (lease.isRenewed || (lease.expiry?.extensions ?? 0) >= 2);
}

function firstOf(ids: readonly string[]): string {
  return (
    ids.slice(0, namedLeasesMax).join(" ") +
    (ids.length > namedLeasesMax ? ` and ${ids.length - namedLeasesMax} more` : "")
  );
}

function lostWrites(when: string): string {
  return `the old cluster has changes ${when} that the new one lacks, because its fence was open. Stop its clients, and list its last changes with: litectl history --prefix ''`;
}
