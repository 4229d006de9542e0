/**
 * An in-memory cluster of real cores, logs, states and replicas, wired together as in production. The test advances the clock, messages are
 * delivered in order, and members can be partitioned, killed and restarted.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { vi } from "vitest";
import { PutRequest, RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import type { Clock } from "../../../src/runtime/clock.js";
import {
  type AssembledMember,
  assembleMember,
  createCore,
  type MemberDependencies,
} from "../../../src/server/member/assemble.js";
import type { RaftCore } from "../../../src/server/raft/core.js";
import type { Message, RaftLimits } from "../../../src/server/raft/types.js";
import type { Bootstrap } from "../../../src/server/raft-log/types.js";
import type { LocalReplica } from "../../../src/server/replica/replica.js";
import type { OutgoingSnapshot, PeerAddress, PeerListener, Peers } from "../../../src/server/replica/types.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { inlineLog, inlineState, SerialWork } from "../../../src/server/workers/inline-runners.js";
import { seededRandom, synchronousFilesIn } from "./in-memory-fakes.js";
import { defaultLimits, openStores, type Stores, sharedOptions } from "./one-member.js";

export const clusterId = 77n;
const text = new TextEncoder();
const stepMs = 10;
const electionMs = 1000;
const heartbeatMs = 100;
const chunkBytes = 16_384;

/** Options that apply to all members. */
export type InMemoryClusterOptions = Partial<
  Pick<
    MemberDependencies,
    | "limits"
    | "reconfiguration"
    | "leaseCheckpoint"
    | "corruptCheckIntervalMs"
    | "compactHashCheckIntervalMs"
    | "scrubIntervalMs"
  >
> & {
  /** Whether a killed member refuses connections, like an exited process on a running host. */
  readonly refuses?: boolean;
  /** Options that differ between members. Called at every start. */
  readonly forMember?: (id: bigint) => Partial<MemberDependencies>;
  /** Limits of the Raft cores. Defaults to the production limits. */
  readonly raft?: RaftLimits;
  /** Entries between two marks of the rolling hash. */
  readonly markIntervalEntries?: number;
};

/** One run of a member, from start to stop. */
export interface MemberInstance extends AssembledMember {
  readonly id: bigint;
  readonly core: RaftCore;
  readonly stores: Stores;
  readonly startedMs: number;
  /** The peers that this member has links to. */
  linked: readonly PeerAddress[];
  removed: boolean;
  alive: boolean;
}

interface Timer {
  readonly atMs: number;
  readonly callback: () => void;
}

export class InMemoryCluster {
  nowMs = 1000;
  readonly fatal: unknown[] = [];
  /** Every delivered message, for tests that inspect the traffic. */
  readonly delivered: Message[] = [];
  /** Returns true for messages that should be lost. */
  drops: (message: Message) => boolean = () => false;
  /** A member whose transport reports no connected peers. */
  claimsUnconnected: bigint | undefined;
  /** Members that report wrong hashes: of the applied entries (marks), or of the stored keys (HashKV). */
  corruptMarks: bigint | undefined;
  corruptHashes: bigint | undefined;
  /** Members whose log writes, or whose state machine calls, hang. */
  hangingDisk: bigint | undefined;
  hangingState: bigint | undefined;
  /** Members that neither write nor apply, like a member whose store thread is busy with an expensive entry. */
  readonly busy = new Set<bigint>();
  snapshotsSent = 0;
  snapshotsTried = 0;
  /** A snapshot transfer waits for this promise after its last chunk, before it finishes. */
  snapshotGate: Promise<void> = Promise.resolve();
  /** Number of upcoming snapshot transfers that break midway, or that are corrupted. */
  breakSnapshots = 0;
  damageSnapshots = 0;
  /** Created when the first member starts, because many tests replace the cluster before starting any. */
  private directory: string | undefined;
  private readonly options: InMemoryClusterOptions;
  private readonly instances = new Map<bigint, MemberInstance>();
  private readonly cut = new Set<string>();
  private readonly queue: (() => void)[] = [];
  private timers: Timer[] = [];

  constructor(options: InMemoryClusterOptions = {}) {
    this.options = options;
  }

