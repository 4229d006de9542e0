/** Finds out which members of a cluster that has moved still run. */
import type { MemberListResponse } from "../../../../proto/gen/etcd/rpc.js";
import { matchAdvertised } from "../../../admin/members/advertised-urls.js";
import { readPage } from "../../../admin/members/http-pages.js";
import type { MovingCluster } from "./moving-cluster.js";

/** "gone" means that the address refuses connections, or leads to another cluster. A timeout proves neither. */
type Reach = "running" | "gone" | "unknown";

export const probeMs = 2_000;

export class OldMembers {
  private readonly source: MovingCluster;
  private readonly clusterId: bigint;
  /** The client URLs of each member. */
  private readonly advertised: readonly (readonly string[])[];
  private readonly reach = new Map<string, Reach>();
  /** The addresses at which the cluster has ever responded. */
  private readonly proven = new Set<string>();

  constructor(source: MovingCluster, clusterId: bigint, advertised: readonly (readonly string[])[]) {
    this.source = source;
    this.clusterId = clusterId;
    this.advertised = advertised;
  }

  /** Leaves out the advertised URLs that lead to another store, which the guard would otherwise fence. */
  static async of(source: MovingCluster, clusterId: bigint, list: MemberListResponse): Promise<OldMembers> {
    const urls = list.members.flatMap(({ clientURLs }) => clientURLs);
    const matches = await Promise.all(urls.map((url) => matchAdvertised(source.session, url)));
    const own = list.members.map(({ clientURLs }) =>
      clientURLs.filter((url) => matches[urls.indexOf(url)] !== "other"),
    );
    return new OldMembers(source, clusterId, own);
  }

  /** Once every member has responded at an address of its own, the given endpoints no longer matter. They may be a load balancer. */
  private get addresses(): readonly string[] {
    const { session } = this.source;
    const isComplete = this.advertised.every((urls) => urls.some((url) => this.proven.has(url)));
    const given = isComplete ? [] : session.endpoints.map((endpoint) => session.web(endpoint).url);
    return [...new Set([...this.advertised.flat(), ...given])];
  }

  /** Returns the addresses that had this state in the last survey. */
  with(reach: Reach): readonly string[] {
    return this.addresses.filter((address) => (this.reach.get(address) ?? "unknown") === reach);
  }

  get areGone(): boolean {
    return this.with("gone").length === this.addresses.length;
  }

  async survey(): Promise<void> {
    await Promise.all(this.addresses.map(async (address) => this.reach.set(address, await this.probe(address))));
  }

  private async probe(address: string): Promise<Reach> {
    const { session, raw } = this.source;
    if (await readPage(session.web(address), "/version", probeMs).then(() => false, isRefusal)) return "gone";
    const call = session.at(address, { timeoutMs: probeMs, retry: "none" });
    const status = await raw.maintenance.status({}, call).catch(() => undefined);
    if (status?.header === undefined) return "unknown";
    if (status.header.clusterId !== this.clusterId) return "gone";
    this.proven.add(address);
    return "running";
  }
}

/** A name with several IP addresses gives an AggregateError, and a stopped server removes its Unix socket. */
function isRefusal(error: unknown): boolean {
  if (error instanceof AggregateError) return error.errors.every(isRefusal);
  return ["ECONNREFUSED", "ENOENT"].includes((error as NodeJS.ErrnoException).code ?? "");
}
