/**
 * The replicated state machine: applies committed Raft entries to the state file.
 *
 * {@link CommandMachine.apply} takes committed entries in log order. Consecutive batches can share a SQLite transaction (group commit).
 * Each transaction stores the index of its last entry (`applied_index` in the `meta` table). A state file therefore always reflects exactly
 * the entries up to that index, and applying resumes at the next entry after a crash. If a crash loses a transaction, its entries are
 * applied again: the Raft log retains every entry until the entry is durable in the state file.
 *
 * Applying is a pure function of the state and the entries, which keeps members from diverging. Times, random numbers, IDs, password hashes
 * and the caller could differ between members. They are therefore decided before a command is proposed, and carried in the command. This
 * code reads no clock, generates no random numbers and does no I/O except on the state file. Metrics are collected by a `StateProbe`, which
 * cannot affect the result.
 *
 * Permissions are checked here, against the auth store as of the entry being applied. A rejected command (a `WireError`) is a normal result
 * and changes nothing. An impossible condition violates an `invariant` and halts the member. A command that this version does not support
 * also halts the member, because skipping the command would make the members diverge.
 *
 * Contents of a state file (the tables are defined in schema.ts):
 * - `rev`: one row per change of a key, in log order. The row id encodes the revision and the change's position within that revision. The
 *   row holds the encoded KeyValue and the id of the key's previous change. Rows are never updated, and only compaction deletes them.
 * - `cur` (the key index): one row per key, with the id of the key's latest change. A get needs one lookup in the key index and one in
 *   `rev`, regardless of the number of versions. A historical read follows the chain of previous changes. The index lags behind `rev`, and
 *   the changes that it lacks are indexed in memory; see index/writer.ts.
 * - `moment`: the timestamp and author of each revision. The leader records its clock in the log; see timestamp-recorder.ts.
 * - Small tables: `meta` (revision and indexes), leases, members, alarms, users, roles and permissions.
 *
 * The file is named `state-<n>.db`. Defragmentation writes a new file with the next number, and so does installing a snapshot from the
 * leader. The Raft log's database, `raft.db`, stores the name of the current file. That name is updated in one durable transaction.
 */
import type {
  Auth as AuthCommand,
  LeaseCheckpoint,
  LeaseGrant,
  LeaseRevoke,
  SkipRevisions,
} from "../../../proto/gen/internal/command.js";
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import { allowsFeature } from "../../base/versions.js";
import { decodeChange } from "../raft/membership.js";
import type { Entry } from "../raft/types.js";
import type { Alarms } from "./alarms.js";
import { applyAuth } from "./auth/auth-commands.js";
import type { Auth } from "./auth/auth-store.js";
import type { AuthChange } from "./auth/auth-types.js";
import { authorize } from "./auth/permissions.js";
import { removeTimeline } from "./backup-metadata.js";
import type { StateHash } from "./checks/hash.js";
import { type DecodedCommand, decodeCommand } from "./command-codec.js";
import type { Counters } from "./counters.js";
import type { StateStore } from "./file/state-file-connection.js";
import { compact } from "./kv/compaction-step.js";
import { attachedKeys } from "./kv/key-pages.js";
import { type Responder, ResponseBudget } from "./kv/response-budget.js";
import { revisionChangesMax } from "./kv/revision-table.js";
import { addSkip, readPlannedSkip } from "./kv/skipped-revisions.js";
import { txn } from "./kv/txn.js";
import {
  assertChangesFit,
  assertExists,
  assertLease,
  deleteRange,
  deletionsMax,
  type Operations,
  type PreviousReader,
  put,
  RevisionWriter,
  reusesExisting,
} from "./kv/writes.js";
import { changeMembers, downgrade, publishMember, setClusterVersion, setTrust } from "./membership-commands.js";
import { commandAuthor, type TimestampRecorder } from "./time/timestamp-recorder.js";
import type {
  Applied,
  CommandBody,
  CommandResponse,
  CommandResult,
  Compaction,
  Lease,
  LeaseChange,
  StateProbe,
} from "./types.js";

