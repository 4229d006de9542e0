/** Copies or moves keys to new names in batched transactions. A copy can also go to another cluster. */

import { goQuote } from "../../base/go/go-formats.js";
import { formatCount } from "../../base/text/format-numbers.js";
import { bytes, cmp, type KeyValue, op } from "../../client/index.js";
import { Batcher, defaultLimits, oversizedItem } from "../batcher.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { scanRange } from "../keys/ranges.js";
import { OperationError } from "../operation-error.js";
import {
  attemptsMax,
  BatchWriter,
  contentionError,
  type Entry,
  entryBytes,
  type WriteOutcome,
  type WriteRules,
  writeOutcome,
} from "./batch-writer.js";
import { LeaseImporter } from "./import-leases.js";
import { destinationKey, type PrefixMapping } from "./prefix-mapping.js";

export interface Relocation extends Pick<WriteRules, "preview"> {
  readonly kind: "copy" | "move";
  /** "key" selects only the key that equals `move.prefix`. "prefix" selects all keys that start with `move.prefix`. */
  readonly range: "key" | "prefix";
  readonly move: PrefixMapping;
  /** How to handle keys that exist at the destination and differ. */
  readonly existing: "refuse" | "overwrite";
  readonly leases: "keep" | "drop";
  /** "dry-run" writes nothing. */
  readonly mode: "dry-run" | "write";
}

/** An entry to write at the destination. `from` is its source key, and `modRevision` is the mod revision of that source key. */
interface SourceEntry extends Entry {
  readonly from: Uint8Array;
  readonly modRevision: bigint;
}

/** "gone" means that the key was deleted before it could be moved. */
type Outcome = WriteOutcome | "gone";

/** The source cluster and the destination cluster. They differ only for a copy to another cluster. */
export interface ClusterPair {
  readonly cluster: ClusterCalls;
  readonly destination: ClusterCalls;
}

/**
 * Whether the operation could fail on a key after other keys have been written. If so, the caller must check all keys with a dry run first.
 */
export async function needsPrecheck(
  { cluster, destination }: ClusterPair,
  { range, move, existing }: Relocation,
): Promise<boolean> {
  if (range === "key") return false;
  if (destination === cluster && Buffer.compare(move.prefix.subarray(0, move.destPrefix.length), move.destPrefix) === 0)
    return true;
  if (existing === "overwrite") return false;
  return (await destination.client.count(scanRange(move.destPrefix), destination.longDeadline())) > 0;
}

/** Copies or moves all selected keys, batch by batch, and counts the outcomes. */
export class RelocationRun implements Disposable {
  readonly counts: Record<Outcome, number> = { written: 0, unchanged: 0, replaced: 0, kept: 0, conflict: 0, gone: 0 };
  /** The first key that exists at the destination and differs. */
  firstConflict: Uint8Array | undefined;
  private readonly cluster: ClusterCalls;
  private readonly plan: Relocation;
  private readonly writer: BatchWriter;
  /** Grants leases in the destination cluster. Undefined if source and destination are the same cluster. */
  private readonly leases: LeaseImporter | undefined;

  constructor({ cluster, destination }: ClusterPair, plan: Relocation) {
    this.cluster = cluster;
    this.plan = plan;
    this.writer = new BatchWriter(destination, plan);
    if (destination !== cluster) this.leases = new LeaseImporter(destination, { time: "granted", mode: plan.mode });
  }

  [Symbol.dispose](): void {
    this.leases?.[Symbol.dispose]();
  }

  /** Number of keys transferred. In a dry run, the number that would be transferred. */
  get done(): number {
    return this.counts.written + this.counts.replaced + this.counts.unchanged;
  }

  /** Processes all keys. A conflict stops a real run immediately, while a dry run continues to the end. */
  async finish(): Promise<void> {
    // A move needs two operations and two compares per key.
    const items = this.plan.kind === "move" ? defaultLimits.items / 2 : defaultLimits.items;
    const batcher = new Batcher((entry: SourceEntry) => entryBytes(entry) + 3 * entry.from.length, { items });
    for await (const taken of batcher.group(this.sourceEntries())) {
      const batch = this.leases === undefined ? taken : await this.withLeases(taken, this.leases);
      await batcher.all(batch, async (part) => {
        for (const [at, outcome] of (await this.transferBatch(part)).entries()) {
          if (outcome !== undefined) this.counts[outcome]++;
          if (outcome === "conflict") this.firstConflict ??= part[at]?.key;
        }
      });
      if (this.firstConflict !== undefined && this.plan.mode === "write") break;
    }
  }

  /** Yields the keys at one revision. */
  private async *sourceEntries(): AsyncGenerator<SourceEntry> {
    const { cluster, plan, leases } = this;
    for await (const pair of pairs(cluster, plan))
      yield toSourceEntry(plan, pair, checkedDestination(plan, pair.keyBytes, leases !== undefined));
  }

  /**
   * Replaces source lease IDs with destination lease IDs. If a key's lease ended after the key was read, the key is dropped and counted as
   * "gone".
   */
  private async withLeases(batch: readonly SourceEntry[], leases: LeaseImporter): Promise<readonly SourceEntry[]> {
    const arriving: SourceEntry[] = [];
    for (const entry of batch) {
      if (leases.destinationId(entry.lease) === "unknown") {
        const lease = await this.cluster.client.leases.timeToLive(entry.lease, this.cluster.longDeadline());
        const { grantedTtl = 0, ttl = 0 } = lease ?? {};
        leases.add({ kind: "lease", id: entry.lease, grantedTtl, remainingTtl: ttl });
      }
      const lease = await leases.destinationId(entry.lease);
      if (typeof lease === "bigint") arriving.push({ ...entry, lease });
      else this.counts.gone++;
    }
    return arriving;
  }

