/**
 * One member of the simulated cluster: a disk that survives restarts, and a process that runs the production code from the stores up to the
 * handlers and can be killed at any time.
 */
import { InvariantError } from "../../../src/base/invariant.js";
import { memberVersion } from "../../../src/base/versions.js";
import { createServices } from "../../../src/server/api/services.js";
import { publish } from "../../../src/server/member/assemble.js";
import { hasData } from "../../../src/server/member/bootstrap.js";
import { ClusterVersion } from "../../../src/server/member/cluster-version.js";
import type { MemberId, Message } from "../../../src/server/raft/types.js";
import type { Bootstrap } from "../../../src/server/raft-log/types.js";
import { StorageFailure, StorageRefused } from "../../../src/server/sqlite/storage-errors.js";
import type { HistoryChecks } from "../checks/history-checks.js";
import type { RaftChecks } from "../checks/raft-checks.js";
import { name } from "../checks/raft-checks.js";
import type { Port } from "../clients/call.js";
import { hasOpenTransaction, losePower, wipeDisk } from "../disk/faults.js";
import type { Network } from "../world/network.js";
import { SimProcess } from "../world/process.js";
import type { RandomStream } from "../world/random.js";
import { Violation, type World } from "../world/world.js";
import { assemble, type Running } from "./assemble.js";
import type { Tuning } from "./tuning.js";

/** State shared by all members of a run. */
export interface MemberContext {
  readonly world: World;
  readonly network: Network;
  readonly tuning: Tuning;
  readonly clusterId: bigint;
  readonly raft: RaftChecks;
  readonly history: HistoryChecks;
  /** Whether members' clocks may run at the wrong rate. */
  readonly clockFaults: boolean;
  /** Whether the power may fail during a member's first start. */
  readonly cutFaults: boolean;
  /** Called in each new process of a member. `signal` aborts when the process ends. */
  readonly onStart: (member: SimMember, parts: Running, signal: AbortSignal) => void;
}

/** `ruined`: the member detected damage on its disk. `removed`: it was removed from the cluster and exited. */
export type MemberState = "down" | "up" | "ruined" | "removed";

/** The faults currently injected into a member's disk. */
export interface DiskFaults {
  /** Multiplies every delay. */
  slowness: number;
  /** Probability of a stall of up to half a second. */
  stalls: number;
  /** How the next durable write fails, which must end the process. `power` cuts the power after `writesLeft` more writes. */
  fails: "io" | "full" | "power" | undefined;
  /** Writes that succeed before the power fails. */
  writesLeft: number;
  /** Number of commits to the log database. */
  logCommits: number;
}

export class SimMember {
  readonly id: MemberId;
  /** Whether the member bootstrapped the cluster or joined it. */
  readonly bootstrapKind: Bootstrap["kind"];
  readonly dir: string;
  readonly shared: MemberContext;
  readonly random: RandomStream;
  readonly disk: DiskFaults = {
    slowness: 1,
    stalls: 0,
    fails: undefined,
    writesLeft: 0,
    logCommits: 0,
  };
  /** The name that the member publishes. */
  name: string;
  state: MemberState = "down";
  /** True if its disk was damaged, in which case it may refuse to run. */
  damaged = false;
  /** Whether a Raft message reaches the member. */
  receives: (message: Message) => boolean = () => true;
  lastFailure: unknown;
  process: SimProcess | undefined;
  parts: Running | undefined;
  private port: Port | undefined;
  private readonly bootstrap: Bootstrap;
  private hasBooted = false;
  private reserveBytes: number | undefined;
  /** The components that are shutting down gracefully, if any. */
  private stopping: Running | undefined;
  /** Aborts when the process ends. */
  private life = new AbortController();

  constructor(shared: MemberContext, id: MemberId, bootstrap: Bootstrap) {
    this.shared = shared;
    this.id = id;
    this.name = name(id);
    this.dir = `/${id.toString(16)}`;
    this.bootstrap = bootstrap;
    this.bootstrapKind = bootstrap.kind;
    this.random = shared.world.random(`member ${id}`);
  }

