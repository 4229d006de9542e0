/** Uses a cluster as Kubernetes' API servers do: transactions, watches with `prev_kv`, compactions and lists. Validates the responses. */
import { setTimeout as delay } from "node:timers/promises";
import { Event, KeyValue } from "../../proto/gen/etcd/kv.js";
import { RangeRequest, TxnResponse, WatchRequest, WatchResponse } from "../../proto/gen/etcd/rpc.js";
import type { Connection } from "../connection.js";
import { framed, randomNumbers } from "../keyspace.js";
import { bytesField, findFields, integerField } from "./protobuf.js";
import { members, type TlsCluster } from "./tls-cluster.js";
import type { Change } from "./trace.js";

/** A change in one repetition of the trace. */
interface Write extends Change {
  /** The key prefix of the object's kind. */
  readonly kind: string;
  /** The lease ID, or 0. */
  readonly lease: number;
}

/** An acknowledged write. */
interface Version {
  readonly write: Write;
  readonly revision: number;
  readonly previousValue: Buffer | undefined;
}

interface Watcher {
  readonly kind: string;
  events: number;
}

const podsPrefix = "/registry/pods/";
export const writers = 64;
/** One in this many events and listed objects is decoded and compared with what was written. */
const sampleInterval = 101;
/** The API server's TTL for events. */
const leaseSeconds = 3_660;

export class ApiServer {
  private readonly cluster: TlsCluster;
  private readonly trace: readonly Change[];
  private readonly watchers: Watcher[] = [];
  /** The number of changes taken from the trace, and of leases granted. Each repetition has one lease. */
  private taken = 0;
  private leases = 0;
  /** The number of transactions sent, by kind. */
  private readonly sent = new Map<string, number>();
  /** The current version of each key, and all versions by revision. */
  private readonly current = new Map<string, Version>();
  private readonly history = new Map<number, Version>();
  private revision = 0;
  /** Sampled events. An event can arrive before its transaction's response, so they are validated later. */
  private readonly samples: Buffer[] = [];
  /** The revision of the next compaction, and the transactions that had been sent at that revision. */
  private nextCompaction: { readonly revision: number; readonly sent: ReadonlyMap<string, number> } | undefined;

  private constructor(cluster: TlsCluster, trace: readonly Change[]) {
    this.cluster = cluster;
    this.trace = trace;
  }

  /** Opens one watch per kind on each member. The cluster must be empty. */
  static async start(cluster: TlsCluster, trace: readonly Change[]): Promise<ApiServer> {
    const server = new ApiServer(cluster, trace);
    const kinds = [...new Set(trace.map(({ key }) => splitKey(key).kind))];
    for (let member = 0; member < members; member++) {
      const connection = await cluster.connect(member);
      for (const kind of kinds) server.watchers.push(await server.watch(connection, kind, 0));
    }
    return server;
  }

  /**
   * Writes the next changes with all writers, and compacts after every `compactionInterval` changes unless that is 0. Resolves to the time
   * in ms until every watcher has received every event.
   */
  async writeConcurrently(count: number, compactionInterval: number): Promise<number> {
    await this.grantLeases(count);
    const end = this.taken + count;
    /** The writes that wait for an earlier write of their key. The writer of that earlier write sends them. */
    const queues = new Map<string, Write[]>();
    const compactions: Promise<void>[] = [];
    let completed = 0;
    const runWriter = async (writer: number): Promise<void> => {
      while (this.taken < end) {
        const first = this.take();
        if (queues.get(first.key)?.push(first) !== undefined) continue;
        const queue = [first];
        queues.set(first.key, queue);
        for (const write of queue) {
          await this.commit(writer % members, write);
          completed += 1;
          if (compactionInterval > 0 && completed % compactionInterval === 0)
            compactions.push(this.compact(compactions.at(-1)));
        }
        queues.delete(first.key);
      }
    };
    const startedMs = performance.now();
    await this.cluster.while(Promise.all(Array.from({ length: writers }, (_, writer) => runWriter(writer))));
    await this.untilDelivered(this.sent);
    const tookMs = performance.now() - startedMs;
    await this.cluster.while(Promise.all(compactions));
    this.validateEvents();
    return tookMs;
  }

