/** One chaos run: starts a cluster behind breakable links, runs the clients and the nemesis, then verifies the history. */
import { setTimeout as delay } from "node:timers/promises";
import { compareKeys, type KeyState, replay } from "../crash/history.js";
import { SeededRandom } from "../crash/plan.js";
import { findLeader } from "../support/clients/leader.js";
import { rawClient } from "../support/clients/raw-client.js";
import { Cluster } from "../support/cluster.js";
import type { Member, Program } from "../support/member.js";
import { Links } from "../support/network/links.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { SlowDisk } from "../support/slow-disk.js";
import { RawConnection, type RunState, runKvClient, runSerializableReader, toKeyState } from "./clients.js";
import { type HeldLease, leasePrefix, runLeaseHolder } from "./lease-holders.js";
import { Nemesis, type Tally } from "./nemesis.js";
import { SdkConnection } from "./sdk-connection.js";
import { StoreHistory } from "./store-history.js";
import { type Evidence, verify } from "./verify.js";
import { Recorder, runRandomWatches, type WatchContext, type WatchSession } from "./watchers.js";

export interface ChaosRun {
  readonly program: Program;
  readonly size: number;
  readonly seed: number;
  /** Duration of fault injection, excluding setup and verification. */
  readonly forMs: number;
  readonly slowDisk: boolean;
  /** Whether clients connect only through gRPC proxies, which are killed periodically. */
  readonly proxies?: boolean;
  readonly flags?: readonly string[];
}

export interface ChaosReport {
  /** Descriptions of the violated guarantees. Empty if the run passed. */
  readonly violations: readonly string[];
  readonly evidence: Evidence;
  readonly journal: readonly string[];
  readonly tally: Tally;
  readonly revision: number;
}

const watcherCount = 4;
const holderCount = 4;
const sdkCount = 2;
const proxyCount = 2;
const settleMsMax = 40_000;
/** The longest lease TTL plus the time that a healthy cluster may take to expire the lease. */
const leaseEndMsMax = 15_000;

/** Rejects only if the harness fails. Violations by the cluster are returned in the report. */
export async function runChaos(run: ChaosRun): Promise<ChaosReport> {
  const disk = run.slowDisk ? await SlowDisk.create() : undefined;
  const members: Member[] = [];
  const proxies: ProxyProcess[] = [];
  const links = new Links(() => new Map(members.map(({ pid, name }) => [pid ?? 0, name])));
  try {
    await using cluster = await Cluster.create({
      program: disk === undefined ? run.program : disk.wrap(run.program),
      size: run.size,
      flags: run.flags ?? [],
      peerProxy: (listenPeerUrl, name) => links.inFrontOfPeers(listenPeerUrl, name),
    });
    members.push(...cluster.members);
    await Promise.all(members.map((member) => member.start()));
    return await new Chaos(run, { cluster, links, disk, proxies }).execute();
  } finally {
    await Promise.all(proxies.map((proxy) => proxy.end("SIGKILL")));
    await links.dispose();
    await disk?.dispose();
  }
}

interface Environment {
  readonly cluster: Cluster;
  readonly links: Links;
  readonly disk: SlowDisk | undefined;
  readonly proxies: ProxyProcess[];
}

interface NamedEndpoint {
  readonly name: string;
  readonly endpoint: string;
}

class Chaos {
  readonly #run: ChaosRun;
  readonly #environment: Environment;
  readonly #dice: SeededRandom;
  readonly #nemesis: Nemesis;
  readonly #recorders: Recorder[] = [];
  readonly #recorded: WatchSession[] = [];
  readonly #sessions: WatchSession[] = [];
  readonly #leases: HeldLease[] = [];
  readonly #runState: RunState = { operations: [], notApplied: [], serializableReads: [], stopped: false };
  /** The revision that the recorders must receive before they stop. */
  #lastRevision = Infinity;

