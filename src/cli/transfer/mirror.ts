/** `make-mirror`: copies the keys of one cluster into another, and then each change of them. */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type { WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { byteText } from "../../base/go.js";
import { keyText } from "../../base/keys.js";
import { after, type Timer } from "../../base/timers.js";
import { bytes } from "../../client/index.js";
import { ExitCode, Failure } from "../../explore/failure.js";
import { scanRange } from "../../explore/keys/ranges.js";
import type { ClusterCalls } from "../../explore/reached-cluster.js";
import type { KeyMove } from "../../explore/transfer/moved-keys.js";
import { AuthMirror } from "../../explore/transfer/users-and-roles.js";
import { keyRange } from "../command-line/argument-checks.js";
import { withoutLimit } from "../session/each-endpoint.js";
import { LeaseMirror } from "./mirror-leases.js";
import { type Change, MirrorWriter } from "./mirror-writer.js";
import { type Ends, refuseMirrorOntoItself } from "./same-cluster.js";

export interface MirrorPlan extends KeyMove {
  /** The first revision to copy, without the keys that were there before; undefined copies those, too. */
  readonly since: bigint | undefined;
  /** Operations in one transaction at the destination; 0 is no limit. */
  readonly opsMax: number;
  /** The mirror ends when this key is put at the source. The key itself is never copied. */
  readonly until?: Uint8Array | undefined;
  readonly withLeases?: boolean;
  readonly withAuth?: boolean;
}

/** How far a mirror has come. */
export interface MirrorState {
  phase: "base" | "follow";
  /** How many keys there are to copy at first, once {@link Mirror.measure} has found out. */
  baseKeys: number | undefined;
  /** Keys copied at first, and changes after them. */
  changes: number;
  /** Of keys and values that were put. */
  sizeBytes: number;
  /** The last revision of the source that was copied. */
  revision: bigint;
}

type Event = WatchResponse["events"][number];

/** Events are merged until they have this size, counting `eventBytes` for each. */
const mergedBytesMax = 4 * 1024 * 1024;
const eventBytes = 256;
/** How often the leases of both sides are reconciled. */
const leaseSyncMs = 10_000;

/**
 * Copies the keys of the source in batches, and then each of its revisions in a transaction of its own, as etcdctl does. The SDK's
 * mirror is not used, because it needs permission to read the destination.
 */
export class Mirror {
  readonly state: MirrorState = { phase: "base", baseKeys: undefined, changes: 0, sizeBytes: 0, revision: 0n };
  private readonly source: ClusterCalls["client"];
  private readonly ends: Ends;
  private readonly plan: MirrorPlan;
  private readonly writer: MirrorWriter;
  private readonly leases: LeaseMirror | undefined;
  private readonly auth: AuthMirror | undefined;

  /** Copies of leases are renewed until the destination's client is closed. */
  constructor(ends: Ends, plan: MirrorPlan) {
    const [source, destination] = [ends.source.client, ends.destination.client];
    this.source = source;
    this.ends = ends;
    this.plan = plan;
    this.writer = new MirrorWriter(destination.raw, plan.opsMax);
    const withIdle = plan.prefix.length === 0;
    this.leases = plan.withLeases === true ? new LeaseMirror({ source, destination }, { withIdle }) : undefined;
    this.auth = plan.withAuth === true ? new AuthMirror(ends) : undefined;
  }

  /** What was copied besides keys. */
  get counts(): { readonly leases: number; readonly users: number; readonly roles: number } {
    return { leases: this.leases?.count ?? 0, users: 0, roles: 0, ...this.auth?.counts };
  }

  /** Throws Failure (128) if the mirror would copy its own writes. */
  refuseLoop(): Promise<void> {
    return refuseMirrorOntoItself(this.ends, this.plan);
  }

  /** Resolves only if the plan has `until`. Throws Failure when the source ends the watch, and what reads and writes throw. */
  async run(): Promise<void> {
    const { since } = this.plan;
    await this.auth?.run();
    this.state.revision = since === undefined ? await this.copy() : since - 1n;
    this.state.phase = "follow";
    await this.follow();
    await this.auth?.run();
    await this.leases?.sync();
    await this.writer.checkRevision();
  }

  /** Users that the mirror has created, with a random password. */
  get newUsers(): readonly string[] {
    return this.auth?.newUsers ?? [];
  }

  /** Counts the keys that are to be copied at first. */
  async measure(): Promise<void> {
    const { prefix, since } = this.plan;
    if (since === undefined) this.state.baseKeys = await this.source.count(scanRange(prefix), withoutLimit);
  }

  /** Whether the source has a newer revision than the mirror. False with a prefix, since other keys advance the revision too. */
  async hasMissedChanges(): Promise<boolean> {
    const { prefix, until } = this.plan;
    if (prefix.length > 0 || until === undefined) return false;
    const { header } = await this.source.list(until, withoutLimit);
    return header.revision > this.state.revision;
  }

  /** Puts every key as of one revision, which it returns. */
  private async copy(): Promise<bigint> {
    const scan = this.source.as(bytes).scan(scanRange(this.plan.prefix), withoutLimit);
    let revision = 0n;
    for await (const page of scan.pages()) {
      revision = page.revision;
      const puts = page.kvs.map(({ keyBytes: key, value, lease = 0n }) => ({ key, value, lease }));
      await this.writer.writeBatched(await this.atDestination(puts));
      this.count(puts);
    }
    return revision;
  }

  /** Resolves when the key of `until` was put. */
  private async follow(): Promise<void> {
    const { prefix, until } = this.plan;
    const request = { ...keyRange({ key: byteText(prefix), prefix: true }), startRevision: this.state.revision + 1n };
    await using watch = this.source.raw.watch(request, { ...withoutLimit, requireLeader: true });
    const responses = new Responses(watch);
    let syncDueMs = 0;
    for (;;) {
      // Between writes, so that no write in flight names a lease that is being revoked.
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
    let first = 0;
    for (const [index, event] of events.entries()) {
      const next = events[index + 1];
      if (next !== undefined && revisionOf(next) === revisionOf(event)) continue;
      const changes = events.slice(first, index + 1).map(changeOf);
      await this.writer.writeTogether(await this.atDestination(changes));
      this.count(changes);
      this.state.revision = revisionOf(event);
      first = index + 1;
    }
  }

  /**
   * Writes only the last change of each key. One transaction for each revision would never catch up with concurrent writers. Returns
   * whether the key of `until` was put; later revisions are left out then.
   */
  private async applyMerged(all: readonly Event[]): Promise<boolean> {
    const marker = all.find(({ type, kv }) => type === 0 && kv !== undefined && this.isMarker(kv.key));
    const events = marker === undefined ? all : all.filter((event) => revisionOf(event) <= revisionOf(marker));
    const last = events.at(-1);
    if (last === undefined) return false;
    const changes = events.map(changeOf);
    const newest = new Map(changes.map((change) => [keyText(change.key), change]));
    await this.writer.writeBatched(await this.atDestination([...newest.values()]));
    this.count(changes);
    this.state.revision = revisionOf(last);
    return marker !== undefined;
  }

  /** The changes with the destination's key names, after their leases have been granted there. */
  private async atDestination(changes: readonly Change[]): Promise<readonly Change[]> {
    const copied = changes.filter(({ key }) => !this.isMarker(key));
    await this.leases?.grant(copied.map(({ lease }) => lease));
    return copied.map(({ key: sourceKey, value, lease }) => {
      const key = this.moved(sourceKey);
      if (this.leases === undefined || lease === 0n) return { key, value, lease: 0n };
      // The lease has ended at the source, so a later event deletes or replaces the key.
      return this.leases.has(lease) ? { key, value, lease } : { key, value: undefined, lease: 0n };
    });
  }

  private moved(key: Uint8Array): Uint8Array {
    return Buffer.concat([this.plan.destPrefix, key.subarray(this.plan.prefix.length)]);
  }

  private isMarker(key: Uint8Array): boolean {
    return this.plan.until !== undefined && Buffer.compare(key, this.plan.until) === 0;
  }

  private count(changes: readonly Change[]): void {
    this.state.changes += changes.length;
    for (const { key, value } of changes) this.state.sizeBytes += key.length + (value?.length ?? 0);
  }
}

function revisionOf({ kv }: Event): bigint {
  return kv?.modRevision ?? 0n;
}

function changeOf({ type, kv }: Event): Change {
  const { key = new Uint8Array(), value, lease = 0n }: Partial<KeyValue> = kv ?? {};
  return type === 0 ? { key, value, lease } : { key, value: undefined, lease: 0n };
}

/** Reads the responses of a watch that have already arrived in one go. */
class Responses {
  /** Why the source has ended the watch; undefined while it has not. */
  ending: string | undefined;
  private readonly iterator: AsyncIterator<WatchResponse>;
  private next: Promise<IteratorResult<WatchResponse>> | undefined;

  constructor(watch: AsyncIterable<WatchResponse>) {
    this.iterator = watch[Symbol.asyncIterator]();
  }

  /** Events of whole revisions; none if no response arrives within `waitMs`. */
  async take(waitMs: number): Promise<readonly Event[]> {
    const events: Event[] = [];
    let sizeBytes = 0;
    for (let isFirst = true; sizeBytes < mergedBytesMax && this.ending === undefined; isFirst = false) {
      const step = await this.poll(isFirst ? waitMs : 0);
      if (step === undefined) break;
      const response = step.done === true ? undefined : step.value;
      if (response?.canceled !== false) this.ending = endText(response);
      for (const event of response?.events ?? []) {
        events.push(event);
        sizeBytes += eventBytes + (event.kv?.key.length ?? 0) + (event.kv?.value.length ?? 0);
      }
    }
    return events;
  }

  /** Undefined after `waitMs`; the read then stays pending for the next call. */
  private async poll(waitMs: number): Promise<IteratorResult<WatchResponse> | undefined> {
    this.next ??= this.iterator.next();
    let timer: Timer | undefined;
    const timeout = new Promise<undefined>((resolve) => {
      if (waitMs === 0) setImmediate(resolve, undefined);
      else timer = after(waitMs, () => resolve(undefined));
    });
    const step = await Promise.race([this.next, timeout]).finally(() => timer?.cancel());
    if (step !== undefined) this.next = undefined;
    return step;
  }
}

/** Why the source has ended the watch. */
function endText(end: WatchResponse | undefined): string {
  if (end !== undefined && end.compactRevision !== 0n) return status.Compacted.message;
  const reason = end?.cancelReason ?? "";
  // A watch gets the server's errors in gRPC's form; other commands print the text alone.
  const text = /^rpc error: code = \w+ desc = (etcdserver: .*)$/su.exec(reason)?.[1] ?? reason;
  return text === "" ? "the source has ended the watch and gave no reason" : text;
}