  /** Writes the next changes one at a time, at random times and to each member in rotation. Resolves to their latencies in ms. */
  async writeAtRate(perSecond: number, seconds: number): Promise<number[]> {
    const count = Math.ceil(perSecond * seconds);
    await this.grantLeases(count);
    const random = randomNumbers(1);
    const timesMs = Array.from({ length: count }, () => random(seconds * 1000)).toSorted((a, b) => a - b);
    const latenciesMs: number[] = [];
    const startedMs = performance.now();
    for (const [n, atMs] of timesMs.entries()) {
      await delay(Math.max(0, startedMs + atMs - performance.now()));
      const sentMs = performance.now();
      await this.cluster.while(this.commit(n % members, this.take()));
      latenciesMs.push(performance.now() - sentMs);
    }
    await this.untilDelivered(this.sent);
    this.validateEvents();
    return latenciesMs;
  }

  /** Returns the number of pods that exist. */
  countPods(): number {
    return [...this.current.keys()].filter((key) => key.startsWith(podsPrefix)).length;
  }

  /** Lists all pods in pages of `limit` keys, or in one response if that is 0. Resolves to their number. */
  async listPods(member: number, limit: number): Promise<number> {
    let pods = 0;
    /** Returns the first key of the next page, if there can be one. */
    const readPage = (response: Buffer): Buffer | undefined => {
      const page = findFields(response, 2);
      for (const bytes of page) {
        if (pods++ % sampleInterval !== 0) continue;
        const { key, value } = KeyValue.decode(bytes);
        const name = Buffer.from(key).toString();
        if (!isSame(value, this.current.get(name)?.write.value)) throw new Error(`a list has a wrong value of ${name}`);
      }
      const last = page[limit - 1];
      return last === undefined ? undefined : Buffer.concat([KeyValue.decode(last).key, Buffer.of(0)]);
    };
    const { key: first, rangeEnd } = prefixRange(podsPrefix);
    for (let key: Buffer | undefined = first; key !== undefined; ) {
      const revision = key === first ? 0n : BigInt(this.revision);
      const request = RangeRequest.fromPartial({ key, rangeEnd, limit: BigInt(limit), revision });
      const message = framed(RangeRequest.encode(request).finish());
      key = await this.cluster.while(this.cluster.call(member, "KV/Range", message, readPage));
    }
    return pods;
  }

  /** Watches the pods from the first revision until the watcher has caught up. Resolves to the number of events. */
  async catchUpOnPods(connection: Connection): Promise<number> {
    const watcher = await this.watch(connection, podsPrefix, 1);
    this.watchers.push(watcher);
    await this.untilDelivered(this.sent);
    this.validateEvents();
    return watcher.events;
  }

  private take(): Write {
    const repetition = Math.floor(this.taken / this.trace.length);
    const change = this.trace[this.taken++ % this.trace.length];
    if (change === undefined) throw new Error("the trace is empty");
    const { key, value, leased } = change;
    const { kind, name } = splitKey(key);
    return { key: `${kind}r${repetition}-${name}`, value, leased, kind, lease: leased ? repetition + 1 : 0 };
  }

  /** Grants the leases that the next `count` changes need. */
  private async grantLeases(count: number): Promise<void> {
    while (this.leases * this.trace.length < this.taken + count) {
      const request = Buffer.concat([integerField(1, leaseSeconds), integerField(2, ++this.leases)]);
      await this.cluster.while(this.cluster.call(0, "Lease/LeaseGrant", framed(request), () => undefined));
    }
  }

  private async commit(member: number, write: Write): Promise<void> {
    const previous = this.current.get(write.key);
    this.sent.set(write.kind, (this.sent.get(write.kind) ?? 0) + 1);
    const message = encodeTransaction(write, previous?.revision ?? 0);
    const { succeeded, header } = await this.cluster.call(member, "KV/Txn", message, (bytes) =>
      TxnResponse.decode(bytes),
    );
    if (!succeeded) throw new Error(`the comparison of the mod revision of ${write.key} failed`);
    const version = { write, revision: Number(header?.revision), previousValue: previous?.write.value };
    this.history.set(version.revision, version);
    this.revision = Math.max(this.revision, version.revision);
    if (write.value === undefined) this.current.delete(write.key);
    else this.current.set(write.key, version);
  }

