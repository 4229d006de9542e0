/**
 * How a member without data begins: it founds a cluster with others that do the same, or joins one that runs. It asks the
 * other members first, as etcd does; what the answers mean is decided in config/bootstrap-checks.ts.
 */
import { existsSync, readdirSync } from "node:fs";
import type { Answer, Question } from "../../../proto/gen/internal/peer.js";
import { onAbort } from "../../base/abort.js";
import { type NameService } from "../../base/name-service.js";
import { memberVersion } from "../../base/versions.js";
import {
  bootstrapProblem,
  type ClusterView,
  clusterIdOf,
  foundingProblem,
  joiningIdentity,
  memberIdOf,
  otherPeerUrls,
} from "../config/bootstrap-checks.js";
import type { ServerConfig } from "../config/config.js";
import { contradictedFlags } from "../config/contradicted-flags.js";
import { withFounders } from "../discovery/founders.js";
import { PeerIsEtcd } from "../peer/connection.js";
import { isValidOrigin } from "../raft-log/origin.js";
import type { Bootstrap } from "../raft-log/types.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { peerAddressesIn } from "../state/rewrite-log.js";
import type { Member } from "../state/types.js";
import type { Durable } from "../workers/threaded.js";

/** Asks the member at a peer URL, whose id is not known yet. Rejects if there is no answer within `timeoutMs`. */
export type AskStranger = (
  peerUrl: string,
  question: Question,
  options: { readonly timeoutMs: number },
) => Promise<Answer>;

export interface BootstrapOptions {
  readonly config: ServerConfig;
  readonly logger: Logger;
  readonly clock: Clock;
  readonly ask: AskStranger;
  /** Default: the machine's own resolver. */
  readonly names?: NameService;
  /** Aborts the start: all waiting rejects with its reason. */
  readonly signal: AbortSignal;
}

/** What a member without data writes before anything else. */
export interface BootstrapPlan {
  readonly bootstrap: Bootstrap;
  /** The members that a joiner talks to until it has learnt the membership; none for a founder. */
  readonly firstPeers: readonly FirstPeer[];
  /** The origin of the cluster that a joiner enters, if a member reported one. */
  readonly origin?: string | undefined;
}

export interface FirstPeer {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
}

/** The flags let this member neither found a cluster nor join one, or the cluster does not let it. */
export class BootstrapRefused extends Error {
  override readonly name = "BootstrapRefused";
  readonly reason = "bootstrap";
}

/** Files that exist before the identity is written: the log's own. The sentinel and the state come after it. */
const unfinishedLog = /^raft\.db(-wal|-shm|-journal)?$/;

/** A founder only asks whether it has been a member before, and goes on without an answer; a joiner needs one. */
const founderAskMs = 1000;
const joinerAskMs = 5000;
/** Once one member accepts a joiner, the others have this long to object that it was a member before. */
const objectionMs = 1000;

/**
 * A member with data takes its identity from there, and the flags about the cluster have no effect. A start that was cut off
 * before the identity was written leaves only a log: such a member has no data yet.
 */
export function hasData(memberDir: string): boolean {
  return existsSync(memberDir) && readdirSync(memberDir).some((name) => !unfinishedLog.test(name));
}

/** How a member without data begins. Rejects with BootstrapRefused and DiscoveryFailed. */
export async function bootstrapMember(given: BootstrapOptions): Promise<BootstrapPlan> {
  const options = { ...given, config: await withFounders(given.config, given) };
  const problem = bootstrapProblem(options.config);
  if (problem !== undefined) throw new BootstrapRefused(problem);
  switch (options.config.initialClusterState) {
    case "new":
      return found(options);
    case "existing":
      return join(options);
  }
}

/** All founders write the same, so it does not matter which of them are up. */
async function found(options: BootstrapOptions): Promise<BootstrapPlan> {
  const { config, clock } = options;
  for await (const view of views(options, { timeoutMs: founderAskMs })) {
    const problem = foundingProblem(config, view);
    if (problem !== undefined) throw new BootstrapRefused(problem);
  }
  const founders = foundersOf(config);
  return {
    firstPeers: [],
    bootstrap: {
      kind: "found",
      identity: {
        clusterId: clusterIdOf(config.initialCluster, config.initialClusterToken),
        memberId: memberIdOf(config.initialAdvertisePeerUrls, config.initialClusterToken),
      },
      membership: { voters: founders.map(({ id }) => id), learners: [] },
      founders,
      createdSeconds: nowSeconds(clock),
    },
  };
}