/** The components that the state machine operates on. */
export interface MachineParts {
  readonly store: StateStore;
  readonly counters: Counters;
  readonly alarms: Alarms;
  readonly auth: Auth;
  readonly previous: PreviousReader;
  readonly hash: StateHash;
  readonly times: TimestampRecorder;
  /** Whether a batch may stay uncommitted. */
  readonly groupCommit: boolean;
  /** See `StateOptions.responder`. */
  readonly responder: Responder | "none" | undefined;
}

interface Outcome {
  readonly response: CommandResponse;
  readonly leases: readonly LeaseChange[];
  readonly auth?: AuthChange | undefined;
  readonly compaction?: Compaction | undefined;
}

/** The log position of a command. */
type LogPosition = Pick<Entry, "index" | "term">;

type Performed = Pick<Applied, "result" | "leases"> & Pick<Outcome, "auth" | "compaction">;

const noLeases: readonly LeaseChange[] = [];
const emptyOutcome: Outcome = { response: { kind: "none" }, leases: noLeases };

/**
 * The commands whose commit may be deferred. Other connections read uncommitted key changes from memory, and the readers of timestamps
 * request a commit first. All other tables are read only through SQLite, so a command that changes them is committed at once.
 */
const deferrable: ReadonlySet<CommandBody["$case"]> = new Set(["put", "deleteRange", "txn", "timeMark"]);

/** Maximum memory for the changes that one batch returns. A small command can change a million keys, or rewrite gigabytes of values. */
const retainedBytesMax = 32 * 2 ** 20;

export class CommandMachine {
  readonly #parts: MachineParts;
  /** Whether the current batch has only {@link deferrable} commands. */
  #mayDeferCommit = false;
  /** Memory of the changes that the current batch returns. */
  #retainedBytes = 0;

  constructor(parts: MachineParts) {
    this.#parts = parts;
    const { store, counters, hash, times } = parts;
    store.writer.beforeCommit = () => {
      counters.save(store);
      hash.save(store);
      times.save(store);
    };
  }

  /** Loads the in-memory parts of the state from the current file. */
  load(): void {
    const { store, counters, alarms, auth, hash, times } = this.#parts;
    store.read(() => {
      counters.load(store);
      alarms.load();
      auth.load();
      hash.load(store);
      times.load(store);
    });
  }

