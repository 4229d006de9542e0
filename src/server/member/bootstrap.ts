/**
 * Bootstraps a new cluster or joins an existing one when the data directory is empty. As in etcd, the member queries its peers first. The
 * responses are evaluated in config/bootstrap-checks.ts.
 */
import { existsSync, readdirSync } from "node:fs";
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { unlessAborted } from "../../base/async/abort.js";
import { isError } from "../../base/error-values.js";
import { memberVersion } from "../../base/versions.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import {
  bootstrapProblem,
  type ClusterView,
  computeClusterId,
  computeMemberId,
  joiningIdentity,
  newClusterProblem,
  otherPeerUrls,
} from "../config/bootstrap-checks.js";
import type { ServerConfig } from "../config/config.js";
import { contradictedFlags } from "../config/contradicted-flags.js";
import { resolveInitialCluster } from "../discovery/initial-members.js";
import { PeerIsEtcd } from "../peer/client-connection.js";
import { isValidOrigin } from "../peer/origin.js";
import type { Bootstrap } from "../raft-log/types.js";
import type { PeerAddress } from "../replica/types.js";
import { peerAddressesIn } from "../state/file/offline-raft-log-rewrite.js";
import type { Member } from "../state/types.js";
import type { Durable } from "../workers/threaded-runners.js";

/** Sends a request to a peer URL whose member id is not known yet. Rejects if there is no response within `timeoutMs`. */
export type PeerUrlRequester = (
  peerUrl: string,
  request: Question,
  options: { readonly timeoutMs: number },
) => Promise<Answer>;

export interface BootstrapOptions {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly requestPeer: PeerUrlRequester;
  /** Aborts startup. Any pending wait then rejects with the signal's reason. */
  readonly signal: AbortSignal;
}

/** The initial data that a new member writes to its data directory. */
export interface BootstrapPlan {
  readonly bootstrap: Bootstrap;
  /** The peers that a joining member connects to until it has received the member list. Empty when bootstrapping a new cluster. */
  readonly firstPeers: readonly PeerAddress[];
  /**
   * The origin of the cluster being joined, if a peer reported one. An origin is an ID for a cluster's data history (peer/origin.ts).
   * `--force-new-cluster` creates a new origin.
   */
  readonly origin?: string | undefined;
}

/** The member can neither bootstrap nor join a cluster, because its flags are invalid or the cluster rejects it. */
export class BootstrapRefused extends Error {
  override readonly name = "BootstrapRefused";
  readonly reason = "bootstrap";
}

/** A peer has reported that this member has run before, so it must not bootstrap. */
export class AlreadyBootstrapped extends BootstrapRefused {}

/** Matches the only files that are created before the member's identity is written: the Raft log, and the record of a refused bootstrap. */
const beforeIdentity = /^(raft\.db(-wal|-shm|-journal)?|emptied)$/;

/**
 * Timeouts for querying peers. When bootstrapping, a member only checks that it has not been in the cluster before, and can continue
 * without a response. A joining member needs a response, so it waits longer.
 */
const bootstrapTimeoutMs = 1000;
const joinTimeoutMs = 5000;
/**
 * How long a joining member keeps waiting after the first peer has accepted it. During this time, another peer can still report that the
 * member was removed or has started before.
 */
const objectionMs = 1000;

/**
 * Whether the directory holds a member's data. If so, the identity comes from disk and the cluster flags have no effect. A start that was
 * interrupted before the identity was written leaves only the log files, which do not count as data.
 */
export function hasData(memberDir: string): boolean {
  return existsSync(memberDir) && readdirSync(memberDir).some((name) => !beforeIdentity.test(name));
}

/** Plans the bootstrap or join of a member without data. Rejects with BootstrapRefused or DiscoveryFailed. */
export async function bootstrapMember(given: BootstrapOptions): Promise<BootstrapPlan> {
  const options = { ...given, config: await resolveInitialCluster(given.config, given) };
  const problem = bootstrapProblem(options.config);
  if (problem !== undefined) throw new BootstrapRefused(problem);
  switch (options.config.initialClusterState) {
    case "new":
      return planNewCluster(options);
    case "existing":
      return planJoin(options);
  }
}

/** Plans a new cluster. All initial members write the same initial data, so the others do not need to be running. */
async function planNewCluster(options: BootstrapOptions): Promise<BootstrapPlan> {
  const { config, clock } = options;
  for await (const view of queryClusterViews(options, { timeoutMs: bootstrapTimeoutMs })) {
    const problem = newClusterProblem(config, view);
    if (problem !== undefined) throw new AlreadyBootstrapped(problem);
  }
  const initialMembers = toInitialMembers(config);
  return {
    firstPeers: [],
    bootstrap: {
      kind: "initial",
      identity: {
        clusterId: computeClusterId(config.initialCluster, config.initialClusterToken),
        memberId: computeMemberId(config.initialAdvertisePeerUrls, config.initialClusterToken),
      },
      membership: { voters: initialMembers.map(({ id }) => id), learners: [] },
      initialMembers,
      createdSeconds: nowSeconds(clock),
    },
  };
}

/**
 * Plans how to join an existing cluster. At least one peer must list this member. The join is refused if any peer reports that this member
 * was removed or has started before.
 */
