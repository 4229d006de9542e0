/** The checks before a new cluster is forced. Forcing is refused while the other members have a quorum. */
import type { ClusterViewAnswer, MemberRecord, Question } from "../../../proto/gen/internal/peer.js";
import { unlessAborted } from "../../base/async/abort.js";
import { majority } from "../raft/membership.js";
import type { Identity, InitialState } from "../raft-log/types.js";
import { peerAddressesIn } from "../state/file/offline-raft-log-rewrite.js";
import type { StateReader } from "../state/types.js";
import type { BootstrapOptions } from "./bootstrap.js";

/** Timeout for a request to another member. If a lost member never responds, each round of requests delays the recovery by this long. */
const requestTimeoutMs = 2000;

/** Thrown when `--force-new-cluster` is refused because the other members still have a quorum. Nothing was changed. */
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
): Promise<number> {
  const { identity, entries } = initial;
  const known = [...state.members(), ...peerAddressesIn(entries)];
  await assertNoQuorum(options, identity, [...peerUrlsExcept(identity, known), ...seedUrls]);
  return 0;
}

/** Views of the cluster, keyed by the peer URL that returned them. */
type Views = ReadonlyMap<string, ClusterViewAnswer>;

async function assertNoQuorum(options: BootstrapOptions, identity: Identity, urls: readonly string[]): Promise<void> {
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
  if (views.size === 0) return;
  options.logger.warn(
    "--force-new-cluster is removing members that are still running; writes that this member has not received will be lost",
    {
      "peer-urls": [...views.keys()],
    },
  );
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
