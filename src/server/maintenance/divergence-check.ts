/**
 * Compares hashes of the state across members. A mismatch raises the CORRUPT alarm. As in etcd, all writes are then rejected until an
 * operator intervenes. Each member also verifies its own data: see scrubber.ts.
 *
 * Each member keeps a rolling hash of all changes that it has applied. A "mark" is the value of that hash at a particular log index.
 */
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import type { Question } from "../../../proto/gen/internal/peer.js";
import { status } from "../../../proto/status.js";
import { errorMessage } from "../../base/error-values.js";
import type { Logger } from "../../runtime/logger.js";
import type { MemberId } from "../raft/types.js";
import type { Peers } from "../replica/types.js";
import type { CommandBody, HashResult, StateMark, StateReader } from "../state/types.js";

const intervalMs = 5000;
const marksTimeoutMs = 2000;
const marksRequest: Question = { kind: { $case: "stateMarks", value: {} } };

/** Timeout for fetching a peer's hash. It is long because the peer reads its whole store to compute the hash. */
const hashTimeoutMs = 60_000;

/** A peer's hash at a revision, or etcd's error text if the peer could not provide it. */
type PeerHash =
  | { readonly id: MemberId; readonly hash: number; readonly compactRevision: number }
  | { readonly id: MemberId; readonly failure: string };

/**
 * Thrown if this member's data differs from its peers' data. The member must not serve clients, so the process exits with code 1, as etcd
 * does.
 */
class DataInconsistent extends Error {
  override readonly name = "DataInconsistent";
  readonly reason = "dataInconsistent";
}

interface DivergenceOptions {
  readonly memberId: MemberId;
  readonly state: Pick<StateReader, "stateMarks" | "alarms" | "members" | "compactRevision">;
  readonly peers: Pick<Peers, "ask">;
  readonly logger: Logger;
  /** Interval between comparisons of the stored data. 0 disables them. */
  readonly hashIntervalMs: number;
  /** Interval between checks for a new compaction. Members are compared at each new compaction revision. 0 disables these checks. */
  readonly compactHashIntervalMs: number;
  /** Hashes this member's stored data at a revision (0 for the current revision). Rejects with a WireError. */
  readonly hashKv: (revision: number) => Promise<HashResult>;
  /** Proposes only while this member is the leader. */
  readonly proposeAsLeader: (body: CommandBody) => Promise<unknown>;
}

/** Members grouped by their hash at one index. */
type Groups = ReadonlyMap<number, readonly MemberId[]>;

/**
 * Checks on the leader that members at the same applied index have the same state, and raises the CORRUPT alarm for members that differ.
 * Always compares the rolling hashes. If configured, also compares hashes of the stored data as etcd does: periodically (`--corrupt-check-
 * time`), after compactions (feature gate CompactHashCheck) and at startup (InitialCorruptCheck). The log messages match etcd's, because
 * operators search for them.
 */
export class DivergenceChecker {
  private readonly options: DivergenceOptions;
  private lastCheckMs = 0;
  private lastIndex = 0;
  private isFetchingMarks = false;
  private lastHashMs = 0;
  private lastCompactHashMs = 0;
  /** The last compaction revision at which all members were compared. */
  private checkedCompaction = 0;
  private isHashing = false;
  private closed = false;

  constructor(options: DivergenceOptions) {
    this.options = options;
  }

  /** Called on every tick on the leader. */
  tick(nowMs: number): void {
    this.tickMarks(nowMs);
    const { hashIntervalMs, compactHashIntervalMs } = this.options;
    if (hashIntervalMs > 0 && !this.isHashing && nowMs - this.lastHashMs >= hashIntervalMs) {
      this.lastHashMs = nowMs;
      this.runHashCheck(() => this.checkNewest());
    }
    if (compactHashIntervalMs > 0 && !this.isHashing && nowMs - this.lastCompactHashMs >= compactHashIntervalMs) {
      this.lastCompactHashMs = nowMs;
      this.runHashCheck(() => this.checkCompaction());
    }
  }