  readonly clientPort = (): Port | undefined => this.port;

  get isLeader(): boolean {
    return this.parts?.core.role === "leader";
  }

  /** Whether the member can run again and still has everything that it acknowledged. */
  get isIntact(): boolean {
    return !this.damaged && this.state !== "ruined" && this.state !== "removed";
  }

  get isLowOnSpace(): boolean {
    return this.reserveBytes !== undefined;
  }

  /** True if the power failed during a write. */
  get isPowerCut(): boolean {
    return this.disk.fails === "power" && this.disk.writesLeft < 0;
  }

  /** Starts the process from the data on its disk. */
  start(): void {
    if (this.state !== "down") return;
    const { world, clockFaults, cutFaults } = this.shared;
    if (cutFaults && !this.hasBooted && this.random.chance(0.2)) this.schedulePowerCut();
    const rate = clockFaults ? 0.95 + this.random.fraction() * 0.1 : 1;
    const process = new SimProcess(world, name(this.id), { rate, wallMs: 1_800_000_000_000 });
    world.tally("starts");
    world.note("start", Number(this.id & 0xffffn));
    this.process = process;
    this.life = new AbortController();
    process.run(() => this.boot(process));
  }

  private boot(process: SimProcess): void {
    try {
      const parts = assemble(this, process, hasData(this.dir) ? undefined : this.bootstrap);
      // A failed write of the state is reported to `onFatal`, which has then ended the process.
      if (this.process !== process) return;
      this.hasBooted = true;
      this.parts = parts;
      this.state = "up";
      const limits = { requestBytesMax: 1_572_864, txnOpsMax: 128, stopServingOnDefrag: true };
      const services = createServices({ ...parts, limits, ...noAuthentication });
      this.port = { process, services, connections: new Set() };
      if (this.reserveBytes !== undefined) this.reportSpace();
      parts.start();
      const { replica, clock, logger } = parts;
      const { signal } = this.life;
      const peers = this.shared.network.createPeers(this.id, process);
      const downgradeCheckMs = this.shared.tuning.hasDowngrades === true ? 500 : 0;
      const version = new ClusterVersion({ ...parts, ...versionOptions, downgradeCheckMs, peers });
      version.start();
      signal.addEventListener("abort", () => version.stop());
      this.shared.onStart(this, parts, signal);
      const { electionMs } = this.shared.tuning;
      this.shared.network.addresses.started({ id: this.id, process, replica, electionMs });
      const clientUrls = ["http://client.example:2379"];
      publish({ replica, clock, logger, name: this.name, clientUrls, signal }).catch(() => undefined);
    } catch (error) {
      // The code that opens the state may already have reported this error.
      if (this.process === process) this.failed(error);
    }
  }

  /** Simulates a disk space measurement: low with `reserveBytes` left, or not low if undefined. It persists across restarts. */
  setReserve(reserveBytes: number | undefined): void {
    if (reserveBytes === undefined && this.reserveBytes === undefined) return;
    this.reserveBytes = reserveBytes;
    this.process?.run(() => this.reportSpace());
  }

  private reportSpace(): void {
    const { reserveBytes, dir } = this;
    const shortage = { dir, freeBytes: 0, neededBytes: 1 };
    this.parts?.replica.diskMeasured(reserveBytes === undefined ? undefined : { shortage, reserveBytes });
  }

