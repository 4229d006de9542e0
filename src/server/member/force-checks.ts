/**
 * The checks before a new cluster is forced. Forcing is refused while the other members have a quorum. Unless the operator accepts the loss,
 * it is also refused if a better copy of the data exists, or may exist.
 */
import type { ClusterViewAnswer, MemberRecord, Question } from "../../../proto/gen/internal/peer.js";
import { unlessAborted } from "../../base/async/abort.js";
import { compareLogEnds, describeLogEnd, type LogEnd } from "../../base/revisions/log-end.js";
import { majority } from "../raft/membership.js";
import type { Identity, InitialState } from "../raft-log/types.js";
import { peerAddressesIn } from "../state/file/offline-raft-log-rewrite.js";
import type { StateReader } from "../state/types.js";
import type { BootstrapOptions } from "./bootstrap.js";
import { findBackupEnd } from "./position.js";

/** Timeout for a request to another member. If a lost member never responds, each round of requests delays the recovery by this long. */
const requestTimeoutMs = 2000;

/** Thrown when `--force-new-cluster` is refused. Nothing was changed. */
export class ForceRefused extends Error {
  override readonly name = "ForceRefused";
  readonly reason = "forceRefused";
  /**
   * The systemd unit does not restart litecd after this exit code. If litecd kept restarting with the flag, it would force a new cluster as
   * soon as the other members briefly lost their quorum.
   */
  readonly exitCode = 2;
}

/** The data of the member on which a new cluster is forced. */
interface OwnData {
  readonly initial: InitialState;
  readonly state: StateReader;
}

/**
 * Rejects with ForceRefused, or with the signal's reason. Otherwise returns the highest revision that another copy of the data is known to
 * have reached, or 0.
 */
export async function checkBeforeForcing(
  options: BootstrapOptions,
  { initial, state }: OwnData,
  seedUrls: readonly string[],
  action = "--force-new-cluster",
): Promise<number> {
  const { config, logger, signal } = options;
  const { identity, entries, firstIndex, previousTerm } = initial;
  const known = [...state.members(), ...peerAddressesIn(entries)];
  const views = await assertNoQuorum(options, identity, [...peerUrlsExcept(identity, known), ...seedUrls]);
  const others = new Map([...views].map(([url, view]) => [`the member at ${url}`, logEndIn(view)]));
  const backup = await unlessAborted(findBackupEnd(config, state), signal);
  signal.throwIfAborted();
  if (backup !== undefined) others.set("the backup", backup);
  const own = entries.at(-1) ?? { term: previousTerm, index: firstIndex - 1 };
  const losses = [...others].flatMap(([name, end]) => {
    if (typeof end === "string") return `${name} cannot be compared (${end})`;
    // All entries of a backup are committed, so a shorter log lacks some, whatever its term.
    const isLater = compareLogEnds(end, own) > 0 || (end === backup && end.index > own.index);
    return isLater ? `${name} has later writes (${describeLogEnd(end)})` : [];
  });
  if (losses.length > 0 && !config.acceptsLoss)
    throw new ForceRefused(
      `refusing ${action}: this member's log ends at term ${own.term}, index ${own.index}, but ${losses.join(", and ")}. ` +
        `Recover from the best copy, which 'litectl doctor' or 'litectl utl status' names. To give up any later writes, ` +
        `start with --force-new-cluster --accept-loss, or write "accept-loss" into the file force-new-cluster`,
    );
  if (losses.length > 0) logger.warn("forcing a new cluster although writes may be lost", { accepted: losses });
  if (views.size > 0)
    logger.warn("--force-new-cluster is removing members that are still running", { "peer-urls": [...views.keys()] });
  return Math.max(0, ...[...others.values()].map((end) => (typeof end === "string" ? 0 : end.revisionMax)));
}

function logEndIn({ logEnd }: ClusterViewAnswer): LogEnd | string {
  if (logEnd === undefined) return "its release does not report the end of its log";
  const { term, index, revision, revisionMax } = logEnd;
  return { term: Number(term), index: Number(index), revision: Number(revision), revisionMax: Number(revisionMax) };
}

/** Views of the cluster, keyed by the peer URL that returned them. */
type Views = ReadonlyMap<string, ClusterViewAnswer>;

async function assertNoQuorum(options: BootstrapOptions, identity: Identity, urls: readonly string[]): Promise<Views> {
  const first = await fetchViews(options, identity, urls);
  // Also query any new peer URLs in the responses. Members may have been added, or may have changed their URLs, while this member was down.
  const listed = [...first.values()].flatMap(({ members, connected }) =>
    peerUrlsExcept(identity, [...members, ...connected.map(({ id, url }) => ({ id, peerUrls: [url] }))]),
  );
  const unqueried = listed.filter((url) => !urls.includes(url));
  const views: Views = new Map([...first, ...(await fetchViews(options, identity, unqueried))]);
  for (const { members } of views.values()) {
    const voters = members.filter(({ learner }) => !learner);
    const running = voters.filter((voter) => voter.id !== identity.memberId && hasResponded(voter, views));
    if (running.length < majority(voters.length)) continue;
    const names = running.map(({ id, name, peerUrls }) => `${name || id.toString(16)} (${peerUrls.join(",")})`);
    throw new ForceRefused(
      `refusing --force-new-cluster: the other members still have a quorum, and their writes would be lost. ` +
        `Running: ${names.join(", ")}. Remove the flag if it is set, or stop those members first if you want to discard their data`,
    );
  }
  return views;
}

/** A member that has moved is recognized by its id. An earlier release does not report its id. */
function hasResponded({ id, peerUrls }: MemberRecord, views: Views): boolean {
  return [...views].some(([url, { process }]) => (process === undefined ? peerUrls.includes(url) : process.id === id));
}

/**
 * Asks each peer URL for its view of the cluster. Skips URLs that belong to another cluster. Also skips URLs that do not respond, which is
 * normal for lost members.
 */
async function fetchViews(options: BootstrapOptions, { clusterId }: Identity, urls: readonly string[]): Promise<Views> {
  const { requestPeer, logger, signal } = options;
  const request: Question = { kind: { $case: "clusterView", value: {} } };
  const views = new Map<string, ClusterViewAnswer>();
  const queries = [...new Set(urls)].map(async (url) => {
    try {
      const { kind } = await requestPeer(url, request, { timeoutMs: requestTimeoutMs });
      if (kind?.$case === "clusterView" && kind.value.clusterId === clusterId) views.set(url, kind.value);
    } catch (error) {
      logger.info("a member of the old cluster did not respond", { "peer-url": url, error });
    }
  });
  await unlessAborted(Promise.all(queries), signal);
  signal.throwIfAborted();
  return views;
}

function peerUrlsExcept(
  { memberId }: Identity,
  members: readonly { readonly id: bigint; readonly peerUrls: readonly string[] }[],
): readonly string[] {
  return members.filter(({ id }) => id !== memberId).flatMap(({ peerUrls }) => peerUrls);
}