  apply(entries: readonly Entry[], probe?: StateProbe): readonly Applied[] {
    const { store, counters, hash } = this.#parts;
    if (entries.length === 0) return [];
    this.#mayDeferCommit = this.#parts.groupCommit;
    this.#retainedBytes = 0;
    const applyAll = (): Applied[] =>
      entries.map((entry) => {
        probe?.onProgress?.();
        hash.begin(entry.index);
        const done = this.#applyEntry(entry, probe);
        hash.end(store);
        return done;
      });
    const applied = store.writer.writeBatch(counters.appliedIndex, applyAll, probe?.onProgress);
    if (!this.#mayDeferCommit || !store.writer.deferCommit(counters)) store.writer.commit();
    return applied;
  }

  #applyEntry(entry: Entry, probe?: StateProbe): Applied {
    const { index, term } = entry;
    const { counters } = this.#parts;
    const { appliedIndex, appliedTerm } = counters;
    invariant(index === appliedIndex + 1, "entries must be applied in log order, without gaps", {
      index,
      appliedIndex,
    });
    invariant(term >= appliedTerm, "an applied entry must not have a lower term than the previous entry", {
      index,
      term,
      appliedTerm,
    });
    counters.appliedIndex = index;
    counters.appliedTerm = term;
    this.#mayDeferCommit &&= entry.kind === "command";
    switch (entry.kind) {
      case "noop":
        return reportApplied(this.#applyNoop(entry), undefined, probe);
      case "change":
        return reportApplied(this.#change(entry), undefined, probe);
      case "command":
        return this.#command(entry, probe);
    }
  }

  #command({ index, term, data }: Entry, probe?: StateProbe): Applied {
    const { store, counters, times } = this.#parts;
    const command = decodeCommand(data);
    this.#mayDeferCommit &&= deferrable.has(command.body.$case);
    const writer = new RevisionWriter(this.#parts, counters.revision, retainedBytesMax - this.#retainedBytes);
    const { result, leases, auth, compaction } = this.#perform(command, { index, term }, writer);
    const changes = writer.changes;
    this.#retainedBytes += writer.retainedBytes;
    if (changes !== undefined) {
      times.wrote(store, changes.revision, commandAuthor(command.caller, command.body));
      counters.revision = writer.revision;
    }
    const applied = { index, term, request: command.request, result, changes, leases };
    if (auth === undefined && compaction === undefined) return reportApplied(applied, command.body, probe);
    const optionalEffects = {
      ...(auth === undefined ? {} : { auth }),
      ...(compaction === undefined ? {} : { compaction }),
    };
    return reportApplied({ ...applied, ...optionalEffects }, command.body, probe);
  }

  /**
   * Applies a membership change. Alarms and permissions cannot reject the change, because it took effect in the Raft core as soon as the
   * entry was committed.
   */
  #change({ index, term, data }: Entry): Applied {
    const { store, counters } = this.#parts;
    const { change, command } = decodeChange(data);
    const { request, body } = decodeCommand(command);
    changeMembers(this.#parts, change, body);
    const response: CommandResponse = { kind: "members", members: store.tables.members.all() };
    const result: CommandResult = { kind: "ok", revision: counters.revision, response };
    return { index, term, request, result, changes: undefined, leases: noLeases, membership: change };
  }

  /** Applies a new leader's no-op entry. */
  #applyNoop({ index, term }: Entry): Applied {
    const { store, counters, times } = this.#parts;
    times.termBegan(store, counters.revision);
    const result: CommandResult = { kind: "ok", revision: counters.revision, response: emptyOutcome.response };
    return { index, term, request: undefined, result, changes: undefined, leases: noLeases };
  }

  /** Executes a command. A rejected command yields a normal result and changes nothing. */
  #perform(command: DecodedCommand, at: LogPosition, writer: RevisionWriter): Performed {
    const { body, caller } = command;
    const { store, counters, alarms, hash } = this.#parts;
    const refusal = alarms.refusal(body);
    if (refusal !== undefined) return failedResult(counters.revision, refusal);
    const bytesMax = this.#responseBytesMax(command);
    const budget = bytesMax === undefined ? ResponseBudget.none() : new ResponseBudget(bytesMax);
    const { compactRevision, skips } = counters;
    const operations: Operations = { store, writer, hash, compactRevision, skips, budget };
    const hashBefore = hash.value;
    try {
      authorize(this.#parts, caller, body);
      const { response, leases, auth, compaction } = this.#execute(command, at, operations);
      if (budget.isExceeded && bytesMax !== undefined) {
        const hasWritten = writer.revision > counters.revision;
        return failedResult(writer.revision, hasWritten ? status.AppliedWithoutResponse : status.ResponseTooLarge);
      }
      return { result: { kind: "ok", revision: writer.revision, response }, leases, auth, compaction };
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      invariant(hash.value === hashBefore, "a failed command must not modify the state", { failure: error.message });
      return failedResult(counters.revision, error);
    }
  }

  /** Returns undefined if no client of this process waits for the command. */
  #responseBytesMax({ request, body }: DecodedCommand): number | undefined {
    const { responder } = this.#parts;
    if (responder === undefined) return Number.POSITIVE_INFINITY;
    if (responder === "none" || request?.origin !== responder.origin || request.boot !== responder.boot)
      return undefined;
    // A put returns at most one pair.
    return body.$case === "put" ? Number.POSITIVE_INFINITY : responder.bytesMax;
  }