  /** Handles a fatal error in the process. It is a violation unless a disk fault was injected. */
  failed(error: unknown): void {
    const { world } = this.shared;
    world.note("failed", Number(this.id & 0xffffn));
    world.onTrace?.(`  ${name(this.id)}: ${String(error)}`);
    this.lastFailure = error;
    const expected = error instanceof StorageFailure || error instanceof StorageRefused;
    const diskFailed = this.disk.fails !== undefined;
    const { isPowerCut } = this;
    this.disk.fails = undefined;
    this.end();
    if (isPowerCut) {
      // The power failed first, so a real process would not have seen this error.
      this.losePower();
      this.startLater();
      return;
    }
    world.tally(expected && this.damaged ? "ruined" : "failed");
    if (expected && this.damaged) this.state = "ruined";
    else if (!(expected && diskFailed)) world.fail(asViolation(this, error));
  }

  /** Kills the process as kill -9 does. With `power`, the disk also loses unsynced data. */
  kill(how: "process" | "power"): void {
    if (this.state !== "up") return;
    this.shared.world.tally(`kill ${how}`);
    this.shared.world.note(`kill ${how}`, Number(this.id & 0xffffn));
    if (hasOpenTransaction(this.dir)) this.shared.world.tally("lost transactions");
    this.disk.fails = undefined;
    this.end();
    if (how === "power") this.losePower();
  }

  private losePower(): void {
    const { world } = this.shared;
    const { torn, names } = losePower(this.dir, this.random);
    if (torn > 0) world.tally("torn files");
    if (names > 0) world.tally("lost names");
  }

  /** Schedules a power failure during one of the next few writes. */
  schedulePowerCut(): void {
    this.disk.fails = "power";
    this.disk.writesLeft = this.random.below(12);
  }

  /** Cuts the power during a write. Nothing more reaches the disk, and the process is killed before any other event. */
  cutPower(): void {
    const { process } = this;
    this.shared.world.tally(process === undefined || this.state !== "up" ? "cut starts" : "cut writes");
    this.shared.world.after(0, () => {
      if (this.process !== process) return;
      this.kill("power");
      this.startLater();
    });
  }

  private startLater(): void {
    const { world, network } = this.shared;
    world.after(this.random.around(1000), () => {
      if (network.endpoint(this.id).hostUp) this.start();
    });
  }

  /** Shuts down as on SIGTERM, but without a leadership transfer, which the caller requests separately. */
  async stop(): Promise<void> {
    const { parts } = this;
    if (this.state !== "up" || parts === undefined || parts === this.stopping) return;
    this.stopping = parts;
    this.shared.world.note("stop", Number(this.id & 0xffffn));
    await parts.close();
    if (this.parts === parts) this.end();
  }

  /** Replaces the disk with an empty one. The member cannot rejoin afterwards. */
  wipe(): void {
    this.shared.world.note("wiped", Number(this.id & 0xffffn));
    this.end();
    wipeDisk(this.dir);
    this.shared.raft.wiped(this.id);
    this.damaged = true;
    this.state = "ruined";
  }

  /** Called when the member finds that it was removed from the cluster. */
  removed(): void {
    this.shared.world.tally("told removed");
    this.shared.world.note("removed", Number(this.id & 0xffffn));
    this.end();
    this.state = "removed";
  }

  private end(): void {
    const { port, process } = this;
    this.life.abort();
    process?.stop();
    this.process = undefined;
    this.parts = undefined;
    this.port = undefined;
    if (this.state === "up") this.state = "down";
    this.shared.network.detach(this.id);
    for (const broken of port?.connections ?? []) this.shared.world.after(this.random.fraction(), broken);
  }
}

function asViolation(member: SimMember, error: unknown): Violation {
  if (error instanceof Violation) return error;
  const kind = error instanceof InvariantError ? "invariant" : "failure";
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return new Violation(kind, `${name(member.id)}: ${text}`);
}

const versionOptions = { memberVersion, bootstrapWaitMs: 5000, onVersion: () => undefined };

/** Authentication is disabled in the simulator, so no client has a password or a token. */
const noAuthentication = {
  tokens: { assign: () => Promise.reject(new Error("no tokens")), identify: async () => undefined },
  passwords: {
    hash: () => Promise.reject(new Error("no passwords")),
    matches: async () => false,
    close: async () => undefined,
  },
};