  /**
   * Runs before this member serves clients. Rejects with DataInconsistent if a peer has different data at the same revision. Ignores peers
   * that do not respond.
   */
  async checkInitially(): Promise<void> {
    const { memberId, logger, hashKv } = this.options;
    const local = { "local-member-id": memberId };
    logger.info("starting initial corruption check", { ...local, timeout: `${hashTimeoutMs / 1000}s` });
    const own = await hashKv(0);
    const fields = {
      ...local,
      "local-member-revision": own.hashRevision,
      "local-member-compact-revision": own.compactRevision,
      "local-member-hash": own.hash,
    };
    let mismatches = 0;
    for (const peer of await this.peerHashes(own.hashRevision)) {
      const peerFields = { ...fields, "remote-peer-id": peer.id };
      if ("failure" in peer) {
        logger.warn(initialFailure(peer.failure), { ...peerFields, error: peer.failure });
        continue;
      }
      if (peer.hash === own.hash) continue;
      const mismatchFields = {
        ...peerFields,
        "remote-peer-compact-revision": peer.compactRevision,
        "remote-peer-hash": peer.hash,
      };
      const comparable = peer.compactRevision === own.compactRevision;
      logger.warn(
        `found different ${comparable ? "hash" : "compact revision"} values from remote peer`,
        mismatchFields,
      );
      if (comparable) mismatches += 1;
    }
    if (mismatches > 0) {
      throw new DataInconsistent(`${memberId.toString(16)} found data inconsistency with peers; replace this member`);
    }
    logger.info("initial corruption checking passed; no corruption", local);
  }

  /**
   * Makes the checker ignore responses that are still in flight. Handling them would read the state, which is unavailable after shutdown.
   */
  close(): void {
    this.closed = true;
  }

  /** Compares the rolling hashes every few seconds, if a new mark was recorded. */
  private tickMarks(nowMs: number): void {
    if (this.isFetchingMarks || nowMs - this.lastCheckMs < intervalMs) return;
    this.lastCheckMs = nowMs;
    const newest = this.options.state.stateMarks().at(-1)?.index ?? 0;
    if (newest === this.lastIndex) return;
    this.isFetchingMarks = true;
    void this.checkMarks(newest);
  }

  private async checkMarks(newest: number): Promise<void> {
    const { state, memberId } = this.options;
    const responses = await Promise.all(
      this.otherMembers().map(async (id) => ({ id, marks: await this.fetchMarks(id) })),
    );
    this.isFetchingMarks = false;
    if (this.closed) return;
    // If a member did not respond, leave `lastIndex` unchanged, so that the next interval repeats the check.
    if (responses.every(({ marks }) => marks !== undefined)) this.lastIndex = newest;
    const known = responses.filter((reply): reply is MemberMarks => reply.marks !== undefined);
    const members = [{ id: memberId, marks: state.stateMarks() }, ...known];
    this.compare(members, "detected a state hash mismatch between members");
  }

  private async fetchMarks(id: MemberId): Promise<readonly StateMark[] | undefined> {
    try {
      const { kind } = await this.options.peers.ask(id, marksRequest, { timeoutMs: marksTimeoutMs });
      if (kind?.$case !== "stateMarks") return undefined;
      return kind.value.marks.map(({ index, hash }) => ({ index: Number(index), hash }));
    } catch (error) {
      this.options.logger.debug("failed to fetch state hashes from peer", { "remote-peer-id": id, error });
      return undefined;
    }
  }

  private runHashCheck(check: () => Promise<void>): void {
    this.isHashing = true;
    void check()
      .catch((error: unknown) => this.options.logger.warn("failed to check hash KV", { error }))
      .finally(() => {
        this.isHashing = false;
      });
  }

  /** Compares the members at the current revision. Skips members that are behind or have a different compact revision. */
  private async checkNewest(): Promise<void> {
    const own = await this.options.hashKv(0);
    const checked = await this.checkAt(own, "same compact revision then hashes must match");
    this.options.logger.info("finished peer corruption check", { "number-of-peers-checked": checked });
  }

  /**
   * Compares the members at the latest compaction revision. All members compact at the same revisions, so the remaining data must be
   * identical.
   */
  private async checkCompaction(): Promise<void> {
    const { state, hashKv, logger, memberId } = this.options;
    const revision = state.compactRevision();
    if (revision <= this.checkedCompaction) return;
    logger.info("starting compact hash check", { "local-member-id": memberId, revision });
    const own = await hashKv(revision);
    const checked = await this.checkAt(own, "Detected compaction hash mismatch");
    // If a member did not respond, repeat the check later.
    if (checked === this.otherMembers().length) this.checkedCompaction = revision;
    logger.info("finished compaction hash check", { "number-of-hashes-checked": checked });
  }

  /** Compares `own` with each peer's hash at the same revision. Returns the number of peers that could be compared. */
  private async checkAt(own: HashResult, problem: string): Promise<number> {
    const responses = await this.peerHashes(own.hashRevision);
    const comparable = responses.flatMap((peer) =>
      "failure" in peer || peer.compactRevision !== own.compactRevision ? [] : [peer],
    );
    const marks = [{ id: this.options.memberId, hash: own.hash }, ...comparable].map(({ id, hash }) => {
      return { id, marks: [{ index: own.hashRevision, hash }] };
    });
    this.compare(marks, problem);
    return comparable.length;
  }