  #execute({ body, span = 0 }: DecodedCommand, { index, term }: LogPosition, operations: Operations): Outcome {
    const { store, counters, alarms, hash, times } = this.#parts;
    switch (body.$case) {
      case "put":
        assertLease(store, body.value);
        if (reusesExisting(body.value)) assertExists(store, body.value.key);
        return { response: { kind: "put", previous: put(operations, body.value) }, leases: noLeases };
      case "deleteRange":
        assertChangesFit(deletionsMax(store, body.value));
        return { response: { kind: "deleteRange", ...deleteRange(operations, body.value) }, leases: noLeases };
      case "txn": {
        const response = txn(operations, body.value);
        if (operations.budget.isExceeded) response.responses = [];
        return { response: { kind: "txn", response }, leases: noLeases };
      }
      case "compact":
        return this.#compact(body.value.revision);
      case "leaseGrant": {
        const { id, ttlSeconds } = grantLease(operations, body.value);
        return { response: { kind: "leaseGrant", id, ttlSeconds }, leases: [{ kind: "granted", id, ttlSeconds }] };
      }
      case "leaseRevoke": {
        const revoked = revokeLease(operations, body.value, term);
        return { response: { kind: "leaseRevoke" }, leases: revoked ? [{ kind: "revoked", id: body.value.id }] : [] };
      }
      case "leaseCheckpoint":
        return { ...emptyOutcome, leases: checkpointLeases(operations, body.value, term) };
      case "alarm":
        return { response: { kind: "alarm", alarms: alarms.handle(body.value, hash) }, leases: noLeases };
      case "moved":
        return { response: { kind: "alarm", alarms: alarms.markMoved(body.value, hash) }, leases: noLeases };
      case "memberPublish":
        publishMember(this.#parts, body.value);
        return emptyOutcome;
      case "clusterVersionSet":
        setClusterVersion(this.#parts, body.value);
        times.versionSet(store, counters.revision, body.value.version);
        return allowsFeature(body.value.version, "skippedRevisions") ? emptyOutcome : this.#compactSkips();
      case "skipRevisions":
        this.#skip(body.value);
        return emptyOutcome;
      case "downgrade":
        downgrade(this.#parts, body.value);
        return emptyOutcome;
      case "trustSet":
        setTrust(this.#parts, body.value);
        return emptyOutcome;
      case "timeMark":
        // The first mark records when the cluster was created, which the peer handshake reads.
        this.#mayDeferCommit &&= counters.revision > 1;
        times.mark(store, counters, Number(body.value.seconds), span);
        return emptyOutcome;
      case "auth":
        return this.#auth(body.value, index);
      case "memberAdd":
      case "memberRemove":
      case "memberUpdate":
      case "memberPromote":
        invariant(false, "a membership change must not be proposed as a normal command", { command: body.$case });
    }
  }

  #compact(revision: bigint): Outcome {
    const { store, counters, hash } = this.#parts;
    const previous = counters.compactRevision;
    counters.compactRevision = compact(store, counters, revision);
    hash.record("compacted", counters.compactRevision);
    const compaction = { revision: counters.compactRevision, previous };
    return { response: { kind: "compact" }, leases: noLeases, compaction };
  }

  #skip(command: SkipRevisions): void {
    const { store, counters, hash, times } = this.#parts;
    const { meta } = store.tables;
    if (command.next <= BigInt(counters.revision)) return;
    // Neither the backup nor the timestamps may pass over the lost writes. A restore, which plans its skip, has seen to both.
    if (readPlannedSkip(meta) === undefined) {
      removeTimeline(meta);
      times.gapBegan(store);
    }
    counters.skips = addSkip(meta, counters.revision, command);
    counters.revision = Number(command.next);
    hash.record("skipped", command.shared, command.next);
  }

  /** An older release knows only compactions, and would take a skip for damage. */
  #compactSkips(): Outcome {
    const { skips, compactRevision } = this.#parts.counters;
    const next = skips.at(-1)?.next ?? compactRevision;
    return next > compactRevision ? this.#compact(BigInt(next)) : emptyOutcome;
  }