  /** Compacts to the revision of the previous call, as the API server does. Waits for lagging watchers, which would be cancelled. */
  private compact(earlier: Promise<void> | undefined): Promise<void> {
    const due = this.nextCompaction;
    this.nextCompaction = { revision: this.revision, sent: new Map(this.sent) };
    const run = async (): Promise<void> => {
      await earlier;
      if (due === undefined) return;
      await this.untilDelivered(due.sent);
      await this.cluster.call(0, "KV/Compact", framed(integerField(1, due.revision)), () => undefined);
    };
    // The cluster's failure is the only cause of a rejection, and the writers report it.
    return run().catch(() => undefined);
  }

  /** Resolves when the member has created the watch. */
  private watch(connection: Connection, kind: string, startRevision: number): Promise<Watcher> {
    const value = { ...prefixRange(kind), prevKv: true, startRevision: BigInt(startRevision) };
    const request = WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value } });
    const message = framed(WatchRequest.encode(request).finish());
    const watcher = { kind, events: 0 };
    const created = new Promise<Watcher>((resolve) => {
      const onMessage = (response: Buffer): void => {
        const events = findFields(response, 11);
        for (const event of events) if (watcher.events++ % sampleInterval === 0) this.samples.push(Buffer.from(event));
        if (events.length > 0) return;
        const { canceled, cancelReason } = WatchResponse.decode(response);
        if (canceled) throw new Error(`the watch of ${kind} was cancelled: ${cancelReason}`);
        resolve(watcher);
      };
      const path = "/etcdserverpb.Watch/Watch";
      connection.send({ path, message, responseBytesMin: 1, writes: false, staysOpen: true, onMessage });
    });
    return this.cluster.while(created);
  }

  private untilDelivered(sent: ReadonlyMap<string, number>): Promise<void> {
    return this.cluster.until(() => this.watchers.every(({ kind, events }) => events >= (sent.get(kind) ?? 0)));
  }

  /** All transactions must have completed. */
  private validateEvents(): void {
    for (const { kind, events } of this.watchers) {
      const changes = this.sent.get(kind) ?? 0;
      if (events !== changes) throw new Error(`a watcher of ${kind} received ${events} events for ${changes} changes`);
    }
    for (const sample of this.samples.splice(0)) {
      const { kv, prevKv } = Event.decode(sample);
      const version = this.history.get(Number(kv?.modRevision));
      const isCorrect =
        version !== undefined &&
        isSame(kv?.key, Buffer.from(version.write.key)) &&
        isSame(kv?.value, version.write.value ?? Buffer.of()) &&
        isSame(prevKv?.value, version.previousValue) &&
        Number(kv?.lease) === version.write.lease;
      if (!isCorrect) throw new Error(`the event of revision ${kv?.modRevision} differs from what was written`);
    }
  }
}

/** Splits /registry/KIND/NAME. Keys of any other form share one kind. */
function splitKey(key: string): { readonly kind: string; readonly name: string } {
  const kind = /^\/[^/]+\/[^/]+\//.exec(key)?.[0];
  return kind === undefined ? { kind: "other/", name: key } : { kind, name: key.slice(kind.length) };
}

/** The prefix must end with a slash. */
function prefixRange(prefix: string): { readonly key: Buffer; readonly rangeEnd: Buffer } {
  return { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix.slice(0, -1)}0`) };
}

function isSame(actual: Uint8Array | undefined, expected: Buffer | undefined): boolean {
  return actual === undefined || expected === undefined ? actual === expected : expected.equals(actual);
}

/** Encodes a length-prefixed TxnRequest: if the key has this mod revision, then put or delete it, else get it. */
function encodeTransaction({ key, value, lease }: Write, modRevision: number): Buffer {
  const keyBytes = [Buffer.from(key)];
  const keyField = bytesField(1, keyBytes);
  const compare = bytesField(1, [integerField(2, 2), bytesField(3, keyBytes), integerField(6, modRevision)]);
  const failure = bytesField(3, [bytesField(1, [keyField])]);
  const valueBytes = value?.length ?? 0;
  const operation =
    value === undefined
      ? bytesField(3, [keyField])
      : bytesField(2, [keyField, integerField(3, lease), bytesField(2, [], valueBytes)], valueBytes);
  const success = bytesField(2, [operation], valueBytes);
  const message = Buffer.concat([Buffer.alloc(5), compare, failure, success, value ?? Buffer.of()]);
  message.writeUInt32BE(message.length - 5, 1);
  return message;
}