  private peerHashes(revision: number): Promise<readonly PeerHash[]> {
    return Promise.all(this.otherMembers().map((id) => this.fetchHash(id, revision)));
  }

  private async fetchHash(id: MemberId, revision: number): Promise<PeerHash> {
    const request: Question = { kind: { $case: "hashKv", value: { revision: BigInt(revision) } } };
    try {
      const { kind } = await this.options.peers.ask(id, request, { timeoutMs: hashTimeoutMs });
      if (kind?.$case === "failure") return { id, failure: kind.value.message };
      if (kind?.$case !== "hashKv") return { id, failure: "unexpected response" };
      return { id, hash: kind.value.hash, compactRevision: Number(kind.value.compactRevision) };
    } catch (error) {
      return { id, failure: errorMessage(error) };
    }
  }

  private otherMembers(): readonly MemberId[] {
    const { state, memberId } = this.options;
    return state.members().flatMap(({ id }) => (id === memberId ? [] : [id]));
  }

  /** Raises the alarm for each member whose hashes differ. `problem` is the message to log. */
  private compare(members: readonly MemberMarks[], problem: string): void {
    if (this.closed) return;
    const active = this.options.state.alarms();
    for (const difference of findDivergent(members)) {
      const raised = active.some(({ memberId, type }) => memberId === difference.id && type === "CORRUPT");
      if (!raised) this.raise(difference, problem);
    }
  }

  private raise({ id: memberId, index, groups }: Difference, problem: string): void {
    const { logger, proposeAsLeader } = this.options;
    const hashes = [...groups].flatMap(([hash, ids]) => ids.map((id) => `${id.toString(16)}: ${hash.toString(16)}`));
    const unknown = " but cannot identify the corrupted members, so intentionally set the memberID as 0";
    logger.error(memberId === unknownMember ? problem + unknown : problem, { "member-id": memberId, index, hashes });
    const value = { action: Action.ACTIVATE, memberID: memberId, alarm: AlarmType.CORRUPT };
    proposeAsLeader({ $case: "alarm", value }).catch((error: unknown) => {
      logger.warn("failed to raise an alarm", { error });
      this.lastIndex = 0;
    });
  }
}

interface MemberMarks {
  readonly id: MemberId;
  readonly marks: readonly StateMark[];
}

/** As in etcd, the alarm is raised with member ID 0 if the corrupted member cannot be identified. */
const unknownMember = 0n;

interface Difference {
  readonly id: MemberId;
  readonly index: number;
  readonly groups: Groups;
}

/**
 * Returns the members whose hash differs from the majority's hash at some index. If hashes differ but no hash has a majority at any of
 * those indexes, returns member ID 0, which means "unknown".
 */
export function findDivergent(members: readonly MemberMarks[]): readonly Difference[] {
  const divergent = new Map<MemberId, Difference>();
  let undecided: Difference | undefined;
  for (const [index, groups] of groupsByIndex(members)) {
    if (groups.size < 2) continue;
    const minority = findMinority(groups);
    if (minority === undefined) undecided = { id: unknownMember, index, groups };
    else for (const id of minority) divergent.set(id, { id, index, groups });
  }
  return divergent.size > 0 || undecided === undefined ? [...divergent.values()] : [undecided];
}

function groupsByIndex(members: readonly MemberMarks[]): ReadonlyMap<number, Groups> {
  const byIndex = new Map<number, Map<number, MemberId[]>>();
  for (const { id, marks } of members) {
    for (const { index, hash } of marks) {
      const groups = byIndex.get(index) ?? new Map<number, MemberId[]>();
      byIndex.set(index, groups);
      groups.set(hash, [...(groups.get(hash) ?? []), id]);
    }
  }
  return byIndex;
}

/** Returns the members outside the majority, or undefined if no hash has a majority. */
function findMinority(groups: Groups): readonly MemberId[] | undefined {
  const memberIds = [...groups.values()].flat();
  const majority = [...groups.values()].find((ids) => ids.length * 2 > memberIds.length);
  return majority === undefined ? undefined : memberIds.filter((id) => !majority.includes(id));
}

/** Returns etcd's log message for a peer whose hash could not be fetched. */
function initialFailure(failure: string): string {
  if (failure === status.FutureRev.message) return "cannot fetch hash from slow remote peer";
  if (failure === status.Compacted.message) return "cannot fetch hash from remote peer; local member is behind";
  return "failed hash kv request";
}
