/**
 * Bootstraps a release's cluster at most once. The record, a ConfigMap that neither Helm nor a GitOps tool owns, shows that it has happened.
 *
 * 1. Pod 0 checks that nothing indicates an earlier cluster.
 * 2. It runs `litecd init` in a staging directory that has a random id. Nothing serves that directory.
 * 3. It creates the record with that id. This is the commit point.
 * 4. It renames the staging directory to the data directory, where the waiting member finds it.
 *
 * A pod that was killed after step 3 finds its own id in the record, and continues. Step 4 takes the id out of the staging directory, so
 * the record never matches again.
 */
import { randomUUID } from "node:crypto";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { dirname, join } from "node:path";
import { deleteMemberDirectory, writeSecretFile } from "../server/managed/files.js";
import { ExchangeFailed, limitLifetime, probeMessage, receive, send } from "../server/managed/join-protocol.js";
import { hasData } from "../server/member/bootstrap.js";
import { syncDirectory } from "../server/sqlite/data-directory-files.js";
import type { Data, Stored } from "./api.js";
import { createFirstMember } from "./first-member.js";
import { chooseQuota, hasClaimQuota } from "./quota.js";
import { type Pass, Waiting } from "./release.js";

const idFile = "bootstrap-id";
const guide = "see docs/guides/kubernetes-recovery.md";

export function hasMemberData(dataDir: string): boolean {
  return hasData(join(dataDir, "member"));
}

/** For a pod without data. Resolves when this pod has bootstrapped the cluster, and otherwise rejects, usually with Waiting. */
export async function bootstrap(pass: Pass): Promise<void> {
  const { api, release, host, dataDir, logger } = pass;
  const staging = stagingOf(dataDir);
  const record = await api.get("ConfigMap", release.record);
  // A record has the cluster's id once the cluster has served. The volume may since have been rolled back to before step 4.
  if (record !== undefined && ((readId(staging) ?? "none") !== record.data["id"] || "cluster" in record.data)) {
    discardStaging(dataDir);
    throw new Waiting(
      `this member has no data, and waits to join the cluster that ConfigMap ${release.record} records (${record.data["reason"]}). ` +
        `If it waits for more than a few minutes, a majority of the members is down or lost: ${guide}`,
    );
  }
  if (host !== release.hosts[0]) {
    if ((await findEarlierCluster(pass)) === undefined) await replaceOutdatedPods(pass);
    throw new Waiting(`${release.hosts[0]} has not bootstrapped the cluster yet`);
  }
  await assertNoEarlierCluster(pass, record);
  const id = readId(staging) ?? randomUUID();
  await writeSecretFile(join(staging, idFile), id);
  // Before the commit point, the values may have changed since the last attempt.
  if (record === undefined || !hasMemberData(staging)) {
    deleteMemberDirectory(join(staging, "member"));
    // `litecd init` cleans up its own leftovers, which may include a log in --wal-dir.
    for (const name of readdirSync(staging))
      if (name !== idFile && name !== "init.tmp") rmSync(join(staging, name), { recursive: true });
    await createFirstMember(pass, staging);
    await chooseQuota(pass, staging);
    // A restore can take long.
    await assertNoEarlierCluster(pass, record);
  }
  if (record === undefined) await createRecord(pass, { id, reason: `bootstrapped by ${host}` }, staging);
  // This fails if the data directory is not empty.
  renameSync(staging, dataDir);
  syncDirectory(dirname(dataDir));
  logger.info("bootstrapped the cluster", { record: release.record });
}

/** For a pod with data. Returns the record, and creates it for a cluster that was bootstrapped by hand or has lost it. */
export async function ensureRecord(pass: Pass): Promise<Stored | undefined> {
  const { api, release, host, dataDir } = pass;
  discardStaging(dataDir);
  const record = await api.get("ConfigMap", release.record);
  if (record !== undefined) return record;
  await createRecord(pass, { id: "", reason: `${host} has data` }, dataDir);
  return api.get("ConfigMap", release.record);
}

/** Stores the cluster's id in the record. Rejects if it has another one: a stray cluster must not take over the Secrets. */
export async function assertRecorded({ api, release }: Pass, record: Stored, cluster: string): Promise<void> {
  const { record: name, labels } = release;
  const recorded = record.data["cluster"];
  if (recorded === undefined) await api.write({ kind: "ConfigMap", name, labels, data: { cluster } }, record);
  else if (recorded !== cluster)
    throw new Error(
      `this member belongs to cluster ${cluster}, but ConfigMap ${name} records cluster ${recorded}, so the Secrets are not ` +
        "updated; if this cluster has replaced the recorded one, delete that ConfigMap",
    );
}

