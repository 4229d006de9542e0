/** Writes the records of an export to a cluster, or computes the outcome in a dry run. */
import { createHash } from "node:crypto";
import { goQuote } from "../../base/go/go-formats.js";
import { keyText } from "../../base/keys/keys.js";
import { Batcher } from "../batcher.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { OperationError } from "../operation-error.js";
import { BatchWriter, type Entry, entryBytes, type WriteOutcome, type WriteRules } from "./batch-writer.js";
import type { ContentRecord, KeyRecord } from "./export-format.js";
import { LeaseImporter, type LeaseTime } from "./import-leases.js";
import { lineError, type Numbered } from "./import-reader.js";
import { destinationKey, type PrefixMapping } from "./prefix-mapping.js";
import { AuthImporter } from "./users-and-roles.js";

export interface ImportPlan extends WriteRules {
  readonly move: PrefixMapping;
  readonly leaseTime: LeaseTime;
  readonly withAuth: boolean;
  /** Maximum operations per transaction. */
  readonly opsMax: number;
  /** The limit on the size of a request, if it is known. */
  readonly requestBytesMax?: number | undefined;
  /** "dry-run" writes nothing and only counts the outcomes. */
  readonly mode: "dry-run" | "write";
}

/** The number of keys with each outcome. */
export interface ImportCounts extends Record<WriteOutcome, number> {
  /** Keys skipped because their leases had ended. */
  expired: number;
}

const batchesInFlightMax = 4;

const unknownLease = "refers to a lease that no earlier line defines (use --no-leases to import keys without leases)";

type Records = AsyncIterable<readonly Numbered<ContentRecord>[]>;

/**
 * Validates all records without contacting the cluster, and returns the number of keys. Throws OperationError for a record that `Import`
 * would reject.
 */
export async function checkRecords(plan: ImportPlan, input: Records): Promise<number> {
  const { move, leaseTime } = plan;
  const leases = new Set([0n]);
  let keys = 0;
  for await (const records of input) {
    for (const { record, line } of records) {
      if (record.kind === "lease") leases.add(record.id);
      const key = record.kind === "key" ? destinationKey(move, record.key) : undefined;
      if (record.kind !== "key" || key === undefined) continue;
      checkEntry(plan, { key, value: record.value }, line);
      if (leaseTime !== "none" && !leases.has(record.lease)) throw lineError(line, unknownLease);
      keys++;
    }
  }
  return keys;
}

/**
 * Throws OperationError if a key appears with two different values. Keeps every key in memory. Input that is in strictly ascending key
 * order does not need this check.
 */
export async function rejectConflictingDuplicates({ move }: ImportPlan, input: Records, advice: string): Promise<void> {
  const seen = new Map<string, { readonly line: number; readonly content: string }>();
  for await (const records of input) {
    for (const { record, line } of records) {
      if (record.kind !== "key" || destinationKey(move, record.key) === undefined) continue;
      const content = createHash("sha256").update(`${record.lease} `).update(record.value).digest("base64");
      const name = keyText(record.key);
      const first = seen.get(name);
      if (first === undefined) seen.set(name, { line, content });
      else if (first.content !== content) {
        throw lineError(line, `sets ${goQuote(record.key)} to a different value than line ${first.line} (${advice})`);
      }
    }
  }
}

/** An entry whose lease may not have been granted yet. */
type PendingEntry = Omit<Entry, "lease"> & { readonly lease: bigint | Promise<bigint> };

/** Writes records in batches, with a few batches in flight at a time. */
export class Import implements Disposable {
  readonly counts: ImportCounts = {
    written: 0,
    unchanged: 0,
    replaced: 0,
    kept: 0,
    conflict: 0,
    expired: 0,
  };
  /** The numbers of imported users and roles. */
  readonly authCounts = { user: 0, role: 0 };
  /** The first key, role or user that exists at the destination and differs. */
  firstConflict = "";
  private readonly plan: ImportPlan;
  private readonly writer: BatchWriter;
  private readonly batcher: Batcher<Entry>;
  private readonly leases: LeaseImporter;
  private readonly auth: AuthImporter;
  private batch: PendingEntry[] = [];
  private batchBytes = 0;
  private readonly inFlight = new Set<Promise<void>>();
  /** The keys of the current batch and of all batches in flight. */
  private readonly pendingKeys = new Set<string>();
  private failure: { readonly error: unknown } | undefined;

  constructor(cluster: ClusterCalls, plan: ImportPlan) {
    this.plan = plan;
    this.writer = new BatchWriter(cluster, plan);
    this.batcher = new Batcher<Entry>(entryBytes, { items: plan.opsMax });
    this.leases = new LeaseImporter(cluster, { time: plan.leaseTime, mode: plan.mode });
    this.auth = new AuthImporter(cluster, plan);
  }

  /** Number of leases granted or found at the destination. */
  get leaseCount(): number {
    return this.leases.count;
  }

