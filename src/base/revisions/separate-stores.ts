/**
 * Detects that two endpoints with the same cluster id are separate stores, each with its own data. Cluster and member ids depend only on
 * the peer URLs and the cluster token, so separately bootstrapped members can have the same ids. Only behaviour that is impossible for a
 * single store, such as a decreasing revision, counts as proof.
 */
import { sleep } from "../async/abort.js";

/** The state of one member, as an endpoint reported it. */
interface StoreSample {
  readonly memberId: bigint;
  /** True if a linearizable call just before the sample confirmed that the member was up to date. */
  readonly isCurrent: boolean;
  readonly revision: bigint;
  readonly raftIndex: bigint;
  /** The member list as a string, for comparison. Undefined if the call failed, or if a proxy or another member responded. */
  readonly members: string | undefined;
}

interface Header {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly revision: bigint;
}

/** The parts of etcd's responses that are used here. */
interface Status {
  readonly header?: Header | undefined;
  readonly version: string;
  readonly leader?: bigint;
  readonly raftIndex: bigint;
}

interface MemberList {
  readonly header?: Header | undefined;
  readonly members: readonly { readonly ID: bigint; readonly name: string; readonly clientURLs: readonly string[] }[];
}

/** No lease has ID 0, so a LeaseRevoke with this request adds an entry to the Raft log, but changes no data. */
export const emptyEntry = { ID: 0n } as const;

/** The RPCs of one endpoint. They resolve with undefined on failure, since a failure proves nothing. */
export interface StoreCalls {
  status(): Promise<Status | undefined>;
  memberList(linearizable: boolean): Promise<MemberList | undefined>;
  /** Appends a Raft log entry without changing any key. */
  readonly advanceLog?: (() => Promise<unknown>) | undefined;
}

/**
 * Number of consecutive sampling rounds that must each show a contradiction, such as a decreasing revision. One round is not enough,
 * because a restart or a restore between two samples can also cause a contradiction.
 */
const rounds = 2;

/**
 * Returns evidence that the two endpoints are separate stores, or undefined if there is none. Samples the endpoints alternately: if they
 * are one store, the revision never decreases from one sample to the next. To compare endpoints with different member ids, set
 * `linearizable`, which needs a quorum.
 */
export async function proveSeparate(
  pair: readonly [StoreCalls, StoreCalls],
  linearizable: boolean,
  advances = !linearizable,
): Promise<string | undefined> {
  const proof = await sampleRounds(pair, linearizable);
  const { advanceLog } = pair[0];
  if (proof !== undefined || !advances || advanceLog === undefined) return proof;
  // Separate stores can happen to be at the same revision and Raft index. Append a log entry through one endpoint, so that the indexes of
  // separate stores differ.
  await advanceLog();
  return sampleRounds(pair, linearizable);
}

/** Whether an address leads to the store that the user chose. It is "unknown" if either lacks a quorum, or refuses the calls. */
export type StoreMatch = "same" | "other" | "unknown";

/** Why an advertised URL is not used. */
export const mismatchTexts = {
  other: "another store with the same IDs responds at this address",
  member: "a different member responds at this address",
  unknown: "nothing confirms that this address leads to the same cluster",
} as const;

/** How often a member may be asked whether it has caught up with a log entry, and the pause between two requests. */
const catchUp = { triesMax: 10, pauseMs: 30 } as const;

/**
 * Compares an address from a member list with the chosen endpoint, which needs `advanceLog`. Behind a tunnel, the address may lead to another
 * store with the same IDs. A store is the same if its log follows the entries that are appended through the chosen endpoint.
 */
export async function matchStore(chosen: StoreCalls, advertised: StoreCalls): Promise<StoreMatch> {
  const [ours, theirs] = await Promise.all([chosen.status(), advertised.status()]);
  if (ours?.header === undefined || theirs?.header === undefined) return "unknown";
  if (ours.header.clusterId !== theirs.header.clusterId) return "other";
  if (ours.leader === 0n || theirs.leader === 0n) return "unknown";
  let index: bigint | undefined = theirs.raftIndex;
  for (let round = 0; round < rounds && index !== undefined; round++)
    index = await followEntry(chosen, advertised, index);
  if (index !== undefined) return "same";
  // The chosen store has committed nothing, so it has lost its quorum, and further calls would only time out.
  if (((await chosen.status())?.raftIndex ?? 0n) <= ours.raftIndex) return "unknown";
  const proof = await proveSeparate([chosen, advertised], ours.header.memberId !== theirs.header.memberId, true);
  return proof === undefined ? "unknown" : "other";
}

