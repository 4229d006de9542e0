/**
 * Leader election, compatible with the Election type of etcd's Go client. Each candidate has the key `name/<lease id in hex>`, which stores
 * the candidate's value. Candidates that use `etcdctl elect` or the server's Election service take part in the same election.
 */
import { eventRevision } from "../../base/revisions/event-revision.js";
import { throwIfAborted } from "../../base/stack-traces.js";
import {
  type Bytes,
  type CallOptions,
  cmp,
  formatId,
  isHistoryGone,
  type KeyValue,
  type Kv,
  op,
  type ReadOptions,
  type WatchBatch,
} from "../index.js";
import { acquire, Claim, LockLostError, type ReportingLockOptions } from "./claim.js";
import type { Leadership, LockOptions, Name } from "./types.js";
import { isOfQueue, oldestClaim, scanClaims, waitInQueue } from "./wait-queue.js";
import { allUnder, keyIdentity, keyToString, keyUnder, knownLockOptions, textView } from "./wait-scope.js";

/**
 * Waits until this candidate is the leader. The wait continues through outages of any length. It fails if the caller passed the `lease`
 * option and that lease is lost. Observers see `value` as soon as the candidate is elected.
 */
export async function campaign(
  client: Kv<unknown>,
  election: Name,
  value: string,
  options: LockOptions = {},
): Promise<Leadership> {
  knownLockOptions.check(options);
  return await campaignIn(textView(client), election, value, options);
}

/** Like `campaign`, but also accepts a value that is not UTF-8, for `litectl elect`. */
export function campaignIn(
  kv: Kv,
  election: Name,
  value: string | Bytes,
  { report, ...options }: ReportingLockOptions,
): Promise<Leadership> {
  return acquire<LeadershipClaim>(
    kv,
    {
      what: `campaign ${keyToString(election)}`,
      wait: (claim, scope) => waitInQueue(kv, claim, { name: election, ahead: allUnder(election), permits: 1 }, scope),
      value,
      keyed: "lease",
      onOutage: "wait",
      report,
      keyFor: (lease) => keyUnder(election, formatId(lease.id)),
      make: (parts) => new LeadershipClaim(parts),
      resume: (claim) => claim.proclaim(value),
    },
    options,
  );
}

/** Returns the current leader, which is the oldest candidate, or undefined if there is none. */
export function leader(
  client: Kv<unknown>,
  election: Name,
  options: ReadOptions = {},
): Promise<KeyValue<string> | undefined> {
  return oldestClaim(textView(client), election, options);
}

class LeadershipClaim extends Claim implements Leadership {
  /** The key's mod revision after the last change known to this process. */
  private modRevision: bigint | undefined;
  private lastUpdate: Promise<void> = Promise.resolve();

  /**
   * Changes the leader's value. Updates run one at a time. Each update compares the key's mod revision, so that a delayed request cannot
   * restore an old value.
   */
  proclaim(value: string | Bytes, options: CallOptions = {}): Promise<void> {
    const done = this.lastUpdate.then(() => this.proclaimOnce(value, options));
    this.lastUpdate = done.catch(() => undefined);
    return done;
  }

  private async proclaimOnce(value: string | Bytes, options: CallOptions): Promise<void> {
    const { client, key } = this.parts;
    for (;;) {
      throwIfAborted(this.signal);
      const same = cmp.modRevision(key).equal(this.modRevision ?? this.fencingToken);
      const put = op.put(key, value, { lease: this.lease });
      const result = await client.txn({ if: [this.guard(), same], then: [put], else: [op.get(key)] }, options);
      if (result.succeeded) {
        this.modRevision = result.header.revision;
        return;
      }
      const [existing] = result.results[0].kvs;
      if (existing === undefined || existing.createRevision !== this.fencingToken) {
        this.lose("deleted");
        throw new LockLostError(this, "deleted");
      }
      this.modRevision = existing.modRevision;
    }
  }
}

/**
 * Yields the current leader, and then every change: a new leader, a new value, or undefined if there is no leader. No change is skipped or
 * repeated, unless the store was compacted while no server was reachable.
 */
export async function* observeLeader(
  client: Kv<unknown>,
  election: Name,
  options: {
    /** Stops the iteration, which then rejects with code "Aborted". */
    readonly signal?: AbortSignal | undefined;
  } = {},
): AsyncGenerator<KeyValue<string> | undefined> {
  for await (const observation of observeLeaderIn(textView(client), election, options)) yield observation.leader;
}

/** The leader at a revision of the store. */
interface Observation {
  readonly leader: KeyValue<string> | undefined;
  readonly revision: bigint;
}

/** Like `observeLeader`, but decodes values with the view's codec and reports revisions, for `litectl elect`. */
export async function* observeLeaderIn(
  view: Kv,
  election: Name,
  options: Pick<CallOptions, "signal" | "timeoutMs">,
): AsyncGenerator<Observation> {
  let seen: KeyValue<string> | "nothing yet" | undefined = "nothing yet";
  for (;;) {
    const { kvs, revision } = await scanClaims(view, election, allUnder(election), options);
    const candidates = new Map(kvs.map((kv) => [keyIdentity(kv.keyBytes), kv]));
    const now = oldestCandidate(candidates);
    if (seen === "nothing yet" || !isSameLeader(seen, now)) yield { leader: (seen = now), revision };
    const watch = view.watch(allUnder(election), { ...options, from: revision + 1n });
    try {
      for await (const batch of watch) {
        for (const observation of leadersAfterEachRevision(election, candidates, batch)) {
          if (isSameLeader(seen, observation.leader)) continue;
          seen = observation.leader;
          yield observation;
        }
      }
      return;
    } catch (error) {
      if (!isHistoryGone(error)) throw error;
    } finally {
      await watch.close();
    }
  }
}

/**
 * Whether two reads show the same leader and value. Comparing revisions is not enough, because after a restore from a backup the same
 * revision may refer to a different change.
 */
function isSameLeader(one: KeyValue<string> | undefined, other: KeyValue<string> | undefined): boolean {
  return one?.modRevision === other?.modRevision && one?.key === other?.key && one?.value === other?.value;
}

/** Applies a batch to `candidates`, and yields the leader after each revision. */
function* leadersAfterEachRevision(
  election: Name,
  candidates: Map<string, KeyValue<string>>,
  { events }: WatchBatch<string>,
): Generator<Observation> {
  for (const [position, event] of events.entries()) {
    if (event.type === "delete") candidates.delete(keyIdentity(event.keyBytes));
    else if (!isOfQueue(event.kv, election)) candidates.set(keyIdentity(event.kv.keyBytes), event.kv);
    const next = events[position + 1];
    const revision = eventRevision(event);
    if (next === undefined || eventRevision(next) !== revision) yield { leader: oldestCandidate(candidates), revision };
  }
}

function oldestCandidate(candidates: ReadonlyMap<string, KeyValue<string>>): KeyValue<string> | undefined {
  let found: KeyValue<string> | undefined;
  for (const kv of candidates.values()) {
    // Keys from one transaction have the same create revision. As in etcd's recipe, the first key then wins.
    const isTie = kv.createRevision === found?.createRevision && Buffer.compare(kv.keyBytes, found.keyBytes) < 0;
    if (found === undefined || kv.createRevision < found.createRevision || isTie) found = kv;
  }
  return found;
}
