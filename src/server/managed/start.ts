/** Starts a managed member: a member of a cluster that was created with `litecd init`. A member without data joins first. */
import { renameSync } from "node:fs";
import { pause } from "../../base/async/cancellation.js";
import { certificateLibrary, keyDigest, publicKeyOf } from "../../certificates/issue.js";
import { systemClock } from "../../runtime/clock.js";
import { isSecureUrl } from "../../serving/listen/urls.js";
import { type BootstrapPlan, BootstrapRefused, hasData } from "../member/bootstrap.js";
import { assertUsable } from "../member/directory-checks.js";
import { type Member, MemberRemoved, memberDirectory } from "../member/member.js";
import { isValidOrigin } from "../peer/origin.js";
import { prepareWalDirectory } from "../raft-log/wal-directory.js";
import { type RunningServer, type StartOptions, startServerWith } from "../server.js";
import type { JoinConfig, ManagedConfig } from "./config.js";
import {
  deleteMemberDirectory,
  fromJsonPeer,
  type MemberFiles,
  memberIdOf,
  readMemberFiles,
  replaceAdvice,
  takeForceRequest,
  writeMemberFile,
  writeMemberFiles,
} from "./files.js";
import { MemberCertificates } from "./member-certificates.js";
import { awaitAdmission, readToken } from "./newcomer.js";
import { PortSecurity } from "./port-security.js";
import { runManaged } from "./running-member.js";

export interface ManagedOptions extends StartOptions {
  readonly managed: ManagedConfig;
  readonly signal: AbortSignal;
}

/** Resolves when the member is a voter and serves clients. Rejects like `startServer`. */
export async function startManaged(options: ManagedOptions): Promise<RunningServer> {
  const { config, managed, logger } = options;
  const dir = memberDirectory(config);
  const discarded = `${dir}.discarded`;
  assertUsable(config);
  for (;;) {
    deleteMemberDirectory(discarded);
    const joined = managed.command === "join" && !hasData(dir) ? await join(options, managed) : undefined;
    const files = joined?.files ?? readMemberFiles(config.dataDir);
    if (managed.command === "join" && joined === undefined) warnOfUselessToken(options, managed, files);
    try {
      return await startMember(options, files, joined?.plan);
    } catch (error) {
      // A learner that was removed before it ever served has lapsed. Its data is only a partial copy.
      if (!(error instanceof MemberRemoved) || readMemberFiles(config.dataDir).member.joining === undefined)
        throw error;
      logger.warn("this member was removed before it had finished joining; joining again under a new id");
      // Rename first, so that an interruption cannot leave a member with a part of its files.
      renameSync(dir, discarded);
    }
  }
}

/** Returns undefined if `litecd init` has filled the data directory instead. */
async function join(
  options: ManagedOptions,
  managed: JoinConfig,
): Promise<{ files: MemberFiles; plan: BootstrapPlan } | undefined> {
  const { config, logger, signal } = options;
  // Fail before the cluster is changed.
  certificateLibrary();
  if (config.forceNewCluster)
    throw new BootstrapRefused(`--force-new-cluster needs data, but ${config.dataDir} has none`);
  prepareWalDirectory({ dir: memberDirectory(config), walDir: config.walDir, hasData: false, checksOnly: true });
  const admitted = await awaitAdmission({ config, join: managed, logger: logger.in("join"), signal });
  if (admitted === undefined) return undefined;
  const { key } = admitted;
  const memberId = memberIdOf(publicKeyOf(key));
  const firstPeers = admitted.peers.map(fromJsonPeer);
  const files = { member: { key, joining: firstPeers }, ca: admitted.ca };
  await writeMemberFiles(config.dataDir, files);
  const identity = { clusterId: BigInt(`0x${admitted.clusterId}`), memberId };
  logger
    .in("join")
    .info("joined the cluster as a learner", { "cluster-id": identity.clusterId, "local-member-id": memberId });
  const createdSeconds = Math.floor(systemClock.wallMs() / 1000);
  const bootstrap = { kind: "join", identity, membership: { voters: [], learners: [] }, createdSeconds } as const;
  return {
    files,
    plan: { bootstrap, firstPeers, origin: isValidOrigin(admitted.origin) ? admitted.origin : undefined },
  };
}

/** A member with data needs no token, but would need one after losing its disk. */
function warnOfUselessToken({ logger }: ManagedOptions, { token: source }: JoinConfig, { ca }: MemberFiles): void {
  const token = readToken(source);
  if (typeof token !== "string" && token.caDigest === keyDigest(ca.current.peer)) return;
  const reason =
    typeof token === "string"
      ? token
      : "the join token is for another CA; create a new one with 'litectl token create'";
  logger.warn("this member could not rejoin if it lost its data", { reason });
}

async function startMember(
  options: ManagedOptions,
  { member: file, ca }: MemberFiles,
  plan: BootstrapPlan | undefined,
): Promise<RunningServer> {
  const { config, managed, onFatal } = options;
  const { key, joining } = file;
  const logger = options.logger.in("tls");
  const certificates = await MemberCertificates.open({ config, managed, key, clock: systemClock, logger }, ca);
  const ports = new PortSecurity(certificates, logger, managed.allowsPasswords);
  if (!config.listenClientUrls.every(isSecureUrl))
    logger.warn("--insecure-plaintext is set: anyone who reaches the client port can read and write all keys");
  const forceRequest = takeForceRequest(config.dataDir, options.logger);
  return startServerWith({ ...options, config: { ...config, ...forceRequest } }, "threads", {
    security: ports.security,
    known: {
      plan,
      firstPeers: joining ?? [],
      seedUrls: managed.command === "join" ? managed.peerUrls : [],
      forcesNewCluster: forceRequest !== undefined,
    },
    attach: (member) => {
      if (member.replica.status().memberId !== memberIdOf(publicKeyOf(key)))
        throw new BootstrapRefused(`pki/member.json in ${config.dataDir} belongs to another member; ${replaceAdvice}`);
      return runManaged(member, { config, certificates, ports, logger: options.logger, onFatal });
    },
    beforeServing: async (member, signal) => {
      if (joining === undefined) return;
      await awaitPromotion(member, signal);
      await writeMemberFile(config.dataDir, { key });
    },
  });
}

const promotionPollMs = 20;

async function awaitPromotion({ replica, clock }: Member, signal: AbortSignal): Promise<void> {
  const { memberId } = replica.status();
  while (!replica.state.members().some(({ id, learner }) => id === memberId && !learner)) {
    await pause(clock, promotionPollMs);
    signal.throwIfAborted();
  }
}
