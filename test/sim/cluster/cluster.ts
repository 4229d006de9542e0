/** The simulated cluster: all members of a run, including removed ones, and the hooks that inject disk faults. */
import { computeMemberId } from "../../../src/server/config/bootstrap-checks.js";
import type { MemberId } from "../../../src/server/raft/types.js";
import type { Bootstrap } from "../../../src/server/raft-log/types.js";
import { name } from "../checks/raft-checks.js";
import type { Port } from "../clients/call.js";
import { disk, FsError } from "../disk/virtual-fs.js";
import { runningProcess } from "../world/process.js";
import { type MemberContext, SimMember } from "./member.js";

export class SimCluster {
  readonly shared: MemberContext;
  readonly members: SimMember[] = [];
  private clientPorts: readonly (() => Port | undefined)[] = [];

  constructor(shared: MemberContext) {
    this.shared = shared;
    shared.world.afterEvent = () => this.checkRaft();
    disk.beforeWrite = (path) => this.beforeWrite(path);
    disk.beforeRemove = (path) => this.beforeRemove(path);
    disk.isLowOnSpace = (dir) => this.ownerOf(dir)?.isLowOnSpace === true;
  }

  /** Returns the IDs of the initial members of a cluster of this size, computed as in production. */
  static initialMemberIds(count: number): MemberId[] {
    return Array.from({ length: count }, (_, at) => computeMemberId([initialMemberUrl(at)], clusterToken));
  }

  bootstrapCluster(): void {
    const { tuning, clusterId } = this.shared;
    const voters = SimCluster.initialMemberIds(tuning.memberCount);
    const initialMembers = voters.map((id, at) => ({
      id,
      name: name(id),
      peerUrls: [initialMemberUrl(at)],
      clientUrls: [],
      learner: false,
    }));
    for (const id of voters) {
      const identity = { clusterId, memberId: id };
      this.add(id, { kind: "initial", identity, membership: { voters, learners: [] }, initialMembers });
    }
    for (const member of this.members) member.start();
  }

  /** Adds a joining member with an empty disk. */
  join(id: MemberId): SimMember {
    const identity = { clusterId: this.shared.clusterId, memberId: id };
    return this.add(id, { kind: "join", identity, membership: { voters: [], learners: [] } });
  }

  get ports(): readonly (() => Port | undefined)[] {
    return this.clientPorts;
  }

  get up(): readonly SimMember[] {
    return this.members.filter(({ state }) => state === "up");
  }

  /** The members according to the committed log, whether or not they are running. */
  get current(): readonly SimMember[] {
    return this.members.filter(({ id }) => this.shared.raft.isMember(id));
  }

  get leader(): SimMember | undefined {
    const leaders = this.up.filter(({ isLeader, process }) => isLeader && process?.isPaused !== true);
    return leaders.toSorted((a, b) => (b.parts?.core.term ?? 0) - (a.parts?.core.term ?? 0))[0];
  }

  byId(id: MemberId): SimMember | undefined {
    return this.members.find((member) => member.id === id);
  }

  private add(id: MemberId, bootstrap: Bootstrap): SimMember {
    const member = new SimMember(this.shared, id, bootstrap);
    this.members.push(member);
    this.clientPorts = this.members.map(({ clientPort }) => clientPort);
    return member;
  }

  /** Fails the write if the disk of the file's owner has an injected fault. */
  private beforeWrite(path: string): void {
    const owner = this.ownerOf(path);
    const fails = owner?.disk.fails;
    if (owner === undefined) return;
    if (fails === "power") this.mayCut(owner);
    const sqlite = path.endsWith(".db");
    if (fails === "full") throw new FsError(sqlite ? "SQLITE_FULL" : "ENOSPC", path);
    if (fails === "io" || owner.isPowerCut) throw new FsError(sqlite ? "SQLITE_IOERR_FSYNC" : "EIO", path);
    if (path.endsWith("/raft.db")) owner.disk.logCommits += 1;
  }

  /** Counts down the remaining writes, and cuts the power at the first write after them. */
  private mayCut(owner: SimMember): void {
    owner.disk.writesLeft -= 1;
    if (owner.disk.writesLeft === -1) owner.cutPower();
  }

  /** Fails deletions after a power cut. */
  private beforeRemove(path: string): void {
    const owner = this.ownerOf(path);
    if (owner?.isPowerCut === true) throw new FsError("EIO", path);
  }

  private ownerOf(path: string): SimMember | undefined {
    return this.members.find(({ dir }) => path.startsWith(`${dir}/`) || path === dir);
  }

  /** Runs the Raft checks after an event, which may have changed the log or term of the process that ran. */
  private checkRaft(): void {
    const process = runningProcess();
    if (process === undefined || !process.alive) return;
    for (const member of this.members) {
      if (member.process !== process) continue;
      const { parts } = member;
      if (parts !== undefined) this.shared.raft.check(member.id, parts.core);
    }
  }
}

/** The initial cluster token. */
export const clusterToken = "simulated";

export function initialMemberUrl(at: number): string {
  return toPeerUrl(`founder${at + 1}`);
}

export function toPeerUrl(host: string): string {
  return `http://${host}.example:2380`;
}
