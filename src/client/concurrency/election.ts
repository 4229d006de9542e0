/**
 * Elections, with the keys of Go's Election: `name/<lease id in hex>`, whose value is what the candidate proclaims.
 * etcdctl's elect and the server's Election service stand in the same line.
 */
// oxlint-disable unicorn/no-thenable -- etcd's word for a branch of a transaction; an array is no thenable
import { throwIfAborted } from "../../base/stacks.js";
import {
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
import { allUnder, identityOf, keyUnder, textOf, textView } from "./bounds.js";
import { acquire, Claim, LockLostError } from "./claim.js";
import { waitInLine } from "./line.js";
import type { Leadership, LockOptions, Name } from "./types.js";

/**
 * Waits to be the leader, through outages of any length unless `lease` is given and lost. Others see `value` as soon as the candidate leads.
 */
export function campaign(
  client: Kv<unknown>,
  election: Name,
  value: string,
  options: LockOptions = {},
): Promise<Leadership> {
  const kv = textView(client);
  return acquire<LeadershipClaim>(
    kv,
    {
      what: `campaign ${textOf(election)}`,
      wait: (claim, bounds) => waitInLine(kv, claim, { ahead: allUnder(election), permits: 1 }, bounds),
      value,
      keyed: "lease",
      onOutage: "wait",
      keyFor: (lease) => keyUnder(election, formatId(lease.id)),
      make: (parts) => new LeadershipClaim(parts),
      resume: (claim) => claim.proclaim(value),
    },
    options,
  );
}

/** The leader now: the oldest candidate. */
export function leader(
  client: Kv<unknown>,
  election: Name,
  options: ReadOptions = {},
): Promise<KeyValue<string> | undefined> {
  return textView(client).first(allUnder(election), { ...options, by: "create" });
}

class LeadershipClaim extends Claim implements Leadership {
  /** Of the key, after the last change that is known here. */
  private modRevision: bigint | undefined;
  private last: Promise<void> = Promise.resolve();

  /**
   * Makes one change after the other, each on top of the last, so that a late attempt cannot bring back an old value.
   */
  proclaim(value: string, options: CallOptions = {}): Promise<void> {
    const done = this.last.then(() => this.proclaimOnce(value, options));
    this.last = done.catch(() => undefined);
    return done;
  }

  private async proclaimOnce(value: string, options: CallOptions): Promise<void> {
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
      const [there] = result.results[0].kvs;
      if (there === undefined || there.createRevision !== this.fencingToken) {
        this.lose("deleted");
        throw new LockLostError(this, "deleted");
      }
      this.modRevision = there.modRevision;
    }
  }
}

/**
 * The leader as it is, then every change: another leader, another value, or undefined where nobody leads. None is left
 * out and none comes twice, except where the store was compacted while no server could be reached.
 */
export async function* observeLeader(
  client: Kv<unknown>,
  election: Name,
  options: {
    /** Ends the loop, which rejects with code "Aborted". */
    readonly signal?: AbortSignal | undefined;
  } = {},
): AsyncGenerator<KeyValue<string> | undefined> {
  const view = textView(client);
  let seen: KeyValue<string> | "nothing yet" | undefined = "nothing yet";
  for (;;) {
    const { kvs, header } = await view.list(allUnder(election), options);
    const candidates = new Map(kvs.map((kv) => [identityOf(kv.keyBytes), kv]));
    const now = oldest(candidates);
    if (seen === "nothing yet" || !isSame(seen, now)) yield (seen = now);
    const watch = view.watch(allUnder(election), { ...options, from: header.revision + 1n });
    try {
      for await (const batch of watch) {
        for (const leading of leadersIn(candidates, batch)) {
          if (!isSame(seen, leading)) yield (seen = leading);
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

/** A revision alone does not do: in a store that was restored from a backup, it may stand for another change. */
function isSame(one: KeyValue<string> | undefined, other: KeyValue<string> | undefined): boolean {
  return one?.modRevision === other?.modRevision && one?.key === other?.key && one?.value === other?.value;
}

/** Follows the candidates through a batch: who leads after each revision in it. */
function* leadersIn(
  candidates: Map<string, KeyValue<string>>,
  { events }: WatchBatch<string>,
): Generator<KeyValue<string> | undefined> {
  for (const [position, event] of events.entries()) {
    if (event.type === "put") candidates.set(identityOf(event.kv.keyBytes), event.kv);
    else candidates.delete(identityOf(event.keyBytes));
    const next = events[position + 1];
    if (next === undefined || revisionOf(next) !== revisionOf(event)) yield oldest(candidates);
  }
}

function revisionOf(event: WatchBatch<string>["events"][number]): bigint {
  return event.type === "put" ? event.kv.modRevision : event.modRevision;
}

function oldest(candidates: ReadonlyMap<string, KeyValue<string>>): KeyValue<string> | undefined {
  let found: KeyValue<string> | undefined;
  for (const kv of candidates.values()) {
    if (found === undefined || kv.createRevision < found.createRevision) found = kv;
  }
  return found;
}