  #auth(command: AuthCommand, index: number): Outcome {
    const auth = applyAuth(this.#parts, command);
    const response: CommandResponse = auth?.kind === "tokenAssigned" ? { kind: "token", index } : emptyOutcome.response;
    return { response, leases: noLeases, auth };
  }
}

/** Notifies the probe that an entry was applied. */
function reportApplied(applied: Applied, body: CommandBody | undefined, probe: StateProbe | undefined): Applied {
  probe?.applied(body?.$case === "auth" ? body.value.op?.$case : body?.$case, applied.result);
  return applied;
}

function failedResult(revision: number, { code, message }: WireStatus): Performed {
  return { result: { kind: "failed", revision, status: { code, message } }, leases: noLeases };
}

/** Maximum lease TTL, as in etcd: about 285 years. */
export const ttlSecondsMax = 9_000_000_000n;

/** Creates a lease. Throws WireError LeaseTTLTooLarge, LeaseExist, or LeaseNotFound for ID 0, which is reserved for "no lease". */
export function grantLease({ store, hash }: Operations, { id, ttlSeconds }: LeaseGrant): Lease {
  if (ttlSeconds > ttlSecondsMax) throw new WireError(status.LeaseTTLTooLarge);
  if (id === 0n) throw new WireError(status.LeaseNotFound);
  if (store.tables.leases.get(id) !== undefined) throw new WireError(status.LeaseExist);
  const lease = { id, ttlSeconds: Number(ttlSeconds), remainingSeconds: 0 };
  store.tables.leases.insert(lease);
  hash.record("granted", id, ttlSeconds);
  return lease;
}

/**
 * Deletes a lease and its keys. The keys are deleted in byte order and in one revision. Throws WireError LeaseNotFound.
 *
 * When a lease expires, the leader proposes the revoke with `onlyInTerm` set to its term. If the entry has a different term, this function
 * does nothing and returns false. This keeps a deposed leader from revoking a lease that the new leader has renewed.
 */
export function revokeLease(operations: Operations, { id, onlyInTerm }: LeaseRevoke, term: number): boolean {
  const { store, writer, hash } = operations;
  if (onlyInTerm !== 0n && onlyInTerm !== BigInt(term)) return false;
  if (store.tables.leases.get(id) === undefined) throw new WireError(status.LeaseNotFound);
  // The measurement is quick, but includes keys that were recently detached.
  if (store.tables.keys.measureLease(id, revisionChangesMax + 1).keys > revisionChangesMax) {
    let count = 0;
    for (const _ of attachedKeys(store, id)) assertChangesFit(++count);
  }
  for (const ref of attachedKeys(store, id)) writer.remove(ref);
  store.tables.leases.remove(id);
  hash.record("revoked", id);
  return true;
}

/**
 * Stores the remaining TTLs of leases, so that the next leader does not reset the leases to their full TTLs. The command is ignored if
 * `onlyInTerm` is set and differs from the entry's term. Leases that do not exist are skipped. Returns the changes that were made.
 */
export function checkpointLeases(
  { store, hash }: Operations,
  { leases, onlyInTerm }: LeaseCheckpoint,
  term: number,
): readonly LeaseChange[] {
  if (onlyInTerm !== 0n && onlyInTerm !== BigInt(term)) return [];
  return leases.flatMap(({ id, remainingSeconds: requested }): LeaseChange[] => {
    const lease = store.tables.leases.get(id);
    if (lease === undefined) return [];
    const remainingSeconds = Math.min(Math.max(Number(requested), 0), lease.ttlSeconds);
    store.tables.leases.checkpoint({ ...lease, remainingSeconds });
    hash.record("checkpointed", id, remainingSeconds);
    return [{ kind: "checkpointed", id, remainingSeconds }];
  });
}