function createRecord({ api, release: { record: name, labels } }: Pass, fields: Data, dataDir: string): Promise<void> {
  const data = hasClaimQuota(dataDir) ? { ...fields, quota: "claim" } : fields;
  return api.write({ kind: "ConfigMap", name, labels, data }, undefined);
}

async function assertNoEarlierCluster(pass: Pass, record: Stored | undefined): Promise<void> {
  const { api, release, dataDir } = pass;
  const evidence = await findEarlierCluster(pass);
  if (evidence !== undefined) {
    if (record === undefined) await createRecord(pass, { id: "", reason: evidence }, dataDir);
    throw new Waiting(`not bootstrapping, because ${evidence}; ${guide}`);
  }
  for (const claim of release.idleClaims) {
    if ((await api.get("PersistentVolumeClaim", claim)) !== undefined)
      throw new Waiting(
        `not bootstrapping, because the volume ${claim} may hold a cluster: raise replicas, or delete it`,
      );
  }
  for (const host of release.hosts.slice(1)) {
    if (!(await isNewcomer(host)))
      throw new Waiting(`not bootstrapping until ${host} is running and reports that its volume is empty`);
  }
  if (existsSync(dataDir) && readdirSync(dataDir).length > 0)
    throw new Waiting(`not bootstrapping, because ${dataDir} is not empty`);
}

/** Tools create a ServiceAccount before a StatefulSet. This allows for differences between the clocks of API servers. */
const creationToleranceMs = 2000;

/** Looks for a release that was bootstrapped by hand. Returns the evidence, if any. */
async function findEarlierCluster({ api, release }: Pass): Promise<string | undefined> {
  const { tokenSecret, statefulSet, serviceAccount } = release;
  if ((await api.get("Secret", tokenSecret)) !== undefined) return `Secret ${tokenSecret} is from an earlier cluster`;
  const [members, agent] = [await api.get("StatefulSet", statefulSet), await api.get("ServiceAccount", serviceAccount)];
  if (members === undefined || agent === undefined) throw new Waiting("the release is being installed or uninstalled");
  return members.createdMs < agent.createdMs - creationToleranceMs
    ? `StatefulSet ${statefulSet} was installed without automatic bootstrap`
    : undefined;
}

/**
 * A rolling update replaces the last pod and waits until it is ready, which it cannot become before the bootstrap. A correction of the
 * values, such as of the image's name, would therefore never reach pod 0.
 */
async function replaceOutdatedPods({ api, release, host, logger }: Pass): Promise<void> {
  const wanted = (await api.get("StatefulSet", release.statefulSet))?.revision;
  for (const ordinal of release.hosts.slice(0, Math.max(0, release.hosts.indexOf(host))).keys()) {
    const pod = `${release.statefulSet}-${ordinal}`;
    const revision = (await api.get("Pod", pod))?.revision;
    if (wanted === undefined || revision === undefined || revision === wanted) continue;
    await api.deletePod(pod);
    logger.info("deleted a pod with outdated settings, because no cluster exists yet", { pod });
  }
}

const peerPort = 2380;
const probeTimeoutMs = 5000;

/** Only a member without data responds to the probe of the join protocol. */
async function isNewcomer(host: string): Promise<boolean> {
  const socket = connect(peerPort, host);
  limitLifetime(socket, probeTimeoutMs);
  send(socket, probeMessage);
  try {
    const nonce = await receive(socket);
    return typeof nonce === "string" && nonce !== "";
  } catch (error) {
    if (!(error instanceof ExchangeFailed)) throw error;
    return false;
  } finally {
    socket.destroy();
  }
}

function stagingOf(dataDir: string): string {
  return `${dataDir}.bootstrap`;
}

function readId(staging: string): string | undefined {
  const path = join(staging, idFile);
  return existsSync(path) ? readFileSync(path, "utf8") : undefined;
}

function discardStaging(dataDir: string): void {
  deleteMemberDirectory(join(stagingOf(dataDir), "member"));
  rmSync(stagingOf(dataDir), { recursive: true, force: true });
}