/** Returns the other endpoint's Raft index, once that lies between two readings of the chosen endpoint, both beyond `before`. */
async function followEntry(chosen: StoreCalls, other: StoreCalls, before: bigint): Promise<bigint | undefined> {
  await chosen.advanceLog?.();
  for (let [tries, low] = [0, before]; tries < catchUp.triesMax; tries++) {
    if (tries > 0) await sleep(catchUp.pauseMs, undefined);
    if (low <= before) low = (await chosen.status())?.raftIndex ?? -1n;
    if (low < 0n) return undefined;
    if (low <= before) continue;
    const between = await other.status();
    // The chosen member may lag behind the other, unless it has just served a linearizable call.
    const high = between && (await takeSample(chosen, true));
    if (between === undefined || high === undefined) return undefined;
    if (low <= between.raftIndex && between.raftIndex <= high.raftIndex) return between.raftIndex;
  }
  return undefined;
}

/** The error message for two endpoints that are proven to be separate stores. */
export function separateStoresMessage([one, other]: readonly [string, string], reason: string): string {
  return (
    `${one} and ${other} are separate stores with the same cluster id: ${reason}. ` +
    "Use the endpoints of one store only. For details, run 'litectl doctor' with the endpoints of both stores"
  );
}

async function sampleRounds(
  [one, other]: readonly [StoreCalls, StoreCalls],
  linearizable: boolean,
): Promise<string | undefined> {
  let before = await takeSample(one, linearizable);
  let proof: string | undefined;
  for (let round = 0; round < rounds; round++) {
    const between = before && (await takeSample(other, linearizable));
    const after = between && (await takeSample(one, linearizable));
    proof = before && between && after && contradiction(before, between, after);
    if (proof === undefined) return undefined;
    before = after;
  }
  return proof;
}

async function takeSample(calls: StoreCalls, linearizable: boolean): Promise<StoreSample | undefined> {
  const list = await calls.memberList(linearizable);
  const status = await calls.status();
  if (status?.header === undefined) return undefined;
  const { memberId, revision } = status.header;
  // The list may not be this member's. A load balancer may send the two calls to different members, and a gRPC proxy may list proxies
  // instead of members.
  const isOwnList = list?.header?.memberId === memberId && list.members.some(({ ID }) => ID === memberId);
  const members = isOwnList
    ? list.members.map(({ ID, name, clientURLs }) => `${ID} ${name} ${clientURLs.join()}`)
    : undefined;
  // Before 3.5, etcd ignores `linearizable` in MemberList.
  const isCurrent = linearizable && isOwnList && !/^3\.[0-4]\./.test(status.version);
  return { memberId, isCurrent, revision, raftIndex: status.raftIndex, members: members?.toSorted().join("\n") };
}

function contradiction(before: StoreSample, between: StoreSample, after: StoreSample): string | undefined {
  const isOneMember = before.memberId === between.memberId && between.memberId === after.memberId;
  // Different members of one store can differ because of replication lag, unless the samples are linearizable.
  if (!isOneMember && !(before.isCurrent && between.isCurrent && after.isCurrent)) return undefined;
  const areListed = before.members !== undefined && between.members !== undefined;
  if (areListed && before.members === after.members && before.members !== between.members) {
    return "they list different members";
  }
  if (between.revision < before.revision || after.revision < between.revision) {
    return `one endpoint is at revision ${after.revision} and the other is at revision ${between.revision}`;
  }
  if (between.raftIndex < before.raftIndex || after.raftIndex < between.raftIndex) {
    const both = isOneMember ? "both report the same member id" : "both report a quorum";
    return `${both}, but different Raft indexes (${after.raftIndex} and ${between.raftIndex})`;
  }
  return undefined;
}