  /** Number of keys that have an outcome. */
  get done(): number {
    const { written, unchanged, replaced, kept, conflict, expired } = this.counts;
    return written + unchanged + replaced + kept + conflict + expired;
  }

  /** Queues records, and resolves when ready for more. Rejects with the first error, after which no batch is started. */
  async take(records: readonly Numbered<ContentRecord>[]): Promise<void> {
    for (const { record, line } of records) {
      switch (record.kind) {
        case "key":
          await this.takeKey(record, line);
          break;
        case "lease":
          this.leases.add(record);
          break;
        case "role":
          if (this.plan.withAuth) this.takeAuth(record, await this.auth.role(record));
          break;
        case "user":
          if (this.plan.withAuth) this.takeAuth(record, await this.auth.user(record));
          break;
      }
    }
  }

  /** Writes the remaining records. Resolves when all requests have completed, or rejects with the first error. */
  async finish(): Promise<void> {
    await this.drain();
    const isFullImport = this.plan.move.prefix.length === 0;
    if (isFullImport) await this.leases.addIdle();
  }

  private async drain(): Promise<void> {
    await this.dispatch();
    await this.drained();
  }

  /** Resolves when no batch is in flight. Rejects with the first error. */
  async drained(): Promise<void> {
    await Promise.all(this.inFlight);
    this.throwFailure();
  }

  [Symbol.dispose](): void {
    this.leases[Symbol.dispose]();
  }

  private async takeKey(record: KeyRecord, line: number): Promise<void> {
    const key = destinationKey(this.plan.move, record.key);
    if (key === undefined) return;
    checkEntry(this.plan, { key, value: record.value }, line);
    const lease = this.leases.destinationId(record.lease);
    if (lease === "unknown") {
      throw lineError(line, unknownLease);
    }
    if (lease === "gone") {
      this.counts.expired++;
      return;
    }
    const name = keyText(key);
    if (this.pendingKeys.has(name)) await this.drain(); // write duplicate keys in input order
    this.pendingKeys.add(name);
    const { value } = record;
    const sizeBytes = entryBytes({ key, value });
    if (!this.batcher.fits(this.batch.length + 1, this.batchBytes + sizeBytes)) await this.dispatch();
    this.batch.push({ key, value, lease });
    this.batchBytes += sizeBytes;
  }

  private takeAuth({ kind, name }: { kind: "user" | "role"; name: string }, outcome: WriteOutcome): void {
    if (outcome === "conflict") this.conflict(`${kind} ${goQuote(name)}`);
    else if (outcome !== "kept") this.authCounts[kind]++;
  }

  /** Sends the current batch, and waits if too many batches are in flight. */
  private async dispatch(): Promise<void> {
    const entries = this.batch;
    [this.batch, this.batchBytes] = [[], 0];
    this.throwFailure();
    if (entries.length === 0) return;
    const work = this.writeBatch(entries).finally(() => this.inFlight.delete(work));
    this.inFlight.add(work);
    if (this.inFlight.size >= batchesInFlightMax) await Promise.race(this.inFlight);
  }

  /** Writes one batch and counts its outcomes. Never rejects: an error is stored, and the next `take` or `finish` throws it. */
  private async writeBatch(waiting: readonly PendingEntry[]): Promise<void> {
    try {
      const entries = await Promise.all(waiting.map(async (entry) => ({ ...entry, lease: await entry.lease })));
      await this.batcher.all(entries, async (part) => {
        const outcomes = await (this.plan.mode === "dry-run" ? this.writer.preview(part) : this.writer.write(part));
        for (const [index, outcome] of outcomes.entries()) {
          if (outcome === "conflict") this.conflict(`key ${goQuote(part[index]?.key ?? "")}`);
          else if (outcome !== undefined) this.counts[outcome]++;
        }
      });
    } catch (error) {
      this.failure ??= { error };
    }
    for (const { key } of waiting) this.pendingKeys.delete(keyText(key));
  }

  private conflict(what: string): void {
    this.counts.conflict++;
    if (this.firstConflict === "") this.firstConflict = what;
    if (this.plan.mode === "write") this.failure ??= { error: conflictFailure(this) };
  }

  private throwFailure(): void {
    if (this.failure !== undefined) throw this.failure.error;
  }
}

/** Returns the error for a conflict under `--existing=refuse`. */
export function conflictFailure({ firstConflict, counts }: Pick<Import, "firstConflict" | "counts">): OperationError {
  const others = counts.conflict > 1 ? `, as do ${counts.conflict - 1} more` : "";
  return new OperationError("failed", `${firstConflict} already exists at the destination and differs${others}`);
}

function checkEntry(
  { requestBytesMax = Infinity }: ImportPlan,
  { key, value }: Omit<Entry, "lease">,
  line: number,
): void {
  if (key.length === 0) throw lineError(line, "has a key that is empty once its prefix is removed");
  if (key.length + value.length >= requestBytesMax)
    throw lineError(
      line,
      `sets ${goQuote(key)} to ${value.length} bytes, but --max-request-bytes is ${requestBytesMax}`,
    );
}