  /** Bootstraps a cluster of `count` members with ids 1, 2, … and names n1, n2, … */
  bootstrap(count: number): void {
    const ids = Array.from({ length: count }, (_, n) => BigInt(n + 1));
    const initialMembers = ids.map((id) => ({
      id,
      name: `n${id}`,
      peerUrls: [peerUrl(id)],
      clientUrls: [],
      learner: false,
    }));
    const membership = { voters: ids, learners: [] };
    for (const memberId of ids) {
      this.start(memberId, { kind: "initial", identity: { clusterId, memberId }, membership, initialMembers });
    }
  }

  private whenUnblocked(hangs: () => boolean, work: () => void): void {
    if (hangs()) this.timers.push({ atMs: this.nowMs + stepMs, callback: () => this.whenUnblocked(hangs, work) });
    else work();
  }

  /** Starts a newly added member with an empty data directory. */
  join(id: bigint): MemberInstance {
    const membership = { voters: [], learners: [] };
    const firstPeers = [...this.instances.keys()].map((other) => ({ id: other, peerUrls: [peerUrl(other)] }));
    return this.start(id, { kind: "join", identity: { clusterId, memberId: id }, membership }, firstPeers);
  }

  start(
    id: bigint,
    bootstrap: Bootstrap = restartBootstrap(id),
    firstPeers: readonly PeerAddress[] = [],
  ): MemberInstance {
    const dir = join(this.dir, id.toString());
    const stores = openStores(dir, bootstrap, (error) => this.fatal.push(error), this.options.markIntervalEntries);
    const { initial } = stores.log;
    const core = createCore({
      initial,
      appliedIndex: stores.state.reader.appliedIndex(),
      electionMs,
      heartbeatMs,
      preVote: true,
      seed: (Number(id % 1000n) * 2_654_435_761 + initial.bootCount) % 2 ** 32,
      ...(this.options.raft === undefined ? {} : { limits: this.options.raft }),
    });
    stores.log.releaseEntries();
    // The components below read `instance` lazily, after it has been assigned.
    let instance: MemberInstance | undefined;
    const isAlive = (): boolean => instance?.alive ?? true;
    const clock = this.createClock(isAlive);
    const onFatal = (error: unknown) => this.fatal.push(error);
    const inline = { clock, observer: undefined, dataDir: dir, order: new SerialWork(), onFatal };
    const defer = (work: () => void): void => this.post(work, isAlive);
    const unless = (hangs: () => boolean) => ({
      ...inline,
      defer: (work: () => void) => this.whenUnblocked(hangs, () => defer(work)),
    });
    const member = assembleMember({
      ...sharedOptions,
      limits: defaultLimits,
      ...this.options,
      core,
      random: seededRandom(Number(id % 1000n) + initial.bootCount * 1000),
      identity: initial.identity,
      bootCount: initial.bootCount,
      log: inlineLog(
        stores.log,
        unless(() => this.hangingDisk === id || this.busy.has(id)),
      ),
      state: inlineState(
        stores.state,
        unless(() => this.hangingState === id || this.busy.has(id)),
      ),
      clock,
      schedule: defer,
      peers: this.createPeers(id),
      firstPeers,
      dataDir: dir,
      files: synchronousFilesIn(dir),
      onRemoved: () => {
        if (instance !== undefined) instance.removed = true;
      },
      onFatal: (error) => this.fatal.push(error),
      ...this.options.forMember?.(id),
    });
    instance = { ...member, id, core, stores, startedMs: this.nowMs, linked: [], removed: false, alive: true };
    this.instances.set(id, instance);
    instance.start();
    return instance;
  }

  /** Stops a member like `kill -9`: none of its callbacks run afterwards. */
  kill(id: bigint): void {
    const instance = this.instance(id);
    instance.alive = false;
    instance.stores.state.close();
    instance.stores.log.close();
    if (this.options.refuses !== true) return;
    for (const other of this.running())
      this.post(
        () => other.listener.refused(id),
        () => other.alive,
      );
  }

  restart(id: bigint): MemberInstance {
    return this.start(id);
  }

  /** Partitions this member from all others until `heal` is called. */
  isolate(id: bigint): void {
    for (const other of this.instances.keys()) if (other !== id) this.cut.add(linkName(id, other));
  }

  heal(): void {
    this.cut.clear();
  }

  stateFilePath(id: bigint): string {
    return join(this.dir, id.toString(), this.instance(id).stores.state.file);
  }

  instance(id: bigint): MemberInstance {
    const instance = this.instances.get(id);
    if (instance === undefined) throw new Error(`no member ${id}`);
    return instance;
  }

