/**
 * `litecd init`: creates the data directory of a new cluster's first member. The member is prepared in a staging directory, without
 * serving anyone, and is moved into place last. An interrupted `init` therefore leaves no data, and can be run again.
 */
import { randomBytes } from "node:crypto";
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Auth } from "../../../proto/gen/internal/command.js";
import { errorMessage } from "../../base/error-values.js";
import { formatBundle } from "../../certificates/bundle.js";
import { type CaFile, currentCa, readCaFile } from "../../certificates/ca-file.js";
import { clientValidityMs, createClientPair, createKey, publicKeyOf, validFor } from "../../certificates/issue.js";
import { systemClock } from "../../runtime/clock.js";
import { silentLogger } from "../../runtime/logger.js";
import { createMetrics } from "../../serving/metrics/definitions.js";
import { readAdoptedCa } from "../../serving/tls/adopted-ca.js";
import { defaultDialer } from "../../serving/tls/setup.js";
import { PasswordThreads } from "../api/auth/passwords.js";
import type { ServerConfig } from "../config/config.js";
import { ConfigError } from "../config/settings.js";
import { type BootstrapPlan, BootstrapRefused, hasData } from "../member/bootstrap.js";
import { assertUsable } from "../member/directory-checks.js";
import { memberDirectory, openMember } from "../member/member.js";
import { checkRevival } from "../offline/backup/revival-check.js";
import { mayLackWrites } from "../offline/killed-member.js";
import { restoreSnapshot } from "../offline/snapshot-restore.js";
import { openLogDatabase } from "../raft-log/log-store.js";
import type { Identity } from "../raft-log/types.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import { createDirectory, syncDirectory } from "../sqlite/data-directory-files.js";
import { withNewAccount } from "./accounts.js";
import { createCas } from "./ca-rotation.js";
import type { InitConfig } from "./config.js";
import { deleteMemberDirectory, explainUnmanaged, memberIdOf, writeMemberFiles, writeSecretFile } from "./files.js";
import { createToken, formatToken } from "./join-token.js";
import { ProbeListeners } from "./probe-listeners.js";
import type { ManagedOptions } from "./start.js";
import { certificateRecord, publicPart, type TrustDocument, tokenRecord, withAuthorities } from "./trust-document.js";
import { TrustStore } from "./trust-store.js";

/** The exit code keeps systemd from restarting the command. */
class AlreadyInitialized extends BootstrapRefused {
  readonly exitCode = 2;

  constructor(dataDir: string) {
    super(
      explainUnmanaged(dataDir) ??
        `${dataDir} already has a member's data: litecd init runs only once, and litecd join starts a member again`,
    );
  }
}

export const tokenFile = "join-token";
export const adminFile = "admin.json";

/** Rejects with BootstrapRefused, TlsRefused, a storage or snapshot error, or the signal's reason. */
export async function initCluster(options: ManagedOptions, init: InitConfig): Promise<void> {
  const { config, logger, signal } = options;
  const { dataDir } = config;
  const dir = memberDirectory(config);
  assertUsable(config);
  if (hasData(dir)) throw new AlreadyInitialized(dataDir);
  // A port that is in use must fail the command before it creates a cluster that has this port in its URLs.
  await using listeners = new ProbeListeners("");
  if (init.serves) await listeners.open(config);
  const ca = await openCas(init);
  const staging = join(dataDir, "init.tmp");
  const staged = { ...config, dataDir: join(staging, "data") };
  createDirectory(staging);
  // An empty database serves as a lock against a second `init`.
  const lock = openLogDatabase({ dir: staging });
  try {
    if (hasData(dir)) throw new AlreadyInitialized(dataDir);
    deleteMemberDirectory(memberDirectory(staged));
    const key = createKey();
    const identity = { clusterId: randomBytes(8).readBigUInt64BE(), memberId: memberIdOf(publicKeyOf(key)) };
    const { document, token, bundle } = await createCredentials(config, ca, init);
    await prepareMember({ ...options, config: staged }, { init, identity, document });
    signal.throwIfAborted();
    await writeMemberFiles(dataDir, { member: { key }, ca });
    await writeSecretFile(join(dataDir, tokenFile), token);
    await writeSecretFile(join(dataDir, adminFile), bundle);
    rmSync(dir, { recursive: true, force: true }); // may hold the empty log of an interrupted start
    renameSync(memberDirectory(staged), dir);
    syncDirectory(dataDir);
    logger.info("created a new cluster", { "cluster-id": identity.clusterId, "local-member-id": identity.memberId });
  } finally {
    deleteMemberDirectory(memberDirectory(staged));
    lock.abandon();
    rmSync(staging, { recursive: true, force: true });
  }
}

