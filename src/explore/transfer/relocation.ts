/** Keys get another name in the cluster where they are, some in each transaction. A copy may go to another cluster. */
import { goQuote } from "../../base/go.js";
import { counted } from "../../base/shown-numbers.js";
import { bytes, cmp, type KeyValue, op } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { scanRange } from "../keys/ranges.js";
import { isTooMuch } from "../keys/revert.js";
import type { ClusterCalls } from "../reached-cluster.js";
import { BatchWriter, type Entry, inParts, outcomeOf, type WriteOutcome } from "./guarded-batches.js";
import { LeaseMoves } from "./leases.js";
import { type KeyMove, movedKey } from "./moved-keys.js";

export interface Relocation {
  readonly kind: "copy" | "move";
  /** "key" takes the one that `move.prefix` names. */
  readonly range: "key" | "prefix";
  readonly move: KeyMove;
  /** What becomes of keys that are at the destination and differ. */
  readonly existing: "refuse" | "overwrite";
  readonly leases: "keep" | "drop";
  /** "look" writes nothing. */
  readonly mode: "look" | "write";
}

/** What is to arrive, and where it is now. */
interface Traveller extends Entry {
  readonly from: Uint8Array;
  readonly modRevision: bigint;
}

/** "gone" is a key that somebody deleted before it had moved. */
type Outcome = WriteOutcome | "gone";

/** A transaction has room for so many operations by default, and so have its guards; a move takes two of each. */
const keysInBatch = { copy: 128, move: 64 } as const;
/** Half a MiB less than a server takes in one request by default: keys stand in it several times. */
const batchBytesMax = 1024 * 1024;
const entryBytes = 64;
/** Attempts at a batch whose keys somebody else keeps changing. */
const roundsMax = 100;

/** Where the keys are, and where they go: another one for a copy into another cluster. */
export interface Ends {
  readonly cluster: ClusterCalls;
  readonly destination: ClusterCalls;
}

/** Whether a key could be refused when others have arrived already, so that all are looked at before anything is written. */
export async function mayFail({ cluster, destination }: Ends, { range, move, existing }: Relocation): Promise<boolean> {
  if (range === "key") return false;
  if (destination === cluster && Buffer.compare(move.prefix.subarray(0, move.destPrefix.length), move.destPrefix) === 0)
    return true;
  if (existing === "overwrite") return false;
  return (await destination.client.count(scanRange(move.destPrefix), destination.longDeadline())) > 0;
}

/** One way through all the keys, a batch at a time. */
export class RelocationRun implements Disposable {
  readonly counts: Record<Outcome, number> = { written: 0, unchanged: 0, replaced: 0, kept: 0, conflict: 0, gone: 0 };
  /** The first key that is at the destination and differs. */
  firstConflict: Uint8Array | undefined;
  private readonly cluster: ClusterCalls;
  private readonly plan: Relocation;
  private readonly writer: BatchWriter;
  /** Brings leases to another cluster; undefined if the keys stay in theirs. */
  private readonly leases: LeaseMoves | undefined;

  constructor({ cluster, destination }: Ends, plan: Relocation) {
    this.cluster = cluster;
    this.plan = plan;
    this.writer = new BatchWriter(destination, plan.existing);
    if (destination !== cluster) this.leases = new LeaseMoves(destination, { time: "granted", mode: plan.mode });
  }

  [Symbol.dispose](): void {
    this.leases?.[Symbol.dispose]();
  }

  /** Keys that have arrived, or would. */
  get done(): number {
    return this.counts.written + this.counts.replaced + this.counts.unchanged;
  }

  /** A key that is at the destination and differs ends writing at once; looking goes on to the end. */
  async finish(): Promise<void> {
    for await (const taken of batches(this.cluster, this.plan, this.leases !== undefined)) {
      const batch = this.leases === undefined ? taken : await this.withLeases(taken, this.leases);
      const outcomes = await inParts(batch, (part) => this.settle(part));
      for (const [at, outcome] of outcomes.entries()) {
        if (outcome !== undefined) this.counts[outcome]++;
        if (outcome === "conflict") this.firstConflict ??= batch[at]?.key;
      }
      if (this.firstConflict !== undefined && this.plan.mode === "write") break;
    }
  }

  /** With the leases that stand for theirs in the other cluster. A key whose lease has ended meanwhile is gone, and does not arrive. */
  private async withLeases(batch: readonly Traveller[], leases: LeaseMoves): Promise<readonly Traveller[]> {
    const arriving: Traveller[] = [];
    for (const traveller of batch) {
      if (leases.idOf(traveller.lease) === "unknown") {
        const lease = await this.cluster.client.leases.timeToLive(traveller.lease, this.cluster.longDeadline());
        const { grantedTtl = 0, ttl = 0 } = lease ?? {};
        leases.add({ kind: "lease", id: traveller.lease, grantedTtl, remainingTtl: ttl });
      }
      const lease = await leases.idOf(traveller.lease);
      if (typeof lease === "bigint") arriving.push({ ...traveller, lease });
      else this.counts.gone++;
    }
    return arriving;
  }

  private async settle(part: readonly Traveller[]): Promise<readonly (Outcome | undefined)[]> {
    if (this.plan.mode === "look") return this.writer.look(part);
    if (this.plan.kind === "copy") return this.writer.write(part);
    try {
      return await this.moved(part);
    } catch (error) {
      const [only] = part;
      if (part.length > 1 || only === undefined || !isTooMuch(error)) throw error;
      return [await this.movedInSteps(only)];
    }
  }

