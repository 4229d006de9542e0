/** A trivially correct store that keeps every revision in a list. It is the reference for the hub's tests. */

import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { status, WireError } from "../../../proto/status.js";
import { countChange } from "../../../src/server/state/kv/writes.js";
import type { Applied, Change, ChangePage, ChangePosition, RevisionChanges } from "../../../src/server/state/types.js";
import type { WatchSource } from "../../../src/server/watch/catch-up.js";

export type Write =
  | { readonly kind: "put"; readonly key: string; readonly value?: string }
  | { readonly kind: "delete"; readonly key: string };

/** One change with the pair that it replaced, regardless of later compactions. */
export interface History {
  readonly revision: number;
  readonly kind: "put" | "delete";
  readonly key: string;
  readonly kv: KeyValue;
  readonly replaced: KeyValue | undefined;
}

export class NaiveStore {
  readonly history: History[] = [];
  readonly source: WatchSource;
  /** The history reads made so far, in order. Tests of shared reads count them. */
  readonly reads: { readonly from: number; readonly revisionsMax: number }[] = [];
  /** Number of changes returned plus previous values looked up. */
  changesRead = 0;
  private readonly pairs = new Map<string, KeyValue>();
  private currentRevision = 1;
  private compacted = -1;
  private seenCompacted = -1;
  private index = 1;

  constructor() {
    this.source = {
      state: {
        revision: () => this.currentRevision,
        compactRevision: () => this.seenCompacted,
        skips: () => [],
        sweptRevision: () => this.compacted,
        changesSince: (...request) => this.changesSince(...request),
      },
    };
  }

  get revision(): number {
    return this.currentRevision;
  }

  get compactRevision(): number {
    return this.compacted;
  }

  /** Applies writes as one transaction and returns the result to pass to the hub. Deleting a missing key is a no-op. */
  apply(...writes: readonly Write[]): Applied {
    const revision = this.currentRevision + 1;
    const entries = writes.flatMap((write) => this.write(write, revision));
    if (entries.length > 0) this.currentRevision = revision;
    this.history.push(...entries);
    this.index += 1;
    const all = entries.map((entry) => this.change(entry));
    const counts = { puts: 0, creations: 0, deletes: 0, putBytes: 0, savedBytes: 0, deleteBytes: 0 };
    for (const { kind, kv } of all) countChange(counts, kind, kv);
    const changes = all.length > 0 ? { revision, counts, changes: all } : undefined;
    const result = { kind: "ok", revision: this.currentRevision, response: { kind: "none" } } as const;
    return { index: this.index, term: 2, request: undefined, result, changes, leases: [] };
  }

  compact(revision: number): void {
    this.compacted = revision;
    this.seenCompacted = revision;
  }

  /** Simulates a compaction on another thread, which becomes visible at the next read. */
  compactUnseen(revision: number): void {
    this.compacted = revision;
  }

  changesSince(
    from: number,
    revisionsMax: number,
    bytesMax = Number.POSITIVE_INFINITY,
    page?: ChangePage,
  ): RevisionChanges[] {
    this.reads.push({ from, revisionsMax });
    this.seenCompacted = this.compacted;
    if (from < this.compacted) throw new WireError(status.Compacted);
    const { position = 0, changesMax = Number.POSITIVE_INFINITY } = page ?? {};
    const found: { revision: number; changes: Change[]; next?: ChangePosition }[] = [];
    let bytes = 0;
    for (const [count, entry] of this.history
      .filter(({ revision }) => revision >= from)
      .slice(position)
      .entries()) {
      const { revision } = entry;
      const last = found.at(-1);
      if (last !== undefined && last.revision !== revision && (found.length === revisionsMax || bytes >= bytesMax))
        break;
      if (last !== undefined && count >= changesMax) {
        last.next = { revision, position: this.history.filter((one) => one.revision === revision).indexOf(entry) };
        break;
      }
      this.changesRead += 1;
      bytes += entry.kv.key.length + entry.kv.value.length;
      if (last?.revision === revision) last.changes.push(this.change(entry));
      else found.push({ revision, changes: [this.change(entry)] });
    }
    return found;
  }

  private change({ kind, kv, replaced, revision }: History): Change {
    const previous = (): KeyValue | undefined => {
      this.changesRead += 1;
      return revision - 1 < this.compacted ? undefined : replaced;
    };
    return { kind, kv, stored: kv, sizeBytes: kv.key.length + kv.value.length, previous };
  }

  private write(write: Write, revision: number): History[] {
    const { key } = write;
    const replaced = this.pairs.get(key);
    if (write.kind === "delete") {
      if (replaced === undefined) return [];
      this.pairs.delete(key);
      return [{ revision, kind: "delete", key, kv: pair(key, { modRevision: BigInt(revision) }), replaced }];
    }
    const kv = pair(key, {
      createRevision: replaced?.createRevision ?? BigInt(revision),
      modRevision: BigInt(revision),
      version: (replaced?.version ?? 0n) + 1n,
      value: Buffer.from(write.value ?? `${key}@${revision}`),
    });
    this.pairs.set(key, kv);
    return [{ revision, kind: "put", key, kv, replaced }];
  }
}

export function put(key: string, value?: string): Write {
  return value === undefined ? { kind: "put", key } : { kind: "put", key, value };
}

export function remove(key: string): Write {
  return { kind: "delete", key };
}

function pair(key: string, fields: Partial<KeyValue>): KeyValue {
  const empty = { createRevision: 0n, modRevision: 0n, version: 0n, value: new Uint8Array(), lease: 0n };
  return { key: Buffer.from(key), ...empty, ...fields };
}
