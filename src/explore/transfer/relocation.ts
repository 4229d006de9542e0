/** Copies or moves keys to new names in batched transactions. A copy can also go to another cluster. */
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
  /** "key" selects only the key that equals `move.prefix`. */
  readonly range: "key" | "prefix";
  readonly move: KeyMove;
  /** How to handle keys that exist at the destination and differ. */
  readonly existing: "refuse" | "overwrite";
  readonly leases: "keep" | "drop";
  /** "look" is a dry run. */
  readonly mode: "look" | "write";
}

/** A destination entry, with its source key and that key's mod revision. */
interface Traveller extends Entry {
  readonly from: Uint8Array;
  readonly modRevision: bigint;
}

/** "gone" means that the key was deleted before it could be moved. */
type Outcome = WriteOutcome | "gone";

/** By default, a transaction allows 128 operations and 128 compares. A move needs two of each per key. */
const keysInBatch = { copy: 128, move: 64 } as const;
/** 0.5 MiB below the default request size limit of servers, since a request contains each key several times. */
const batchBytesMax = 1024 * 1024;
const entryBytes = 64;
/** Maximum attempts at a batch whose keys another client keeps changing. */
const roundsMax = 100;

/** The source and destination. They differ only for a copy to another cluster. */
export interface Ends {
  readonly cluster: ClusterCalls;
  readonly destination: ClusterCalls;
}

/** Whether a key could be rejected after others have been written. If so, all keys must be checked before anything is written. */
export async function mayFail({ cluster, destination }: Ends, { range, move, existing }: Relocation): Promise<boolean> {
  if (range === "key") return false;
  if (destination === cluster && Buffer.compare(move.prefix.subarray(0, move.destPrefix.length), move.destPrefix) === 0)
    return true;
  if (existing === "overwrite") return false;
  return (await destination.client.count(scanRange(move.destPrefix), destination.longDeadline())) > 0;
}

/** One pass over all keys, batch by batch. */
export class RelocationRun implements Disposable {
  readonly counts: Record<Outcome, number> = { written: 0, unchanged: 0, replaced: 0, kept: 0, conflict: 0, gone: 0 };
  /** The first key that exists at the destination and differs. */
  firstConflict: Uint8Array | undefined;
  private readonly cluster: ClusterCalls;
  private readonly plan: Relocation;
  private readonly writer: BatchWriter;
  /** Grants leases in the other cluster. Undefined within a single cluster. */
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

  /** Number of keys transferred, or that would be in a dry run. */
  get done(): number {
    return this.counts.written + this.counts.replaced + this.counts.unchanged;
  }

  /** Processes all keys. A conflict stops a real run immediately, while a dry run continues to the end. */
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

  /** Replaces source lease IDs with destination lease IDs. A key whose lease has ended in the meantime is dropped and counted as gone. */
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

  /** Moves keys in one transaction that compares both the source and the destination of each key. On a conflict, nothing is moved. */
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
      `another client keeps modifying keys in the batch that starts at ${goQuote(travellers[0]?.from ?? "")}`,
    );
  }

  /** A value of the maximum size leaves no space for compares and a delete, so it is put first and deleted in a second request. */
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
    const problem = `${goQuote(from)} was modified during the move: ${goQuote(key)} has its previous value`;
    throw new Failure(ExitCode.Error, problem);
  }
}

type Pair = KeyValue<Uint8Array>;

/** A key to move, if it still exists, and the current key at its destination. */
interface Places {
  readonly traveller: Traveller | undefined;
  readonly there: Pair | undefined;
}

function travellerOf({ leases }: Relocation, pair: Pair, key: Uint8Array): Traveller {
  const { keyBytes: from, value, modRevision, lease = 0n } = pair;
  return { from, key, value, modRevision, lease: leases === "keep" ? lease : 0n };
}

/** Yields the keys at one revision, in batches that fit one transaction. */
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
  const hint = below === 0 ? "" : `; use --prefix to select the ${counted(below, "key")} with this prefix`;
  return new Failure(ExitCode.Error, `key ${goQuote(key)} not found${hint}`);
}

/** Returns the destination key. Throws Failure (1) if it is empty or is itself under the source prefix. */
function arrival({ range, move }: Relocation, key: Uint8Array, isElsewhere: boolean): Uint8Array {
  const place = movedKey(move, key) ?? key;
  if (place.length === 0) throw new Failure(ExitCode.Error, `the destination key for ${goQuote(key)} would be empty`);
  if (!isElsewhere && range === "prefix" && movedKey(move, place) !== undefined) {
    const problem = `${goQuote(key)} would become ${goQuote(place)}, which also starts with the source prefix ${goQuote(move.prefix)}`;
    throw new Failure(ExitCode.Error, problem);
  }
  return place;
}