async function planJoin(options: BootstrapOptions): Promise<BootstrapPlan> {
  const seen: ClusterView[] = [];
  const decide = () => joiningIdentity(options.config, seen, memberVersion);
  const isAccepted = (): boolean => typeof decide() !== "string";
  const etcds: PeerIsEtcd[] = [];
  const limits = { timeoutMs: joinTimeoutMs, enough: isAccepted, onEtcd: (error: PeerIsEtcd) => etcds.push(error) };
  for await (const view of queryClusterViews(options, limits)) seen.push(view);
  if (seen.length === 0 && etcds[0] !== undefined) throw new BootstrapRefused(etcds[0].message);
  const identity = decide();
  if (typeof identity === "string") throw new BootstrapRefused(identity);
  const createdSeconds = nowSeconds(options.clock);
  const bootstrap: Bootstrap = { kind: "join", identity, membership: { voters: [], learners: [] }, createdSeconds };
  const viewsWithMember = seen.filter(({ members }) => members.some(({ id }) => id === identity.memberId));
  const origin = viewsWithMember.map((view) => view.origin).find(isValidOrigin);
  return { bootstrap, firstPeers: otherMembers(seen, identity.memberId), origin };
}

/** Returns the other members, taken from every peer response (`ClusterView`) that lists this member. */
function otherMembers(seen: readonly ClusterView[], memberId: bigint): readonly PeerAddress[] {
  const viewsWithMember = seen.filter(({ members }) => members.some(({ id }) => id === memberId));
  const byId = new Map(viewsWithMember.flatMap(({ members }) => members).map((member) => [member.id, member]));
  byId.delete(memberId);
  return [...byId.values()];
}

/** Returns the peers to connect to. Used by a member that joined earlier but stopped before it received the member list. */
export async function findFirstPeers(options: BootstrapOptions, memberId: bigint): Promise<readonly PeerAddress[]> {
  // A discovery service is used only to bootstrap a new cluster, so it is not queried here.
  if (options.config.discovery.kind === "service") return [];
  const config = await resolveInitialCluster(options.config, options);
  for await (const view of queryClusterViews({ ...options, config }, { timeoutMs: joinTimeoutMs })) {
    const others = otherMembers([view], memberId);
    if (others.length > 0) return others;
  }
  return [];
}

interface QueryLimits {
  readonly timeoutMs: number;
  /** Checked after each response. Once this function returns true, the remaining peers have {@link objectionMs} to respond. */
  readonly enough?: () => boolean;
  /** Called for each peer URL at which an etcd server responds. */
  readonly onEtcd?: (error: PeerIsEtcd) => void;
}

/** The response or error from one peer URL. */
interface Reply {
  readonly url: string;
  readonly response: Answer | undefined;
  readonly error: unknown;
}

/** Yields each peer's view of the cluster as the responses arrive. Peers that do not respond are skipped. */
async function* queryClusterViews(options: BootstrapOptions, limits: QueryLimits): AsyncGenerator<ClusterView> {
  const { timeoutMs, enough, onEtcd } = limits;
  const { logger, clock, signal } = options;
  const pending = queryPeers(options, timeoutMs);
  const late = new AbortController();
  const lateOrStopped = AbortSignal.any([signal, late.signal]);
  let cancel: (() => void) | undefined;
  try {
    while (pending.size > 0) {
      if (enough?.() === true) cancel ??= clock.after(objectionMs, () => late.abort());
      // A failed query resolves with its error, so only the signal can reject here.
      const reply = await unlessAborted(Promise.race(pending.values()), lateOrStopped).catch(() => undefined);
      signal.throwIfAborted();
      if (reply === undefined) return;
      const { url, response, error } = reply;
      pending.delete(url);
      if (response?.kind?.$case === "clusterView") yield response.kind.value;
      else if (error instanceof PeerIsEtcd) {
        logger.warn("a peer in --initial-cluster is an etcd server, not a litecd server", { "peer-url": url, error });
        onEtcd?.(error);
      } else
        logger.info("failed to get the member list from a peer", { "peer-url": url, error: describe(response, error) });
    }
  } finally {
    cancel?.();
  }
}

function queryPeers({ config, requestPeer }: BootstrapOptions, timeoutMs: number): Map<string, Promise<Reply>> {
  const request: Question = { kind: { $case: "clusterView", value: {} } };
  return new Map(
    otherPeerUrls(config).map((url) => [
      url,
      requestPeer(url, request, { timeoutMs }).then(
        (response) => ({ url, response, error: undefined }),
        (error: unknown) => ({ url, response: undefined, error }),
      ),
    ]),
  );
}

function describe(response: Answer | undefined, error: unknown): string {
  if (response?.kind?.$case === "failure") return response.kind.value.message;
  return isError(error) ? error.message : "unexpected response type";
}

function toInitialMembers({ initialCluster, initialClusterToken }: ServerConfig): readonly Member[] {
  return initialCluster.map(({ peerUrls }) => ({
    id: computeMemberId(peerUrls, initialClusterToken),
    name: "",
    peerUrls,
    clientUrls: [],
    learner: false,
  }));
}

function nowSeconds(clock: Clock): number {
  return Math.floor(clock.wallMs() / 1000);
}

/** Logs a warning for each flag that contradicts the stored data. Call this before the Raft core takes ownership of the log's entries. */
export function warnOfContradictedFlags(
  { config, logger }: Pick<BootstrapOptions, "config" | "logger">,
  { initial, state }: Durable,
  isManaged: boolean,
): void {
  const warnings = contradictedFlags(config, {
    ...initial.identity,
    members: state.reader.members(),
    logged: peerAddressesIn(initial.entries),
    initialMembers: initial.initialMembers ?? [],
    removedCount: state.reader.removedMembers().length,
    isManaged,
  });
  for (const { message, fields } of warnings) logger.warn(message, fields);
}