  constructor(run: ChaosRun, environment: Environment) {
    this.#run = run;
    this.#environment = environment;
    this.#dice = new SeededRandom(run.seed);
    const compactable = (): number => Math.min(...this.#recorders.map(({ next }) => next)) - 20;
    this.#nemesis = new Nemesis({ ...environment, compactable }, this.#nextDice());
  }

  async execute(): Promise<ChaosReport> {
    const targets = await this.#targets();
    const recording = this.#record(targets);
    const traffic = Promise.all([this.#runKvClients(targets), this.#watch(targets), this.#hold(targets)]);
    // If a client throws, end the run immediately instead of waiting for the nemesis.
    const untilMs = performance.now() + this.#run.forMs;
    await Promise.race([Promise.all([this.#nemesis.run(untilMs), this.#killProxies(untilMs)]), traffic]);
    await this.#nemesis.heal();
    const violations = await this.#recovery();
    this.#runState.stopped = true;
    await traffic;
    violations.push(...(await this.#end()));
    await recording;
    const extent = await this.#extent();
    const finals = await this.#readMembers(violations);
    // Verification blocks the event loop, which stalls the links, so no requests may be sent after this point.
    const history = new StoreHistory(this.#recorded, extent);
    const evidence = {
      operations: this.#runState.operations,
      notApplied: this.#runState.notApplied,
      serializableReads: this.#runState.serializableReads,
      stopped: true,
      sessions: [...this.#recorded, ...this.#sessions],
      leases: this.#leases,
    };
    violations.push(...verify(evidence, history));
    const expected = replay(history.revisions());
    for (const { who, keys } of finals)
      violations.push(...compareKeys(expected, keys).map((line) => `${who}: ${line}`));
    const { journal, tally } = this.#nemesis;
    return { violations, evidence, journal, tally, revision: history.revision };
  }

  /** Each client has its own PRNG. Otherwise a delay in one client would change the choices of all the others. */
  #nextDice(): SeededRandom {
    return new SeededRandom(this.#dice.below(2 ** 31));
  }

  async #targets(): Promise<NamedEndpoint[]> {
    const { cluster, links, proxies } = this.#environment;
    const targets = await Promise.all(
      cluster.members.map(async ({ name, endpoint }) => ({
        name,
        endpoint: await links.inFrontOfClients(endpoint, name),
      })),
    );
    if (this.#run.proxies !== true) return targets;
    const flags = [`--endpoints=${targets.map(({ endpoint }) => endpoint).join(",")}`];
    while (proxies.length < proxyCount) proxies.push(await ProxyProcess.start("grpc-proxy", flags));
    return proxies.map(({ endpoint }, at) => ({ name: `proxy${at + 1}`, endpoint }));
  }

  async #killProxies(untilMs: number): Promise<void> {
    const { proxies } = this.#environment;
    if (proxies.length === 0) return;
    const dice = this.#nextDice();
    for (; performance.now() < untilMs; await delay(1_000 + dice.below(5_000))) {
      const proxy = proxies[dice.below(proxies.length)];
      await proxy?.end("SIGKILL");
      await proxy?.start();
    }
  }

  #record(targets: readonly NamedEndpoint[]): Promise<unknown> {
    const context = this.#watchContext(this.#recorded);
    this.#recorders.push(...targets.map((target) => new Recorder(target, context)));
    return Promise.all(this.#recorders.map((recorder) => recorder.record(() => this.#lastRevision)));
  }

  async #runKvClients(targets: readonly NamedEndpoint[]): Promise<void> {
    const perMember = targets.length > 3 ? 1 : 2;
    const raw = targets.flatMap(({ name, endpoint }) =>
      Array.from({ length: perMember }, () => new RawConnection(name, endpoint)),
    );
    const sdk = Array.from({ length: sdkCount }, () => new SdkConnection(targets.map(({ endpoint }) => endpoint)));
    const kvClients = [...raw, ...sdk].map((connection, number) =>
      runKvClient({
        name: `c${number}@${connection.name}`,
        dice: this.#nextDice(),
        connection,
        runState: this.#runState,
      }),
    );
    const readers = targets.map(({ name, endpoint }) =>
      runSerializableReader(new RawConnection(name, endpoint), { dice: this.#nextDice(), runState: this.#runState }),
    );
    await Promise.all([...kvClients, ...readers]);
  }

  async #watch(targets: readonly NamedEndpoint[]): Promise<void> {
    const newest = (): number => Math.max(...this.#recorders.map(({ next }) => next - 1));
    const context = this.#watchContext(this.#sessions);
    const options = Array.from({ length: watcherCount }, () => ({ dice: this.#nextDice(), context, newest }));
    await Promise.all(options.map((option) => runRandomWatches(targets, option)));
  }

  async #hold(targets: readonly NamedEndpoint[]): Promise<void> {
    const endpoints = targets.map(({ endpoint }) => endpoint);
    const shared = { runState: this.#runState, leases: this.#leases, endpoints };
    await Promise.all(Array.from({ length: holderCount }, () => runLeaseHolder({ ...shared, dice: this.#nextDice() })));
  }

  #watchContext(sessions: WatchSession[]): WatchContext {
    return { runState: this.#runState, sessions };
  }

  /** Checks that, once all faults are healed, every member serves a linearizable read and a client request succeeds. */
  async #recovery(): Promise<string[]> {
    const healedMs = performance.now();
    const alive = await eventually(settleMsMax, async () => {
      if ((await findLeader(this.#environment.cluster)) === undefined) return false;
      await Promise.all(this.#environment.cluster.members.map((member) => readAll(member, "linearizable")));
      return true;
    });
    if (!alive) return [`the cluster is still unavailable ${settleMsMax} ms after all faults were healed`];
    const acknowledged = await eventually(settleMsMax, async () =>
      this.#runState.operations.some(({ calledAt, response }) => calledAt > healedMs && response !== undefined),
    );
    return acknowledged ? [] : [`no client got a response within ${settleMsMax} ms after all faults were healed`];
  }

  /** Waits for the remaining leases to expire, then sets the last revision for the recorders. */
  async #end(): Promise<string[]> {
    const first = this.#environment.cluster.member(1);
    const gone = await eventually(leaseEndMsMax, async () => {
      const { keys } = await readAll(first, "linearizable");
      return ![...keys.keys()].some((key) => key.startsWith(leasePrefix));
    });
    const { revision } = await readAll(first, "linearizable");
    this.#lastRevision = revision;
    return gone ? [] : [`leases are still alive ${leaseEndMsMax} ms after the last renewal`];
  }

  async #extent(): Promise<{ through: number; compactRevision: number }> {
    const { compactRevision } = await hashAt(this.#environment.cluster.member(1), this.#lastRevision);
    return { through: this.#lastRevision, compactRevision };
  }

  /** Returns the final keys of each member, and checks that the members' hashes are equal. */
  async #readMembers(violations: string[]): Promise<{ who: string; keys: Map<string, KeyState> }[]> {
    const { members } = this.#environment.cluster;
    const finals: { who: string; keys: Map<string, KeyState> }[] = [];
    for (const consistency of ["linearizable", "serializable"] as const) {
      for (const member of members) {
        const { keys } = await readAll(member, consistency);
        finals.push({ who: `${member.name}, ${consistency}`, keys });
      }
    }
    let hashes: string[] = [];
    // A member may still be running a compaction that was just acknowledged.
    const equal = await eventually(settleMsMax, async () => {
      const responses = await Promise.all(members.map((member) => hashAt(member, this.#lastRevision)));
      hashes = responses.map(({ hash, compactRevision }) => `${hash} compacted at ${compactRevision}`);
      return new Set(hashes).size === 1;
    });
    if (!equal) violations.push(`the members' hashes differ: ${hashes.join(", ")}`);
    return finals;
  }
}

/** Polls `holds` until it returns true, treating a rejection as false. Returns false on timeout. */
async function eventually(msMax: number, holds: () => Promise<boolean>): Promise<boolean> {
  const deadlineMs = performance.now() + msMax;
  while (performance.now() < deadlineMs) {
    if (await holds().catch(() => false)) return true;
    await delay(50);
  }
  return false;
}

async function readAll(
  { endpoint }: Member,
  consistency: "linearizable" | "serializable",
): Promise<{ revision: number; keys: Map<string, KeyState> }> {
  const client = rawClient(endpoint);
  try {
    const all = { key: Buffer.of(0), rangeEnd: Buffer.of(0), serializable: consistency === "serializable" };
    const { header, kvs } = await client.range(all, { timeoutMs: 3_000 });
    const keys = kvs.map((kv): [string, KeyState] => [Buffer.from(kv.key).toString(), toKeyState(kv)]);
    return { revision: Number(header?.revision), keys: new Map(keys) };
  } finally {
    client.close();
  }
}

async function hashAt({ endpoint }: Member, revision: number): Promise<{ hash: number; compactRevision: number }> {
  const client = rawClient(endpoint);
  try {
    const { hash, compactRevision } = await client.hashKv({ revision: BigInt(revision) });
    return { hash, compactRevision: Number(compactRevision) };
  } finally {
    client.close();
  }
}
