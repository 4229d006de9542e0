/** Writes keys in batches. Each batch is a transaction that compares every key with its last observed state. */

import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { goQuote } from "../../base/go/go-formats.js";
import { oversizedItem } from "../batcher.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { OperationError } from "../operation-error.js";
import type { Preview } from "./preview.js";

/** The desired state of a key at the destination. */
export interface Entry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The lease ID, or 0n for no lease. */
  readonly lease: bigint;
}

export interface WriteRules {
  readonly existing: Existing;
  /** Whether an existing key keeps its lease, because the source has no leases. */
  readonly keepsLeases?: boolean;
  /** Filled by a dry run. A later write fails instead of replacing anything else. */
  readonly preview?: Preview;
  /** In a dry run, receives each entry that is new or differs, and the current state of its key. */
  readonly onDifference?: (entry: Entry, stored: KeyValue | undefined) => void;
  /** Receives the keys and the revision of each committed write. */
  readonly onCommit?: (keys: readonly Uint8Array[], revision: bigint) => void;
}

/** How to handle a key that already exists with a different value or lease. */
export type Existing = "refuse" | "skip" | "overwrite";

/** The result for one key. "conflict" means that the key exists with a different value or lease, and the `Existing` policy is "refuse". */
export type WriteOutcome = "written" | "unchanged" | "replaced" | "kept" | "conflict";

/** The outcome for a key, role or user that exists at the destination and differs. */
export const outcomeIfDifferent: Readonly<Record<Existing, WriteOutcome>> = {
  refuse: "conflict",
  skip: "kept",
  overwrite: "replaced",
};

/** A key appears three times in a transaction: in the compare, the put, and the read in the failure branch. */
export function entryBytes({ key, value }: Omit<Entry, "lease">): number {
  return 3 * key.length + value.length + 64;
}

/** Maximum attempts to write a batch while another client keeps changing its keys. */
export const attemptsMax = 100;

export function contentionError(firstKey: Uint8Array | undefined): OperationError {
  const problem = `another client keeps modifying keys in the batch that starts at ${goQuote(firstKey ?? "")}`;
  return new OperationError("failed", problem);
}

/**
 * Writes a batch of keys in a transaction that compares each key with its observed state. The compares detect concurrent writes and make it
 * safe to resend a batch.
 */
export class BatchWriter {
  private readonly cluster: ClusterCalls;
  private readonly rules: WriteRules;

  constructor(cluster: ClusterCalls, rules: WriteRules) {
    this.cluster = cluster;
    this.rules = rules;
  }

  /** Returns the outcomes that `write` would have, without writing. */
  async preview(entries: readonly Entry[]): Promise<readonly WriteOutcome[]> {
    const seen = await this.read(entries);
    return entries.map((given, index) => {
      const stored = seen[index];
      const { entry, outcome } = this.resolve(given, stored);
      if (stored !== undefined) this.rules.preview?.record(entry.key, stored);
      if (outcome !== "unchanged") this.rules.onDifference?.(entry, stored);
      return outcome;
    });
  }

  /**
   * Writes the entries that differ from the destination, in one transaction. If an entry conflicts, nothing is written. The outcome is then
   * undefined for the entries that still need to be written. Propagates RPC errors, so that a batcher can split a batch that is too large.
   */
  write(entries: readonly Entry[]): Promise<readonly (WriteOutcome | undefined)[]> {
    return this.writeWithRetries(entries).catch(async (error: unknown) => [
      await this.putWithoutCompare(oversizedItem(entries, error)),
    ]);
  }

