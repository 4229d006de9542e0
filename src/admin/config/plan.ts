/** Compares a configuration with the cluster at one revision, and finds the changes that `apply` must write. */
import { type KeyText, keyBytes, keyText } from "../../base/keys/keys.js";
import { bytes, isEtcdError, type KeyValue } from "../../client/index.js";
import type { ClusterCalls } from "../connected-cluster.js";
import type { KeyChange } from "../keys/compare-and-swap.js";
import { borrowed, scanRange } from "../keys/ranges.js";
import { OperationError } from "../operation-error.js";
import type { PrefixMapping } from "../transfer/prefix-mapping.js";
import { type ConfigEntry, quoteName } from "./entries.js";
import { settingOf } from "./traefik.js";

export interface PlanOptions {
  /** Every entry is below this prefix. Empty for no prefix. */
  readonly prefix: Uint8Array;
  /** Whether to delete the keys below the prefix that have no entry and no lease. */
  readonly prunes: boolean;
  /** Whether a list has a key per item. Even without pruning, a list in the file then replaces the stored list. */
  readonly isTraefik?: boolean | undefined;
}

/** A change without the old value, so that a plan's memory does not depend on the size of the stored values. */
export interface Step {
  readonly key: Uint8Array;
  /** The entry to write, or undefined to delete the key. */
  readonly entry: ConfigEntry | undefined;
  /** The mod revision that the plan saw, or 0n if the key did not exist. */
  readonly modRevision: bigint;
}

export interface PlanCounts {
  created: number;
  changed: number;
  deleted: number;
  unchanged: number;
  /** Keys below the prefix that have no entry and are not deleted. Counted only if there is a prefix. */
  kept: number;
}

/** Without pruning, the prefix is scanned only if that reads at most this many keys besides twice the number of entries. */
const extraKeysMax = 1_000;
/** The number of keys that are looked up together, and so the number of values in memory. */
const lookupKeys = 128;

export class Planner {
  readonly counts: PlanCounts = { created: 0, changed: 0, deleted: 0, unchanged: 0, kept: 0 };
  /** The changes found so far, in key order. */
  readonly steps: Step[] = [];
  /** The revision that is compared. Set by `run`, unless there are no entries. */
  revision = 0n;
  /** Whether the user may read every key below the prefix. Set by `run`. */
  isPrefixReadable = false;
  private readonly cluster: ClusterCalls;
  private readonly entries: readonly ConfigEntry[];
  private readonly options: PlanOptions;
  private found: KeyChange[] = [];
  /** The index of the first entry that has not been compared. */
  private next = 0;

  /** `entries` must be in key order. */
  constructor(cluster: ClusterCalls, entries: readonly ConfigEntry[], options: PlanOptions) {
    this.cluster = cluster;
    this.entries = entries;
    this.options = options;
  }

  /** The number of entries compared. */
  get done(): number {
    return this.next;
  }

  /** Yields the changes in key order. The old values of a batch are valid until the next batch is requested. Propagates RPC errors. */
  async *run(): AsyncGenerator<readonly KeyChange[]> {
    const { prefix, prunes, isTraefik } = this.options;
    const count = await this.countStored();
    this.isPrefixReadable = count !== undefined;
    const isScanned = count !== undefined && (prunes || isTraefik || count <= 2 * this.entries.length + extraKeysMax);
    for await (const _ of isScanned ? this.scan() : this.lookUp()) {
      yield this.found;
      this.found = [];
    }
    const { changed, deleted, unchanged } = this.counts;
    if (count !== undefined && prefix.length > 0) this.counts.kept = count - changed - deleted - unchanged;
  }

  /** Counts the keys below the prefix. Returns undefined if the user may read only some of them, which is enough if nothing is deleted. */
  private async countStored(): Promise<number | undefined> {
    const { client } = this.cluster;
    try {
      const options = { ...this.cluster.longDeadline(), limit: 1, keysOnly: true };
      const { count, header } = await client.list(scanRange(this.options.prefix), options);
      this.revision = header.revision;
      return count;
    } catch (error) {
      if (this.options.prunes || this.options.isTraefik || !isEtcdError(error, "PermissionDenied")) throw error;
      return undefined;
    }
  }

  private async *scan(): AsyncGenerator<void> {
    const { entries, revision } = this;
    const { prefix, prunes, isTraefik } = this.options;
    const settings = new Set(isTraefik ? entries.map(({ name }) => settingOf(name, prefix.length)) : []);
    const isReplaced = (name: KeyText): boolean =>
      prunes || (settings.size > 0 && settings.has(settingOf(name, prefix.length)));
    const options = { ...this.cluster.longDeadline(), revision };
    const scan = this.cluster.client.as(borrowed).scan(scanRange(prefix), options);
    for await (const { kvs } of scan.pages()) {
      for (const stored of kvs) {
        const name = keyText(stored.keyBytes);
        while ((entries[this.next]?.name ?? name) < name) this.compareNext(undefined);
        if (entries[this.next]?.name === name) this.compareNext(stored);
        else if (stored.lease === undefined && isReplaced(name)) this.add(keyBytes(name), stored, undefined);
      }
      yield;
    }
    while (this.next < entries.length) {
      this.compareNext(undefined);
      if (this.found.length >= extraKeysMax) yield;
    }
    yield;
  }

  private async *lookUp(): AsyncGenerator<void> {
    while (this.next < this.entries.length) {
      const keys = this.entries.slice(this.next, this.next + lookupKeys).map(({ name }) => keyBytes(name));
      const options = { ...this.cluster.longDeadline(), revision: this.revision };
      const { kvs, revision } = await this.cluster.client.as(bytes).getMany(keys, options);
      this.revision = revision;
      for (const stored of kvs) this.compareNext(stored);
      yield;
    }
  }

  private compareNext(stored: KeyValue<Uint8Array> | undefined): void {
    const entry = this.entries[this.next++] as ConfigEntry;
    if (stored !== undefined && Buffer.compare(stored.value, entry.value) === 0) this.counts.unchanged++;
    else this.add(keyBytes(entry.name), stored, entry);
  }

  private add(key: Uint8Array, before: KeyValue<Uint8Array> | undefined, entry: ConfigEntry | undefined): void {
    this.counts[entry === undefined ? "deleted" : before === undefined ? "created" : "changed"]++;
    this.found.push({ key, before, after: entry?.value });
    this.steps.push({ key, entry, modRevision: before?.modRevision ?? 0n });
  }
}

/** For an import, which deletes no keys. Throws OperationError if a stored list of Traefik has a key that the list in `entries` lacks. */
export async function refuseStaleItems(
  cluster: ClusterCalls,
  entries: readonly ConfigEntry[],
  { prefix, destPrefix }: PrefixMapping,
): Promise<void> {
  const moved = entries.map((entry) => ({ ...entry, name: keyText(destPrefix) + entry.name.slice(prefix.length) }));
  for await (const changes of new Planner(cluster, moved, {
    prefix: destPrefix,
    prunes: false,
    isTraefik: true,
  }).run()) {
    const stale = changes.find(({ after }) => after === undefined);
    if (stale === undefined) continue;
    const problem = `the file replaces ${quoteName(keyText(stale.key))}, but an import deletes no keys`;
    throw new OperationError("failed", `${problem}: use 'litectl apply'`);
  }
}
