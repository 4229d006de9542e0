/** Gives the console the client certificates in use. Their holders are known only to root, in a cluster created with `litecd init`. */
import type { TrustStatusResponse } from "../../../../proto/gen/litecd/trust.js";
import type { ConnectedCluster } from "../../../admin/connected-cluster.js";
import { listCertificatesInUse } from "../../../admin/health/client-certificates.js";
import { knownValue } from "../../../admin/health/types.js";
import type { MemberLoad } from "../../../admin/members/load-sampler.js";
import { memberName } from "../../../admin/members/member-name.js";
import { tryFetch } from "../../../admin/members/member-reachability.js";
import type { CertificateView } from "../../cluster-messages.js";

/** The list can be large, so it is fetched only this often, or when the members' metrics change. */
const listingIntervalMs = 30_000;

export class CertificateMonitor {
  private readonly cluster: ConnectedCluster;
  private trust: TrustStatusResponse | undefined;
  private listed = { atMs: -Infinity, reported: "" };

  constructor(cluster: ConnectedCluster) {
    this.cluster = cluster;
  }

  /** Returns the certificates, most urgent first. Does not wait for the cluster, so the holders appear in a later call. */
  view(members: readonly MemberLoad[], isRoot = true): readonly CertificateView[] {
    const reporters = members.map((one) => ({ name: memberName(one), certificates: one.clientCertificates ?? [] }));
    const issued = reporters.flatMap(({ certificates }) => certificates).filter(({ isConnected }) => !isConnected);
    const now = { atMs: performance.now(), reported: JSON.stringify(issued) };
    if (issued.length === 0 || !isRoot) this.trust = undefined;
    else if (now.reported !== this.listed.reported || now.atMs - this.listed.atMs >= listingIntervalMs)
      void this.list(now);
    const inUse = listCertificatesInUse(this.trust, reporters, Date.now());
    return inUse.map(({ level, what, help }) => ({ level, what, help }));
  }

  private async list(now: typeof this.listed): Promise<void> {
    this.listed = now;
    const status = await tryFetch(this.cluster.client.raw.trust.trustStatus({}, this.cluster.deadline()));
    if (this.listed === now) this.trust = knownValue(status);
  }
}
