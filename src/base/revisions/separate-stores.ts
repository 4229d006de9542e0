/**
 * Detects that two endpoints with the same cluster id are separate stores, each with its own data. Cluster and member ids depend only on
 * the peer URLs and the cluster token, so separately bootstrapped members can have the same ids. Only behaviour that is impossible for a
 * single store, such as a decreasing revision, counts as proof.
 */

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
  readonly raftIndex: bigint;
}

interface MemberList {
  readonly header?: Header | undefined;
  readonly members: readonly { readonly ID: bigint; readonly name: string; readonly clientURLs: readonly string[] }[];
}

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
): Promise<string | undefined> {
  const proof = await sampleRounds(pair, linearizable);
  const { advanceLog } = pair[0];
  if (proof !== undefined || linearizable || advanceLog === undefined) return proof;
  // Separate stores can happen to be at the same revision and Raft index. Append a log entry through one endpoint, so that the indexes of
  // separate stores differ.
  await advanceLog();
  return sampleRounds(pair, linearizable);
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
  if (isOneMember && (between.raftIndex < before.raftIndex || after.raftIndex < between.raftIndex)) {
    return `both report the same member id, but different Raft indexes (${after.raftIndex} and ${between.raftIndex})`;
  }
  return undefined;
}