/** One member that knows the joiner is enough, unless another one objects. */
async function join(options: BootstrapOptions): Promise<BootstrapPlan> {
  const seen: ClusterView[] = [];
  const decide = () => joiningIdentity(options.config, seen, memberVersion);
  const isLetIn = (): boolean => typeof decide() !== "string";
  const etcds: PeerIsEtcd[] = [];
  const limits = { timeoutMs: joinerAskMs, enough: isLetIn, onEtcd: (error: PeerIsEtcd) => etcds.push(error) };
  for await (const view of views(options, limits)) seen.push(view);
  if (seen.length === 0 && etcds[0] !== undefined) throw new BootstrapRefused(etcds[0].message);
  const identity = decide();
  if (typeof identity === "string") throw new BootstrapRefused(identity);
  const createdSeconds = nowSeconds(options.clock);
  const bootstrap: Bootstrap = { kind: "join", identity, membership: { voters: [], learners: [] }, createdSeconds };
  const knowing = seen.filter(({ members }) => members.some(({ id }) => id === identity.memberId));
  const origin = knowing.map((view) => view.origin).find(isValidOrigin);
  return { bootstrap, firstPeers: othersIn(seen, identity.memberId), origin };
}

/** The other members, according to all views that have this one. */
function othersIn(seen: readonly ClusterView[], memberId: bigint): readonly FirstPeer[] {
  const knowing = seen.filter(({ members }) => members.some(({ id }) => id === memberId));
  const byId = new Map(knowing.flatMap(({ members }) => members).map((member) => [member.id, member]));
  byId.delete(memberId);
  return [...byId.values()];
}

/** First peers of a member that joined earlier, and stopped before it had learnt the membership. */
export async function firstPeersOf(options: BootstrapOptions, memberId: bigint): Promise<readonly FirstPeer[]> {
  // Only founders use a discovery service.
  if (options.config.discovery.kind === "service") return [];
  const config = await withFounders(options.config, options);
  for await (const view of views({ ...options, config }, { timeoutMs: joinerAskMs })) {
    const others = othersIn([view], memberId);
    if (others.length > 0) return others;
  }
  return [];
}

interface AskLimits {
  readonly timeoutMs: number;
  /** Checked after each answer; once true, the missing answers have {@link objectionMs} left. */
  readonly enough?: () => boolean;
  /** Called for each peer URL at which an etcd responds. */
  readonly onEtcd?: (error: PeerIsEtcd) => void;
}

/** What a peer URL answered, or why it did not. */
interface Reply {
  readonly url: string;
  readonly answer: Answer | undefined;
  readonly error: unknown;
}

/** The cluster as each other member sees it, in the order of their answers; a member that does not answer is left out. */
async function* views(options: BootstrapOptions, limits: AskLimits): AsyncGenerator<ClusterView> {
  const { timeoutMs, enough, onEtcd } = limits;
  const { logger, clock, signal } = options;
  const pending = askAll(options, timeoutMs);
  const late = new AbortController();
  const lateOrStopped = AbortSignal.any([signal, late.signal]);
  let cancel: (() => void) | undefined;
  try {
    while (pending.size > 0) {
      if (enough?.() === true) cancel ??= clock.after(objectionMs, () => late.abort());
      const reply = await orUndefined(Promise.race(pending.values()), lateOrStopped);
      signal.throwIfAborted();
      if (reply === undefined) return;
      const { url, answer, error } = reply;
      pending.delete(url);
      if (answer?.kind?.$case === "clusterView") yield answer.kind.value;
      else if (error instanceof PeerIsEtcd) {
        logger.warn("a member of --initial-cluster runs etcd", { "peer-url": url, error });
        onEtcd?.(error);
      } else logger.info("failed to get the cluster's members", { "peer-url": url, error: describe(answer, error) });
    }
  } finally {
    cancel?.();
  }
}

function askAll({ config, ask }: BootstrapOptions, timeoutMs: number): Map<string, Promise<Reply>> {
  const question: Question = { kind: { $case: "clusterView", value: {} } };
  return new Map(
    otherPeerUrls(config).map((url) => [
      url,
      ask(url, question, { timeoutMs }).then(
        (answer) => ({ url, answer, error: undefined }),
        (error: unknown) => ({ url, answer: undefined, error }),
      ),
    ]),
  );
}

/** The result of the work; undefined as soon as the signal aborts. */
export function orUndefined<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const stopListening = onAbort(signal, () => resolve(undefined));
    work.then(resolve, reject).finally(stopListening);
  });
}

function describe(answer: Answer | undefined, error: unknown): string {
  if (answer?.kind?.$case === "failure") return answer.kind.value.message;
  return error instanceof Error ? error.message : "an answer to another question";
}

function foundersOf({ initialCluster, initialClusterToken }: ServerConfig): readonly Member[] {
  return initialCluster.map(({ peerUrls }) => ({
    id: memberIdOf(peerUrls, initialClusterToken),
    name: "",
    peerUrls,
    clientUrls: [],
    learner: false,
  }));
}

function nowSeconds(clock: Clock): number {
  return Math.floor(clock.wallMs() / 1000);
}

/** For a member with data. Call this before the core takes over the log's entries. */
export function warnOfContradictedFlags(config: ServerConfig, logger: Logger, { initial, state }: Durable): void {
  const warnings = contradictedFlags(config, {
    ...initial.identity,
    members: state.reader.members(),
    logged: peerAddressesIn(initial.entries),
    founders: initial.founders ?? [],
    removedCount: state.reader.removedMembers().length,
  });
  for (const { message, fields } of warnings) logger.warn(message, fields);
}