async function openCas({ caKeys, adoption }: InitConfig): Promise<CaFile> {
  if (caKeys === undefined) {
    const { peer, client } = await createCas(systemClock.wallMs());
    const own = { generation: 1, current: { peer: peer.cert, client: client.cert }, keys: [peer.key, client.key] };
    if (adoption === undefined) return own;
    const { key, cert, issuers } = readAdoptedCa(adoption.files, systemClock.wallMs());
    return { ...own, adopted: { cert, issuers, users: adoption.users }, keys: [...own.keys, key] };
  }
  try {
    return readCaFile(caKeys);
  } catch (error) {
    throw new BootstrapRefused(`--ca-keys: ${errorMessage(error)}`);
  }
}

/** Creates the first join token and root's certificate. Returns the contents of their files, and a document that lists both. */
async function createCredentials({ advertiseClientUrls: endpoints }: ServerConfig, ca: CaFile, { caKeys }: InitConfig) {
  const nowMs = systemClock.wallMs();
  const issuer = currentCa(ca, "client");
  const admin = await createClientPair(issuer, "root", validFor(clientValidityMs, nowMs));
  const token = createToken(ca.current.peer);
  const description = "created by litecd init";
  const createdSeconds = Math.floor(nowMs / 1000);
  const document: TrustDocument = {
    authorities: publicPart(ca),
    rotatedSeconds: ca.previous === undefined ? undefined : createdSeconds,
    tokens: [tokenRecord(token, { description, createdSeconds, expiresSeconds: 0 })],
    certificates: [certificateRecord(admin.cert, { user: "root", description, issuer: issuer.cert })],
    listsAllDeleted: caKeys === undefined,
  };
  return { document, token: `${formatToken(token)}\n`, bundle: formatBundle({ endpoints, ca: issuer.cert, ...admin }) };
}

interface NewCluster {
  readonly init: InitConfig;
  readonly identity: Identity;
  readonly document: TrustDocument;
}

/** Runs the member just long enough to store the trust document and enable authentication. */
async function prepareMember({ config, signal, onFatal }: ManagedOptions, cluster: NewCluster): Promise<void> {
  const member = await openMember({
    config: { ...config, listenPeerUrls: [], initialCluster: [] },
    known: { plan: await planMember(config, cluster, signal), firstPeers: [], seedUrls: [] },
    security: { clients: undefined, peers: { admission: undefined, dialer: defaultDialer(silentLogger) } },
    logger: silentLogger,
    metrics: createMetrics(),
    durable: "threads",
    signal,
    onFatal,
  });
  // Nothing else keeps the process alive, because the member has no ports.
  const keepAlive = setInterval(() => undefined, 60_000);
  try {
    member.start();
    await member.replica.linearizableRead({ signal });
    const { snapshot, caKeys, revivesCredentials } = cluster.init;
    if (snapshot !== undefined && caKeys !== undefined && !revivesCredentials)
      await checkRevival(new TrustStore(member.replica).local(), cluster.document.authorities);
    await storeTrust(member.replica, cluster.document, { signal });
    await enableAuthentication(member.replica, cluster.init.adoption?.roots ?? [], { signal });
  } catch (error) {
    throw signal.aborted ? signal.reason : error;
  } finally {
    await member.close();
    clearInterval(keepAlive);
  }
}

