/** The agent's work in a pod that has data. Only the agent next to the leader changes users and Secrets, so the agents do not compete. */
import { type Credentials, issueOffline, readAccountId } from "../admin/credentials/client-certificates.js";
import { errorMessage } from "../base/error-values.js";
import { caFilePath, readCaFile } from "../certificates/ca-file.js";
import { createClient } from "../client/index.js";
import type { Stored } from "./api.js";
import { assertRecorded, ensureRecord } from "./bootstrap.js";
import { syncQuota } from "./quota.js";
import { claimName, type Pass, Waiting } from "./release.js";
import { type LeaderPass, Secrets } from "./secrets.js";
import { removeUndeclaredUsers, syncUser } from "./users.js";

const ownCertificateSeconds = 24 * 60 * 60;

export class Maintenance {
  readonly #secrets = new Secrets();
  #own: (Credentials & { readonly issuedMs: number; readonly accountId: string | undefined }) | undefined;
  #isClaimProtected = false;

  async run(pass: Pass): Promise<void> {
    const record = await ensureRecord(pass);
    if (record === undefined) throw new Waiting(`ConfigMap ${pass.release.record} was deleted`);
    try {
      await this.#maintainCluster(pass, record);
    } finally {
      // A problem with a user or Secret must not keep the quota from following the claim.
      await syncQuota(pass, record);
    }
    if (!this.#isClaimProtected) await protectClaim(pass);
    this.#isClaimProtected = true;
  }

  async #maintainCluster(pass: Pass, record: Stored): Promise<void> {
    const { ca, cert, key } = await this.#credentials(pass);
    await using client = createClient({ endpoints: pass.clientUrl, tls: { ca, cert, key } });
    const { header, leader } = await client.maintenance.status({ signal: pass.signal }).catch((error: unknown) => {
      throw new Waiting(`the member is not serving: ${errorMessage(error)}`);
    });
    if (leader !== header.memberId) return;
    // This read needs a quorum.
    const trust = await client.raw.trust.trustStatus({});
    await assertRecorded(pass, record, header.clusterId.toString(16));
    await this.#sync({ ...pass, client, trust });
  }

  /** A step that fails does not prevent the others. */
  async #sync(pass: LeaderPass): Promise<void> {
    const { client, release, logger } = pass;
    const steps = [
      () => this.#secrets.syncCredentials(pass, "root", release.rootSecret),
      ...Object.entries(release.users).map(([name, user]) => async () => {
        // Adding a user revokes the certificates of an earlier user of that name.
        const isNew = await syncUser(client, name, user, logger);
        const trust = isNew ? await client.raw.trust.trustStatus({}) : pass.trust;
        await this.#secrets.syncCredentials({ ...pass, trust }, name, user.secretName);
      }),
      () => removeUndeclaredUsers(client, pass),
      () => this.#secrets.syncToken(pass),
    ];
    const problems: string[] = [];
    for (const step of steps) {
      pass.signal.throwIfAborted();
      await step().catch((error: unknown) => problems.push(errorMessage(error)));
    }
    if (problems.length > 0) throw new Error(problems.join("; "));
  }

  /** Signs a root certificate with the member's CA key, so that the agent depends on no Secret. */
  async #credentials({ dataDir }: Pass): Promise<Credentials> {
    const ageMs = Math.abs(Date.now() - (this.#own?.issuedMs ?? 0));
    const accountId = readAccountId(dataDir, "root");
    if (
      this.#own?.ca !== readCaFile(caFilePath(dataDir)).current.client ||
      this.#own.accountId !== accountId ||
      ageMs > (ownCertificateSeconds * 1000) / 2
    ) {
      const request = { user: "root", ttlSeconds: BigInt(ownCertificateSeconds), description: "" };
      this.#own = { ...(await issueOffline(dataDir, request)), issuedMs: Date.now(), accountId };
    }
    return this.#own;
  }
}

/** A claim inherits the StatefulSet's instance label. Argo CD may take it for its own, and prune it once the StatefulSet is gone. */
async function protectClaim(pass: Pass): Promise<void> {
  const [{ api }, name, key] = [pass, claimName(pass), "argocd.argoproj.io/sync-options"];
  const claim = await api.get("PersistentVolumeClaim", name);
  if (claim !== undefined && claim.annotations?.[key] === undefined)
    await api.annotate("PersistentVolumeClaim", name, { [key]: "Prune=false,Delete=false" });
}