  replica(id: bigint): LocalReplica {
    return this.instance(id).replica;
  }

  running(): MemberInstance[] {
    return [...this.instances.values()].filter(({ alive }) => alive);
  }

  /** Waits until all running members agree on a leader, and returns it. */
  async leader(): Promise<MemberInstance> {
    await this.until(() => this.agreedLeader() !== undefined, "all members agree on a leader");
    return this.agreedLeader() as MemberInstance;
  }

  async follower(): Promise<MemberInstance> {
    const leader = await this.leader();
    return this.running().find(({ id }) => id !== leader.id) as MemberInstance;
  }

  /** Runs the cluster for the given simulated time. */
  async run(durationMs: number): Promise<void> {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs; ) await this.step();
  }

  /** Simulates a pause of the whole machine: the clock advances but nothing runs. */
  jump(durationMs: number): void {
    this.nowMs += durationMs;
  }

  async until(condition: () => boolean, what: string, withinMs = 60_000): Promise<void> {
    for (const endMs = this.nowMs + withinMs; !condition(); ) {
      if (this.nowMs >= endMs) throw new Error(`timed out after ${withinMs} ms waiting for: ${what}`);
      if (this.fatal.length > 0) throw this.fatal[0];
      await this.step();
    }
  }

  /** Runs the cluster until the promise settles. */
  async settle<T>(promise: Promise<T>, withinMs = 60_000): Promise<T> {
    let settled = false;
    promise.then(
      () => (settled = true),
      () => (settled = true),
    );
    await this.until(() => settled, "the promise settles", withinMs);
    return promise;
  }

  async put(id: bigint, key: string, value = "v"): Promise<number> {
    const { revision } = await this.settle(this.replica(id).propose<"put">(putCommand(key, value)));
    return revision;
  }

  /** Returns a member's local keys with their values. */
  keys(id: bigint): string[] {
    const all = RangeRequest.fromPartial({ key: new Uint8Array(1), rangeEnd: new Uint8Array(1) });
    const decoder = new TextDecoder();
    return this.replica(id)
      .state.range(all)
      .kvs.map(({ key, value }) => `${decoder.decode(key)}=${decoder.decode(value)}`);
  }

  async close(): Promise<void> {
    for (const instance of this.running()) {
      instance.alive = false;
      await instance.replica.close();
      instance.stores.state.close();
      instance.stores.log.close();
    }
    if (this.directory !== undefined) rmSync(this.directory, { recursive: true, force: true });
  }

  /** The simulated clock, for components that a test runs alongside the members. */
  get clock(): Clock {
    return this.createClock(() => true);
  }

  private get dir(): string {
    this.directory ??= mkdtempSync(join(tmpdir(), "litecd-cluster-"));
    return this.directory;
  }

  private agreedLeader(): MemberInstance | undefined {
    const running = this.running();
    const leader = running.find(({ core }) => core.role === "leader");
    const agreed = running.every(({ core }) => core.leader === leader?.id && core.term === leader?.core.term);
    return agreed ? leader : undefined;
  }

  /** Advances the clock by one step, and runs the due timers and all work that they trigger. */
  private async step(): Promise<void> {
    this.nowMs += stepMs;
    const due = this.timers.filter(({ atMs }) => atMs <= this.nowMs).toSorted((a, b) => a.atMs - b.atMs);
    this.timers = this.timers.filter(({ atMs }) => atMs > this.nowMs);
    for (const { callback } of due) this.queue.push(callback);
    for (let passes = 0; passes < 50; passes += 1) {
      for (const work of this.queue.splice(0)) work();
      // Let promises and snapshot file I/O make progress.
      await new Promise(setImmediate);
      if (this.queue.length === 0) return;
    }
  }

  private post(work: () => void, isAlive: () => boolean): void {
    this.queue.push(() => {
      if (isAlive()) work();
    });
  }

  private createClock(isAlive: () => boolean): Clock {
    return {
      wallMs: () => 1_700_000_000_000 + this.nowMs,
      monotonicMs: () => this.nowMs,
      after: (delayMs, callback) => {
        const timer: Timer = { atMs: this.nowMs + delayMs, callback: () => isAlive() && callback() };
        this.timers.push(timer);
        return () => {
          this.timers = this.timers.filter((other) => other !== timer);
        };
      },
    };
  }

  private createPeers(self: bigint): Peers {
    const knows = (to: bigint): boolean => this.instance(self).linked.some(({ id }) => id === to);
    const getListener = (to: bigint): PeerListener => {
      const instance = this.instances.get(to);
      const reachable = instance?.alive === true && !this.cut.has(linkName(self, to)) && knows(to);
      if (!reachable) throw new WireError(status.Timeout);
      return instance.listener;
    };
    return {
      send: (messages) => {
        for (const message of messages) this.deliver(message, getListener);
      },
      setMembers: (others) => {
        const instance = this.instances.get(self);
        if (instance !== undefined) instance.linked = others;
      },
      sendSnapshot: async (to, snapshot) => this.deliverSnapshot(getListener(to), snapshot),
      ask: async (to, request) => {
        const { kind } = await getListener(to).handleRequest(self, request);
        if (kind?.$case === "hashKv" && this.corruptHashes === to)
          return { kind: { ...kind, value: { ...kind.value, hash: kind.value.hash ^ 1 } } };
        if (kind?.$case !== "stateMarks" || this.corruptMarks !== to) return { kind };
        const marks = kind.value.marks.map(({ index, hash }) => ({ index, hash: hash ^ 1 }));
        return { kind: { $case: "stateMarks", value: { marks } } };
      },
      connectedSinceMs: (id) => this.connectedSinceMs(self, id),
      activeSinceMs: (id) => this.connectedSinceMs(self, id),
    };
  }

  connectedSinceMs(self: bigint, id: bigint): number | undefined {
    const other = this.instances.get(id);
    if (this.claimsUnconnected === self || other?.alive !== true || this.cut.has(linkName(self, id))) return undefined;
    return Math.max(other.startedMs, this.instance(self).startedMs);
  }

  private async deliverSnapshot(listener: PeerListener, snapshot: OutgoingSnapshot): Promise<void> {
    this.snapshotsTried += 1;
    const sink = listener.receiveSnapshot(snapshot);
    try {
      for (let from = 0; from < snapshot.sizeBytes; from += chunkBytes) {
        const buffer = new Uint8Array(chunkBytes);
        const chunk = buffer.subarray(0, await snapshot.content.read(buffer));
        if (this.damageSnapshots > 0) chunk.fill(0, 100);
        await sink.write(chunk);
        if (this.breakSnapshots > 0) throw new Error("the snapshot stream broke");
      }
    } catch (error) {
      this.breakSnapshots -= 1;
      sink.abort(error);
      throw error;
    }
    await this.snapshotGate;
    if (this.damageSnapshots > 0) this.damageSnapshots -= 1;
    else this.snapshotsSent += 1;
    await sink.finish();
  }

  private deliver(message: Message, getListener: (to: bigint) => PeerListener): void {
    if (this.drops(message)) return;
    this.queue.push(() => {
      try {
        getListener(message.to).messages([message]);
        this.delivered.push(message);
      } catch (error) {
        if (!(error instanceof WireError)) throw error;
        const sender = this.instances.get(message.from);
        if (sender?.alive === true) sender.listener.unreachable(message.to);
      }
    });
  }
}

/** Placeholder bootstrap options for a restart. A member with existing data ignores them. */
function restartBootstrap(memberId: bigint): Bootstrap {
  return { kind: "join", identity: { clusterId, memberId }, membership: { voters: [], learners: [] } };
}

export function peerUrl(id: bigint): string {
  return `http://n${id}:2380`;
}

export function putCommand(key: string, value = "v"): CommandBody {
  return { $case: "put", value: PutRequest.fromPartial({ key: text.encode(key), value: text.encode(value) }) };
}

/** Returns call options with a signal that is never aborted. */
export function neverAborted(): { readonly signal: AbortSignal } {
  return { signal: new AbortController().signal };
}

function linkName(a: bigint, b: bigint): string {
  return a < b ? `${a}-${b}` : `${b}-${a}`;
}

/** Holds back a member's applies, as if one were running for a long time. Its log still works. Returns a function that ends this. */
export function applySlowly({ replica }: MemberInstance): () => void {
  const { state } = replica["options"];
  const held = vi.spyOn(state, "apply").mockImplementation(() => undefined);
  state.applyingMs = () => 1000 * held.mock.calls.length;
  return () => {
    const calls = [...held.mock.calls];
    held.mockRestore();
    for (const call of calls) state.apply(...call);
  };
}