/** Restores the snapshot, or returns the plan for an empty member. */
async function planMember(
  config: ServerConfig,
  { init: { snapshot, acceptsLoss }, identity }: NewCluster,
  signal: AbortSignal,
): Promise<BootstrapPlan | undefined> {
  const { dataDir, walDir, name, initialAdvertisePeerUrls: peerUrls } = config;
  if (snapshot === undefined) {
    const self = { id: identity.memberId, name: "", peerUrls, clientUrls: [], learner: false };
    const createdSeconds = Math.floor(systemClock.wallMs() / 1000);
    const membership = { voters: [self.id], learners: [] };
    return {
      firstPeers: [],
      bootstrap: { kind: "initial", identity, membership, initialMembers: [self], createdSeconds },
    };
  }
  if (snapshot.skipsHashCheck && !acceptsLoss && mayLackWrites(snapshot.path)) {
    const problem = `${snapshot.path} may lack the last writes, which are then only in its member's Raft log`;
    throw new ConfigError(`${problem}: start that member and save a snapshot, or pass --accept-loss`, 2);
  }
  await restoreSnapshot({
    snapshot: snapshot.path,
    hashCheck: snapshot.skipsHashCheck ? "skip" : "check",
    bumpRevision: snapshot.bumpRevision,
    initialCluster: [{ name, peerUrls }],
    clusterToken: "",
    identity,
    dataDir,
    walDir,
    name,
    signal,
  });
  return undefined;
}

/**
 * The certificates, revocations and account ids in a snapshot carry over if their CAs do. Its join tokens do not, because each gives root
 * access, and may have been revoked since.
 */
async function storeTrust(replica: Replica, created: TrustDocument, wait: WaitOptions): Promise<void> {
  let restored = created.listsAllDeleted === true ? undefined : new TrustStore(replica).local();
  if (restored !== undefined && replica.state.auth().user("root") === undefined)
    restored = withNewAccount(restored, "root");
  const earlier = restored === undefined ? [] : withAuthorities(restored, created.authorities).certificates;
  const document = { ...created, accounts: restored?.accounts, certificates: [...earlier, ...created.certificates] };
  const value = { expectedVersion: BigInt(replica.state.trustVersion()), document: JSON.stringify(document) };
  await replica.proposeAsLeader({ $case: "trustSet", value }, wait);
}

/** Gives a new root user a password that nobody knows. A user without a password could not be given one later. `roots` get the root role too. */
async function enableAuthentication(replica: Replica, roots: readonly string[], wait: WaitOptions): Promise<void> {
  const run = (op: Auth["op"]): Promise<unknown> => replica.proposeAsLeader({ $case: "auth", value: { op } }, wait);
  const auth = replica.state.auth();
  const [hasUser, hasRole] = [auth.user("root") !== undefined, auth.role("root") !== undefined];
  if (!hasUser)
    await run({
      $case: "userAdd",
      value: { name: "root", passwordHash: await unknownPassword(wait), noPassword: false },
    });
  if (!hasRole) await run({ $case: "roleAdd", value: { name: "root" } });
  for (const user of new Set(["root", ...roots])) {
    if (replica.state.auth().user(user) === undefined)
      await run({ $case: "userAdd", value: { name: user, passwordHash: "", noPassword: true } });
    await run({ $case: "userGrantRole", value: { user, role: "root" } });
  }
  await run({ $case: "enable", value: {} });
}

async function unknownPassword(wait: WaitOptions): Promise<string> {
  // A random password of 256 bits needs no costly hash.
  const passwords = new PasswordThreads({ cost: 4 });
  try {
    return await passwords.hash(randomBytes(32).toString("hex"), {
      signal: wait.signal,
      remote: "",
      metadata: new Map(),
    });
  } finally {
    await passwords.close();
  }
}
