/**
 * A cluster of litecd or real etcd processes on free local ports. The test that creates it must dispose of it. If the test process dies
 * first, the members die with it.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "./free-ports.js";
import { Member, type Program } from "./member.js";

export interface ClusterOptions {
  readonly program: Program;
  /** Number of initial members, which are named m1, m2 and so on. */
  readonly size: number;
  /** etcd-style flags for every member. */
  readonly flags?: readonly string[];
  readonly token?: string;
  /** Scheme of all client and peer URLs. `https` also needs certificate flags. */
  readonly scheme?: "http" | "https";
  /**
   * Inserts a proxy between the members. Takes the peer URL that a member will listen on and returns the URL to advertise. Called once per
   * member, before any member starts.
   */
  readonly peerProxy?: (listenPeerUrl: string, name: string) => Promise<string>;
}

/** Short Raft timeouts for tests that do not depend on timing. An election takes a fraction of a second. */
export const quickTicks: readonly string[] = ["--heartbeat-interval=50", "--election-timeout=300"];

export class Cluster {
  readonly options: ClusterOptions;
  /** The initial members and then the added ones, in order. Removed members stay in the list. */
  readonly members: Member[] = [];

  private constructor(options: ClusterOptions) {
    this.options = options;
  }

  /** Allocates directories and ports for the initial members, without starting them. */
  static async create(options: ClusterOptions): Promise<Cluster> {
    const cluster = new Cluster(options);
    const plans: MemberPlan[] = [];
    for (let number = 1; number <= options.size; number += 1) plans.push(await cluster.#plan(`m${number}`));
    for (const plan of plans) cluster.#addMember(plan, plans, ["--initial-cluster-state=new"]);
    return cluster;
  }

  /** Creates a cluster, starts all members and waits until they are ready. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const cluster = await Cluster.create(options);
    try {
      await Promise.all(cluster.members.map((member) => member.start()));
    } catch (error) {
      await cluster.dispose();
      throw error;
    }
    return cluster;
  }

  /** "host:port" of every member. */
  get endpoints(): readonly string[] {
    return this.members.map(({ endpoint }) => endpoint);
  }

  /** The member with this number, counted from 1 in the order of {@link members}. */
  member(number: number): Member {
    const member = this.members[number - 1];
    if (member === undefined) throw new Error(`the cluster has no member ${number}`);
    return member;
  }

  /** Allocates a member that will join `others`, without starting it. The caller must add its peer URL to the cluster. */
  async prepare(name: string, others: readonly Member[] = this.members): Promise<Member> {
    const plan = await this.#plan(name);
    return this.#addMember(plan, [...others, plan], ["--initial-cluster-state=existing"]);
  }

  async dispose(): Promise<void> {
    await Promise.all(this.members.map((member) => member.dispose()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.dispose();
  }

  async #plan(name: string): Promise<MemberPlan> {
    const { program, peerProxy, scheme = "http" } = this.options;
    const directory = await mkdtemp(join(tmpdir(), `litecd-${program.name}-${name}-`));
    const [clientPort = 0, peerPort] = await freePorts(2);
    const listenPeerUrl = `${scheme}://127.0.0.1:${peerPort}`;
    const peerUrl = (await peerProxy?.(listenPeerUrl, name)) ?? listenPeerUrl;
    return { name, directory, clientPort, scheme, listenPeerUrl, peerUrl };
  }

  #addMember(
    plan: MemberPlan,
    all: readonly { readonly name: string; readonly peerUrl: string }[],
    extra: readonly string[],
  ): Member {
    const { program, flags = [], token = "etcd-cluster" } = this.options;
    const initialCluster = all.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
    const about = [`--initial-cluster=${initialCluster}`, `--initial-cluster-token=${token}`];
    const member = new Member(program, { ...plan, flags: [...about, ...flags, ...extra] });
    this.members.push(member);
    return member;
  }
}

interface MemberPlan {
  readonly name: string;
  readonly directory: string;
  readonly clientPort: number;
  readonly scheme: "http" | "https";
  readonly listenPeerUrl: string;
  readonly peerUrl: string;
}
