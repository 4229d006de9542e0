/** A server or cluster under test: starts it on empty directories, fills it, applies load, measures memory and validates its responses. */

import { settled } from "../test/support/clients/leader.js";
import { rawClient } from "../test/support/clients/raw-client.js";
import { Cluster } from "../test/support/cluster.js";
import { Member } from "../test/support/member.js";
import { fillCalls } from "./keyspace.js";
import { type Load, load, type Summary, sendAll } from "./load.js";
import { cpuTimeUs, type Memory, memoryUsage, writtenBytes } from "./processes.js";
import { type Usage, untilQuiet } from "./quiet.js";
import type { Contender } from "./runtimes.js";
import { setting } from "./settings.js";
import { validateCalls } from "./validation.js";

export type Measurement = Omit<Load, "endpoint">;

export interface Measured extends Summary {
  /** Summed over all members. */
  readonly cpuUsPerCall: number;
  /** Revisions created, including those of the warm-up. */
  readonly revisions: number;
}

export interface FillOptions {
  readonly keys: number;
  readonly valueBytes: number;
  /** Has `valueBytes` bytes. By default, the value repeats a single letter. */
  readonly value?: Buffer;
}

/** A quota large enough for everything that a run writes. */
export const flags: readonly string[] = ["--quota-backend-bytes=34359738368"];
/** litecd merges its key index after 5 s without writes, so a shorter wait would miss that work. */
export const quietSeconds: number = setting("LITECD_BENCH_QUIET_SECONDS", 7);
const restartMsMax = 30 * 60_000;
const countMsMax = 10 * 60_000;
/** A message must fit in a stream's initial flow-control window. */
const transactionBytesMax = 48 * 1024;

export class ServerUnderTest {
  readonly name: string;
  readonly members: readonly Member[];
  /** The member that receives the load. */
  readonly leader: Member;
  /** The revision at which the server last became quiet. */
  private quietRevision = 0;

  private constructor(name: string, members: readonly Member[], leader: Member) {
    this.name = name;
    this.members = members;
    this.leader = leader;
  }

  /** Starts one member. The caller disposes of it. */
  static async start({ name, program }: Contender): Promise<ServerUnderTest> {
    const member = await Member.create(program, flags);
    try {
      await member.start();
      return new ServerUnderTest(name, [member], member);
    } catch (error) {
      await member.dispose();
      throw error;
    }
  }

  /** Wraps a cluster once it has elected a leader. The cluster's creator disposes of it. */
  static async fromCluster(name: string, cluster: Cluster): Promise<ServerUnderTest> {
    return new ServerUnderTest(name, cluster.members, await settled(cluster));
  }

  /** Starts a cluster. The caller disposes of it. */
  static async startCluster({ name, program }: Contender, size: number): Promise<ServerUnderTest> {
    const cluster = await Cluster.start({ program, size, flags });
    return ServerUnderTest.fromCluster(name, cluster);
  }

  /** Returns the time in ms for a new process on an empty directory to log "ready to serve client requests". */
  static async coldStartMs({ program }: Contender): Promise<number> {
    await using member = await Member.create(program);
    return await member.start();
  }

  /** Runs a load. Validates sample responses beforehand and the revision afterwards, so that only correct responses are measured. */
  async measure({ onWarm, onEnd, ...measurement }: Measurement): Promise<Measured> {
    const { endpoint } = this.leader;
    await validateCalls(endpoint, measurement.next);
    const before = await this.revision();
    let [beganUs, endedUs] = [0, 0];
    const summary = await load({
      ...measurement,
      endpoint,
      onWarm: () => {
        beganUs = this.usage().cpuUs;
        onWarm?.();
      },
      onEnd: () => {
        endedUs = this.usage().cpuUs;
        onEnd?.();
      },
    });
    const revisions = await this.revisionsSince(before, summary);
    return { ...summary, revisions, cpuUsPerCall: (endedUs - beganUs) / summary.calls };
  }

  /** Kills a single member at the end of a load and restarts it. Resolves to the restart time in ms. Rejects if writes were lost. */
  async crashUnder(measurement: Measurement): Promise<number> {
    const { leader } = this;
    const before = await this.revision();
    const summary = await load({ ...measurement, endpoint: leader.endpoint, onEnd: () => leader.signal("SIGKILL") });
    await leader.gone();
    const restartMs = await this.restart();
    await this.revisionsSince(before, summary);
    return restartMs;
  }

  /** Waits until the server has finished the deferred work of all writes so far. Resolves to its usage at that point. */
  async quiesce(): Promise<Usage> {
    const revision = await this.revision();
    if (revision === this.quietRevision) return this.usage();
    this.quietRevision = revision;
    return untilQuiet(() => this.usage(), quietSeconds);
  }

  /** Writes all keys in transactions of up to 100, with 16 in flight. Resolves to the elapsed time in ms. */
  async writeAll({ keys, valueBytes, value }: FillOptions): Promise<number> {
    const perTransaction = valueBytes * 100 > transactionBytesMax ? 40 : 100;
    const tookMs = await sendAll({
      endpoint: this.leader.endpoint,
      next: fillCalls(keys, perTransaction, value ?? valueBytes),
      inFlight: { connections: 4, streams: 4 },
    });
    const client = rawClient(this.leader.endpoint);
    try {
      const { count } = await client.range(
        { key: Buffer.of(0), rangeEnd: Buffer.of(0), countOnly: true },
        { timeoutMs: countMsMax },
      );
      if (Number(count) !== keys) throw new Error(`${this.name} has ${count} keys after ${keys} were written`);
    } finally {
      client.close();
    }
    return tookMs;
  }

  /** Restarts a stopped single member. Resolves to the time in ms until it has served a linearizable get. */
  async restart(): Promise<number> {
    const startedMs = performance.now();
    this.leader.launch();
    await this.leader.ready(restartMsMax);
    await this.revision();
    return performance.now() - startedMs;
  }

  usage(): Usage {
    const pids = this.members.map(requirePid);
    return { writtenBytes: writtenBytes(pids), cpuUs: cpuTimeUs(pids) };
  }

  memory(): Memory {
    return memoryUsage(requirePid(this.leader));
  }

  async dispose(): Promise<void> {
    await Promise.all(this.members.map((member) => member.dispose()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.dispose();
  }

  /** Returns the number of revisions created after `before`. Rejects if the load had more writes acknowledged. */
  private async revisionsSince(before: number, { writes }: Summary): Promise<number> {
    const revisions = (await this.revision()) - before;
    if (revisions < writes) {
      throw new Error(
        `${this.name}: ${writes} writes were acknowledged but the revision increased by only ${revisions}`,
      );
    }
    return revisions;
  }

  /** Returns the current revision, using a linearizable get. */
  private async revision(): Promise<number> {
    const client = rawClient(this.leader.endpoint);
    try {
      const { header } = await client.range({ key: Buffer.of(0) });
      return Number(header?.revision);
    } finally {
      client.close();
    }
  }
}

export function requirePid({ name, pid }: Member): number {
  if (pid === undefined) throw new Error(`${name} is not running`);
  return pid;
}