  /** One transaction that is guarded by both places of each key. With a conflict nothing is moved. */
  private async moved(travellers: readonly Traveller[]): Promise<readonly (Outcome | undefined)[]> {
    const store = this.cluster.client.as(bytes);
    let places: readonly Places[] = travellers.map((traveller) => ({ traveller, there: undefined }));
    for (let round = 0; round < roundsMax; round++) {
      const outcomes = places.map(({ traveller, there }): Outcome => {
        if (traveller === undefined) return "gone";
        return outcomeOf(traveller, there && { lease: 0n, ...there }, this.plan.existing);
      });
      if (outcomes.includes("conflict")) return outcomes.map((one) => (one === "conflict" ? one : undefined));
      const present = places.flatMap(({ traveller, there }) => (traveller === undefined ? [] : [{ traveller, there }]));
      if (present.length === 0) return outcomes;
      const { succeeded, results } = await store.txn(
        {
          if: present.flatMap(({ traveller: { from, key, modRevision }, there }) => [
            cmp.modRevision(from).equal(modRevision),
            cmp.modRevision(key).equal(there?.modRevision ?? 0n),
          ]),
          // oxlint-disable-next-line unicorn/no-thenable -- the SDK's word for what is done if the guards hold
          then: present.flatMap(({ traveller: { from, key, value, lease } }) => [
            op.put(key, value, { lease }),
            op.delete(from),
          ]),
          else: travellers.flatMap(({ from, key }) => [op.get(from), op.get(key)]),
        },
        this.cluster.longDeadline(),
      );
      if (succeeded) return outcomes;
      const found = results.map(({ kvs }) => kvs[0]);
      places = travellers.map(({ key }, at) => {
        const source = found[2 * at];
        return { traveller: source && travellerOf(this.plan, source, key), there: found[2 * at + 1] };
      });
    }
    throw new Failure(
      ExitCode.Error,
      `somebody else keeps writing ${goQuote(travellers[0]?.from ?? "")} or its neighbours`,
    );
  }

  /** A value that is as large as the server takes leaves no room for guards and a deletion: it is put first. */
  private async movedInSteps(traveller: Traveller): Promise<Outcome | undefined> {
    const { from, key, modRevision } = traveller;
    const [outcome] = await this.writer.write([traveller]);
    if (outcome === undefined || outcome === "conflict") return outcome;
    const store = this.cluster.client.as(bytes);
    const { succeeded } = await store.txn(
      // oxlint-disable-next-line unicorn/no-thenable -- the SDK's word for what is done if the guards hold
      { if: [cmp.modRevision(from).equal(modRevision)], then: [op.delete(from)] },
      this.cluster.longDeadline(),
    );
    if (succeeded) return outcome;
    const problem = `${goQuote(from)} was changed while it moved: ${goQuote(key)} has what it was before`;
    throw new Failure(ExitCode.Error, problem);
  }
}

type Pair = KeyValue<Uint8Array>;

/** A key that is to move, if it is still there, and what is where it goes. */
interface Places {
  readonly traveller: Traveller | undefined;
  readonly there: Pair | undefined;
}

function travellerOf({ leases }: Relocation, pair: Pair, key: Uint8Array): Traveller {
  const { keyBytes: from, value, modRevision, lease = 0n } = pair;
  return { from, key, value, modRevision, lease: leases === "keep" ? lease : 0n };
}

/** The keys as of one revision, as many at a time as go into one transaction. */
async function* batches(
  cluster: ClusterCalls,
  plan: Relocation,
  isElsewhere: boolean,
): AsyncGenerator<readonly Traveller[]> {
  let [batch, sizeBytes]: [Traveller[], number] = [[], 0];
  for await (const pair of pairs(cluster, plan)) {
    const next = travellerOf(plan, pair, arrival(plan, pair.keyBytes, isElsewhere));
    const nextBytes = 2 * (next.from.length + 2 * next.key.length) + next.value.length + entryBytes;
    if (batch.length === keysInBatch[plan.kind] || (batch.length > 0 && sizeBytes + nextBytes > batchBytesMax)) {
      yield batch;
      [batch, sizeBytes] = [[], 0];
    }
    batch.push(next);
    sizeBytes += nextBytes;
  }
  if (batch.length > 0) yield batch;
}

async function* pairs(cluster: ClusterCalls, { range, move }: Relocation): AsyncGenerator<Pair> {
  const store = cluster.client.as(bytes);
  if (range === "prefix") return yield* store.scan(scanRange(move.prefix), cluster.longDeadline());
  const pair = await store.get(move.prefix, cluster.deadline());
  if (pair === undefined) throw await missing(cluster, move.prefix);
  yield pair;
}

async function missing(cluster: ClusterCalls, key: Uint8Array): Promise<Failure> {
  const below = await cluster.client.count({ prefix: key }, cluster.deadline());
  const hint = below === 0 ? "" : `; --prefix takes what starts with it, which is ${counted(below, "key")}`;
  return new Failure(ExitCode.Error, `there is no key ${goQuote(key)}${hint}`);
}

/** Where a key goes. Throws Failure (1) for a place that is none, or that belongs to a key which is to travel itself. */
function arrival({ range, move }: Relocation, key: Uint8Array, isElsewhere: boolean): Uint8Array {
  const place = movedKey(move, key) ?? key;
  if (place.length === 0) throw new Failure(ExitCode.Error, `nothing would be left of the name of ${goQuote(key)}`);
  if (!isElsewhere && range === "prefix" && movedKey(move, place) !== undefined) {
    const problem = `${goQuote(key)} would arrive at ${goQuote(place)}, which begins with ${goQuote(move.prefix)}, too`;
    throw new Failure(ExitCode.Error, problem);
  }
  return place;
}
