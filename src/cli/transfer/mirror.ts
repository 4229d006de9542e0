/** `make-mirror`: copies the keys of one cluster to another, then replicates every change. */
import { startOfRevision } from "../../admin/changes/change.js";
import { currentRevision, readChanges } from "../../admin/changes/change-log.js";
import type { ClusterCalls } from "../../admin/connected-cluster.js";
import { Comparison } from "../../admin/keys/compare-keys.js";
import { scanRange } from "../../admin/keys/ranges.js";
import { destinationKey, type PrefixMapping } from "../../admin/transfer/prefix-mapping.js";
import { AuthMirror } from "../../admin/transfer/users-and-roles.js";
import { byteText, goQuote } from "../../base/go/go-formats.js";
import { keyBytes, keyText, prefixInterval } from "../../base/keys/keys.js";
import { rawEventRevision } from "../../base/revisions/event-revision.js";
import { bytes } from "../../client/index.js";
import { keyRange } from "../command-line/argument-checks.js";
import { ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import { type Event, toChange, toRevisions, WatchResponseBatcher } from "./mirror-events.js";
import { LeaseMirror } from "./mirror-leases.js";
import type { MirrorClusters } from "./mirror-loop-check.js";
import { type Change, MirrorWriter } from "./mirror-writer.js";

export interface MirrorPlan extends PrefixMapping {
  /** The first revision to replicate. If set, the initial copy of existing keys is skipped. */
  readonly since: bigint | undefined;
  /** Maximum operations per transaction at the destination. 0 means no limit. */
  readonly opsMax: number;
  /** The mirror ends when this key is put at the source. The key itself is never copied. */
  readonly until?: Uint8Array | undefined;
  readonly withLeases?: boolean;
  readonly withAuth?: boolean;
}

/** The progress of a mirror. */
export interface MirrorState {
  phase: "base" | "follow";
  /** Number of keys in the initial copy, set by {@link Mirror.measure}. */
  baseKeys: number | undefined;
  /** Number of keys and changes written so far, including the initial copy. */
  changes: number;
  /** Total size of the keys and values written. */
  sizeBytes: number;
  /** The last revision of the source that was copied. */
  revision: bigint;
}

/** Interval between syncs of the destination's leases with the source's leases. */
export const leaseSyncMs = 10_000;

/**
 * Copies the source's keys in batches, then applies each revision in its own transaction, as etcdctl does. If `plan.until` is set, several
 * revisions are merged into one batch instead. This class does not use the SDK's mirror, which would need read permission on the
 * destination.
 */
export class Mirror {
  readonly state: MirrorState = { phase: "base", baseKeys: undefined, changes: 0, sizeBytes: 0, revision: 0n };
  private readonly source: ClusterCalls["client"];
  private readonly destination: ClusterCalls["client"];
  private readonly plan: MirrorPlan;
  private readonly writer: MirrorWriter;
  private readonly leases: LeaseMirror | undefined;
  private readonly auth: AuthMirror | undefined;

  /** The copied leases are renewed until the destination's client is closed. */
  constructor(ends: MirrorClusters, plan: MirrorPlan) {
    const [source, destination] = [ends.source.client, ends.destination.client];
    this.source = source;
    this.destination = destination;
    this.plan = plan;
    this.writer = new MirrorWriter(destination.raw, plan.opsMax);
    this.leases = plan.withLeases === true ? new LeaseMirror({ source, destination }, plan.prefix) : undefined;
    this.auth = plan.withAuth === true ? new AuthMirror(ends) : undefined;
  }

  /** Numbers of copied leases, users and roles. */
  get counts(): { readonly leases: number; readonly users: number; readonly roles: number } {
    return { leases: this.leases?.count ?? 0, users: 0, roles: 0, ...this.auth?.counts };
  }

  /**
   * Runs the mirror until the `until` key is put, or forever if the plan has no such key. Throws Failure if the source ends the watch, and
   * propagates read and write errors.
   */
  async run(): Promise<void> {
    const { since, until } = this.plan;
    const checked = since === undefined && until !== undefined ? await this.refuseSurplus(until) : 0n;
    await this.auth?.run();
    this.state.revision = since === undefined ? await this.copy(checked) : since - 1n;
    this.state.phase = "follow";
    await this.follow();
    await this.auth?.run();
    await this.leases?.sync();
    await this.writer.checkRevision();
  }

  /** Users that the mirror has created at the destination, each with a random password. */
  get newUsers(): readonly string[] {
    return this.auth?.newUsers ?? [];
  }

  /** Counts the keys of the initial copy. */
  async measure(): Promise<void> {
    const { prefix, since } = this.plan;
    if (since === undefined) this.state.baseKeys = await this.source.count(scanRange(prefix), noDeadline);
  }

  /** Throws Failure if a mirrored key was written after the `until` key. Leases may still expire, because their holders have stopped. */
  async checkNothingMissed(): Promise<void> {
    const from = this.state.revision + 1n;
    const source = { client: this.source, intervals: [prefixInterval(keyText(this.plan.prefix))], options: noDeadline };
    const span = { after: startOfRevision(from), before: startOfRevision((await currentRevision(source)) + 1n) };
    for await (const part of readChanges(source, span)) {
      for (const { key: name, kind, revision } of part.kind === "changes" ? part.changes : []) {
        const key = keyBytes(name);
        const deleted =
          kind === "deleted"
            ? await this.source.as(bytes).get(key, { ...noDeadline, revision: revision - 1n })
            : undefined;
        if (this.isMarker(key) || deleted?.lease !== undefined) continue;
        const problem = `${goQuote(key)} changed at the source after the --until key, and that change was not copied`;
        const advice = `stop the writers, run the command again with --rev ${from}, and put the --until key again`;
        throw new Failure(ExitCode.Error, `${problem}: ${advice}`);
      }
    }
  }

  /**
   * Throws Failure if the destination has a key that the source lacks. The source may have deleted it since an earlier run, or it may belong
   * to another application. Returns the source's revision that was compared.
   */
  private async refuseSurplus(until: Uint8Array): Promise<bigint> {
    const { plan } = this;
    const { revision } = (await this.source.list(until, noDeadline)).header;
    const there = { client: this.destination, range: scanRange(plan.destPrefix), options: noDeadline };
    if ((await this.destination.count(there.range, noDeadline)) === 0) return revision;
    const here = { client: this.source, range: scanRange(plan.prefix), options: { ...noDeadline, revision } };
    const rename = (key: Uint8Array): Uint8Array => destinationKey(plan, key) ?? key;
    for await (const found of new Comparison(here, there, { rename }).run()) {
      const key = found.find(({ difference }) => difference === "surplus")?.key;
      if (key === undefined) continue;
      const problem = `the destination has keys that the source does not have, such as ${goQuote(key)}`;
      const advice =
        "if an earlier run copied them, delete them there ('diff' lists them); otherwise use a --prefix that excludes them";
      throw new Failure(ExitCode.Error, `${problem}: ${advice}`);
    }
    return revision;
  }

  /** Copies all keys at a revision, or at the latest for 0n. Returns that revision. */
  private async copy(at: bigint): Promise<bigint> {
    const scan = this.source.as(bytes).scan(scanRange(this.plan.prefix), { ...noDeadline, revision: at });
    let revision = at;
    for await (const page of scan.pages()) {
      revision = page.revision;
      const puts = page.kvs.map(({ keyBytes: key, value, lease = 0n }) => ({ key, value, lease }));
      await this.writer.writeBatched(await this.atDestination(puts));
      this.count(puts);
    }
    return revision;
  }

  /** Replicates changes until the `until` key is put. */
  private async follow(): Promise<void> {
    const { prefix, until } = this.plan;
    const request = { ...keyRange({ key: byteText(prefix), prefix: true }), startRevision: this.state.revision + 1n };
    await using watch = this.source.raw.watch(request, { ...noDeadline, requireLeader: true });
    const responses = new WatchResponseBatcher(watch);
    let syncDueMs = 0;
    for (;;) {
      // Sync the leases between writes, so that no in-flight write refers to a lease that is being revoked.
      if (this.leases !== undefined && performance.now() >= syncDueMs) {
        await this.leases.sync();
        syncDueMs = performance.now() + leaseSyncMs;
      }
      const events = await responses.take(this.leases === undefined ? Infinity : leaseSyncMs);
      if (until === undefined) await this.applyEach(events);
      else if (await this.applyMerged(events)) return;
      if (responses.ending !== undefined) throw new Failure(ExitCode.Error, responses.ending);
    }
  }

  private async applyEach(events: readonly Event[]): Promise<void> {
    for (const revision of toRevisions(events)) {
      const changes = revision.events.map(toChange);
      await this.writer.writeTogether(await this.atDestination(changes));
      this.count(changes);
      this.state.revision = revision.number;
    }
  }

  /**
   * Applies the events of several revisions at once, writing only the last change of each key. With one transaction per revision, the
   * mirror would never catch up with concurrent writers at the source. Returns true if the `until` key was put. Revisions after that put
   * are skipped.
   */
  private async applyMerged(received: readonly Event[]): Promise<boolean> {
    const marker = received.find(({ type, kv }) => type === 0 && kv !== undefined && this.isMarker(kv.key));
    const events =
      marker === undefined ? received : received.filter((event) => rawEventRevision(event) <= rawEventRevision(marker));
    const last = events.at(-1);
    if (last === undefined) return false;
    const changes = events.map(toChange);
    const newest = new Map(changes.map((change) => [keyText(change.key), change]));
    await this.writer.writeBatched(await this.atDestination([...newest.values()]));
    this.count(changes);
    this.state.revision = rawEventRevision(last);
    return marker !== undefined;
  }

  /** Maps changes to the destination's key names. Also grants their leases at the destination. */
  private async atDestination(changes: readonly Change[]): Promise<readonly Change[]> {
    const copied = changes.filter(({ key }) => !this.isMarker(key));
    const leased = this.leases === undefined && copied.find(({ lease }) => lease !== 0n);
    // Once the mirror has exited, nothing would delete the copy when the lease ends.
    if (leased && this.plan.until !== undefined)
      throw new Failure(
        ExitCode.Error,
        `${goQuote(leased.key)} has a lease, which cannot be copied to another prefix, so the copy would never expire: ` +
          "keep the prefix, or choose a --prefix without such keys",
      );
    await this.leases?.grant(copied.map(({ lease }) => lease));
    return copied.map(({ key: sourceKey, value, lease }) => {
      const key = destinationKey(this.plan, sourceKey) ?? sourceKey;
      if (this.leases === undefined || lease === 0n) return { key, value, lease: 0n };
      // If the lease was not copied, it has ended at the source. Delete the key, since a later event deletes or replaces it anyway.
      return this.leases.has(lease) ? { key, value, lease } : { key, value: undefined, lease: 0n };
    });
  }

  private isMarker(key: Uint8Array): boolean {
    return this.plan.until !== undefined && Buffer.compare(key, this.plan.until) === 0;
  }

  private count(changes: readonly Change[]): void {
    this.state.changes += changes.length;
    for (const { key, value } of changes) this.state.sizeBytes += key.length + (value?.length ?? 0);
  }
}