  private async transferBatch(part: readonly SourceEntry[]): Promise<readonly (Outcome | undefined)[]> {
    if (this.plan.mode === "dry-run") return this.writer.preview(part);
    if (this.plan.kind === "copy") return this.writer.write(part);
    return this.moveAtomically(part).catch(async (error) => [await this.moveInSteps(oversizedItem(part, error))]);
  }

  /** Moves keys in one transaction that compares both the source and the destination of each key. On a conflict, nothing is moved. */
  private async moveAtomically(entries: readonly SourceEntry[]): Promise<readonly (Outcome | undefined)[]> {
    const store = this.cluster.client.as(bytes);
    let states: readonly MoveState[] = entries.map((entry) => ({ entry, there: undefined }));
    for (let round = 0; round < attemptsMax; round++) {
      const outcomes = states.map(({ entry, there }): Outcome => {
        if (entry === undefined) return "gone";
        return writeOutcome(entry, there && { lease: 0n, ...there }, this.plan.existing);
      });
      if (outcomes.includes("conflict")) return outcomes.map((one) => (one === "conflict" ? one : undefined));
      const present = states.flatMap(({ entry, there }) => (entry === undefined ? [] : [{ entry, there }]));
      if (present.length === 0) return outcomes;
      const { succeeded, results } = await store.txn(
        {
          if: present.flatMap(({ entry: { from, key, modRevision }, there }) => [
            cmp.modRevision(from).equal(modRevision),
            cmp.modRevision(key).equal(there?.modRevision ?? 0n),
          ]),
          then: present.flatMap(({ entry: { from, key, value, lease } }) => [
            op.put(key, value, { lease }),
            op.delete(from),
          ]),
          else: entries.flatMap(({ from, key }) => [op.get(from), op.get(key)]),
        },
        this.cluster.longDeadline(),
      );
      if (succeeded) return outcomes;
      const found = results.map(({ kvs }) => kvs[0]);
      states = entries.map(({ key }, at) => {
        const source = found[2 * at];
        if (source !== undefined) this.plan.preview?.check(key, found[2 * at + 1]);
        return { entry: source && toSourceEntry(this.plan, source, key), there: found[2 * at + 1] };
      });
    }
    throw contentionError(entries[0]?.from);
  }

  /**
   * Moves a value that is too large to fit in one request together with the compares and the delete. Puts the new key first, and deletes
   * the old key in a second request.
   */
  private async moveInSteps(entry: SourceEntry): Promise<Outcome | undefined> {
    const { from, key, modRevision } = entry;
    const [outcome] = await this.writer.write([entry]);
    if (outcome === undefined || outcome === "conflict") return outcome;
    const store = this.cluster.client.as(bytes);
    const { succeeded } = await store.txn(
      { if: [cmp.modRevision(from).equal(modRevision)], then: [op.delete(from)] },
      this.cluster.longDeadline(),
    );
    if (succeeded) return outcome;
    const problem = `${goQuote(from)} was modified during the move, so it was not deleted: ${goQuote(key)} has the value from before that change`;
    throw new OperationError("failed", problem);
  }
}

type Pair = KeyValue<Uint8Array>;

/**
 * The state of one key during a move. `entry` is undefined if the source key was deleted. `there` is the current key-value pair at the
 * destination.
 */
interface MoveState {
  readonly entry: SourceEntry | undefined;
  readonly there: Pair | undefined;
}

function toSourceEntry({ leases }: Relocation, pair: Pair, key: Uint8Array): SourceEntry {
  const { keyBytes: from, value, modRevision, lease = 0n } = pair;
  return { from, key, value, modRevision, lease: leases === "keep" ? lease : 0n };
}

async function* pairs(cluster: ClusterCalls, { range, move }: Relocation): AsyncGenerator<Pair> {
  const store = cluster.client.as(bytes);
  if (range === "prefix") return yield* store.scan(scanRange(move.prefix), cluster.longDeadline());
  const pair = await store.get(move.prefix, cluster.deadline());
  if (pair === undefined) throw await keyNotFoundFailure(cluster, move.prefix);
  yield pair;
}

async function keyNotFoundFailure(cluster: ClusterCalls, key: Uint8Array): Promise<OperationError> {
  const below = await cluster.client.count({ prefix: key }, cluster.deadline());
  const hint = below === 0 ? "" : `; use --prefix to select the ${formatCount(below, "key")} with this prefix`;
  return new OperationError("failed", `key ${goQuote(key)} not found${hint}`);
}

/**
 * Returns the destination key. Throws OperationError if the destination key is empty. Within one cluster, also throws if the
 * destination key starts with the source prefix.
 */
function checkedDestination({ range, move }: Relocation, key: Uint8Array, isCrossCluster: boolean): Uint8Array {
  const destKey = destinationKey(move, key) ?? key;
  if (destKey.length === 0)
    throw new OperationError("failed", `the destination key for ${goQuote(key)} would be empty`);
  if (!isCrossCluster && range === "prefix" && destinationKey(move, destKey) !== undefined) {
    const problem = `${goQuote(key)} would become ${goQuote(destKey)}, which also starts with the source prefix ${goQuote(move.prefix)}`;
    throw new OperationError("failed", problem);
  }
  return destKey;
}