  /**
   * Writes the entries in one transaction. Most keys are new, so without a preview the first attempt assumes that none exist. If a compare
   * fails, the failure branch reads the current key-value pairs for the next attempt.
   */
  private async writeWithRetries(entries: readonly Entry[]): Promise<readonly (WriteOutcome | undefined)[]> {
    const { preview, onCommit } = this.rules;
    let seen = preview === undefined ? [] : await this.read(entries);
    for (let round = 0; round < attemptsMax; round++) {
      const steps = entries.map((entry, index) => ({ ...this.resolve(entry, seen[index]), seen: seen[index] }));
      const outcomes = steps.map(({ outcome }) => outcome);
      if (outcomes.includes("conflict")) return outcomes.map((outcome) => (isWrite(outcome) ? undefined : outcome));
      const writes = steps.filter(({ outcome }) => isWrite(outcome));
      if (writes.length === 0) return outcomes;
      for (const step of writes) preview?.check(step.entry.key, step.seen);
      const request: rpc.DeepPartial<rpc.TxnRequest> = {
        compare: writes.map(({ entry, seen: before }) => compareUnchanged(entry.key, before)),
        success: writes.map(({ entry }) => put(entry)),
        failure: entries.map(get),
      };
      // If the response is lost, the client checks the first key's history to find out whether the write committed.
      const options = { ...this.cluster.longDeadline(), retry: "idempotent" } as const;
      const response = await this.cluster.client.raw.kv.txn(request, options);
      if (response.succeeded) {
        onCommit?.(
          writes.map(({ entry }) => entry.key),
          response.header?.revision ?? 0n,
        );
        return outcomes;
      }
      seen = keysIn(response);
    }
    throw contentionError(entries[0]?.key);
  }

  /**
   * Writes a value that is too large to fit in one request together with a compare. Reads the key and then puts it in a second request. A
   * concurrent change between the two requests is overwritten.
   */
  private async putWithoutCompare(given: Entry): Promise<WriteOutcome> {
    const [seen] = await this.read([given]);
    const { entry, outcome } = this.resolve(given, seen);
    if (!isWrite(outcome)) return outcome;
    this.rules.preview?.check(entry.key, seen);
    const options = { ...this.cluster.longDeadline(), retry: "idempotent" } as const;
    const { header } = await this.cluster.client.raw.kv.put(putRequest(entry), options);
    this.rules.onCommit?.([entry.key], header?.revision ?? 0n);
    return outcome;
  }

  /** Returns what to write to a key that has the state `seen`, and the outcome. */
  private resolve(given: Entry, seen: KeyValue | undefined): { entry: Entry; outcome: WriteOutcome } {
    const entry = this.rules.keepsLeases === true ? { ...given, lease: seen?.lease ?? 0n } : given;
    return { entry, outcome: writeOutcome(entry, seen, this.rules.existing) };
  }

  private async read(entries: readonly Entry[]): Promise<readonly (KeyValue | undefined)[]> {
    return keysIn(await this.cluster.client.raw.kv.txn({ success: entries.map(get) }, this.cluster.longDeadline()));
  }
}

/** Returns the outcome for an entry. `seen` is the key at the destination, or undefined if it does not exist. */
export function writeOutcome(
  entry: Entry,
  seen: Pick<KeyValue, "value" | "lease"> | undefined,
  existing: Existing,
): WriteOutcome {
  if (seen === undefined) return "written";
  const isSame = seen.lease === entry.lease && Buffer.compare(seen.value, entry.value) === 0;
  return isSame ? "unchanged" : outcomeIfDifferent[existing];
}

function isWrite(outcome: WriteOutcome | undefined): boolean {
  return outcome === "written" || outcome === "replaced";
}

function compareUnchanged(key: Uint8Array, seen: KeyValue | undefined): rpc.DeepPartial<rpc.Compare> {
  const result = rpc.Compare_CompareResult.EQUAL;
  const { CREATE, MOD } = rpc.Compare_CompareTarget;
  return seen === undefined
    ? { key, result, target: CREATE, targetUnion: { $case: "createRevision", value: 0n } }
    : { key, result, target: MOD, targetUnion: { $case: "modRevision", value: seen.modRevision } };
}

/** An entry may have further fields, which a request must not have. */
function putRequest({ key, value, lease }: Entry): rpc.DeepPartial<rpc.PutRequest> {
  return { key, value, lease };
}

function put(entry: Entry): rpc.DeepPartial<rpc.RequestOp> {
  return { request: { $case: "requestPut", value: putRequest(entry) } };
}

function get({ key }: Entry): rpc.DeepPartial<rpc.RequestOp> {
  return { request: { $case: "requestRange", value: { key } } };
}

function keysIn({ responses }: rpc.TxnResponse): readonly (KeyValue | undefined)[] {
  return responses.map(({ response }) => (response?.$case === "responseRange" ? response.value.kvs[0] : undefined));
}
