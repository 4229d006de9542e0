/**
 * How a committed entry becomes state.
 *
 * {@link CommandMachine.apply} takes committed entries in the order of the log, a batch at a time, and does each batch in one
 * transaction of SQLite. The index of the last entry (`applied_index` in the table `meta`) is stored in that very transaction: so
 * a state file always holds exactly what its index says, and after a crash applying goes on right behind it. The transaction is
 * not synced. What a power cut takes away is applied again, for the log keeps every entry that the state file does not hold
 * durably yet.
 *
 * Applying is a pure function of the state and the entries, the same on every member: that is what keeps members from drifting
 * apart. So everything that could differ is decided before a command is proposed, and travels in it: times, random numbers, ids,
 * the hash of a password, and the caller. Nothing here looks at a clock, draws a number or does I/O of its own; a `StateProbe` is
 * told of the work and gives nothing back. Whether the caller may do what it asks for is decided here, by the rights at this very
 * entry. A command that is refused, a `WireError`, is a result like any other, and has changed nothing. What cannot happen is an
 * `invariant` that stops the member, and so does a command that this version does not know: to skip it would make the members
 * differ.
 *
 * What a state file holds (its tables are in store.ts):
 * - `rev`: a row for every change of every key, in the order of the log. Its id is the revision and the position inside it; it
 *   holds the pair as it goes on the wire and the id of the key's former change. Rows are never updated, only compacted away.
 * - `cur` and `young`: a row for every key with the id of its newest change. One look-up there and one in `rev` answer a get, however many
 *   versions there are. An older revision is read by following the former changes from there.
 * - `moment`: when revisions were written, and through whom. A mark in the log has the time: see times.ts.
 * - small tables: `meta` with revision and indexes, leases, members, alarms, users, roles and permissions.
 *
 * The file itself is `state-<n>.db`. A defragmentation and a snapshot from the leader each write the next file. A pointer in the
 * log's `raft.db` names the one that counts, and moves in one durable transaction.
 */
import type {
  Auth as AuthCommand,
  LeaseCheckpoint,
  LeaseGrant,
  LeaseRevoke,
} from "../../../proto/gen/internal/command.js";
import { status, WireError } from "../../../proto/status.js";
import { invariant } from "../../base/invariant.js";
import { decodeChange } from "../raft/membership.js";
import type { Entry } from "../raft/types.js";
import type { Alarms } from "./alarms.js";
import type { Auth } from "./auth.js";
import { applyAuth } from "./auth-commands.js";
import type { AuthChange } from "./auth-types.js";
import { type DecodedCommand, decodeCommand } from "./command.js";
import { compact } from "./compact.js";
import type { Counters } from "./counters.js";
import type { StateHash } from "./hash.js";
import { changeMembers, downgrade, publishMember, setClusterVersion } from "./members.js";
import { authorize } from "./permissions.js";
import type { StateStore } from "./store.js";
import { authorOf, type Times } from "./times.js";
import { txn } from "./txn.js";
import type {
  Applied,
  CommandBody,
  CommandResponse,
  CommandResult,
  Compaction,
  Lease,
  LeaseChange,
  Machine,
  StateProbe,
} from "./types.js";
import {
  assertChangesFit,
  assertExists,
  assertLease,
  deleteRange,
  deletionsMax,
  keepsPart,
  type Operations,
  type PreviousReader,
  put,
  RevisionWriter,
} from "./write.js";

/** What the machine works on. */
export interface MachineParts {
  readonly store: StateStore;
  readonly counters: Counters;
  readonly alarms: Alarms;
  readonly auth: Auth;
  readonly previous: PreviousReader;
  readonly hash: StateHash;
  readonly times: Times;
}

interface Outcome {
  readonly response: CommandResponse;
  readonly leases: readonly LeaseChange[];
  readonly auth?: AuthChange | undefined;
  readonly compaction?: Compaction | undefined;
}

/** Which entry holds a command. */
type Position = Pick<Entry, "index" | "term">;

type Performed = Pick<Applied, "result" | "leases"> & Pick<Outcome, "auth" | "compaction">;

const noLeases: readonly LeaseChange[] = [];
const nothing: Outcome = { response: { kind: "none" }, leases: noLeases };

export class CommandMachine implements Machine {
  readonly #parts: MachineParts;

  constructor(parts: MachineParts) {
    this.#parts = parts;
  }

  apply(entries: readonly Entry[], probe?: StateProbe): readonly Applied[] {
    const { store, counters, hash, times } = this.#parts;
    if (entries.length === 0) return [];
    const before = { revision: counters.revision, appliedTerm: counters.appliedTerm, hash: hash.value };
    return store.write(() => {
      const applied = entries.map((entry) => {
        hash.begin(entry.index);
        const done = this.#applyEntry(entry, probe);
        hash.end(store);
        return done;
      });
      counters.save(store, before);
      hash.save(store, before.hash);
      times.save(store);
      return applied;
    });
  }

  #applyEntry(entry: Entry, probe?: StateProbe): Applied {
    const { index, term } = entry;
    const { counters } = this.#parts;
    const { appliedIndex, appliedTerm } = counters;
    invariant(index === appliedIndex + 1, "an entry is applied out of order", { index, appliedIndex });
    invariant(term >= appliedTerm, "terms never go backwards", { index, term, appliedTerm });
    counters.appliedIndex = index;
    counters.appliedTerm = term;
    switch (entry.kind) {
      case "noop":
        return told(this.#idle(entry), undefined, probe);
      case "change":
        return told(this.#change(entry), undefined, probe);
      case "command":
        return this.#command(entry, probe);
    }
  }

  #command({ index, term, data }: Entry, probe?: StateProbe): Applied {
    const { store, counters, times } = this.#parts;
    const command = decodeCommand(data);
    const writer = new RevisionWriter(this.#parts, counters.revision);
    const { result, leases, auth, compaction } = this.#perform(command, { index, term }, writer);
    const changes = writer.changes;
    if (changes !== undefined) times.wrote(store, changes.revision, authorOf(command.caller, command.body));
    counters.revision = writer.revision;
    const applied = { index, term, request: command.request, result, changes, leases };
    const more = { ...(auth === undefined ? {} : { auth }), ...(compaction === undefined ? {} : { compaction }) };
    return told({ ...applied, ...more }, command.body, probe);
  }

  /** Neither an alarm nor a missing right can refuse it: for the core this change has been in force since it was committed. */
  #change({ index, term, data }: Entry): Applied {
    const { store, counters } = this.#parts;
    const { change, command } = decodeChange(data);
    const { request, body } = decodeCommand(command);
    changeMembers(this.#parts, change, body);
    const response: CommandResponse = { kind: "members", members: store.tables.members.all() };
    const result: CommandResult = { kind: "ok", revision: counters.revision, response };
    return { index, term, request, result, changes: undefined, leases: noLeases, membership: change };
  }

  /** The empty entry of a new leader. */
  #idle({ index, term }: Entry): Applied {
    const { store, counters, times } = this.#parts;
    times.termBegan(store, counters.revision);
    const result: CommandResult = { kind: "ok", revision: counters.revision, response: nothing.response };
    return { index, term, request: undefined, result, changes: undefined, leases: noLeases };
  }

  /** A failure is a result like any other, and it has changed nothing. */
  #perform(command: DecodedCommand, at: Position, writer: RevisionWriter): Performed {
    const { body, caller } = command;
    const { store, counters, alarms, hash } = this.#parts;
    const refusal = alarms.refusal(body);
    if (refusal !== undefined) return failed(counters.revision, new WireError(refusal));
    const operations: Operations = { store, writer, hash, compactRevision: counters.compactRevision };
    const hashBefore = hash.value;
    try {
      authorize(this.#parts, caller, body);
      const { response, ...rest } = this.#execute(command, at, operations);
      return { result: { kind: "ok", revision: writer.revision, response }, ...rest };
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      invariant(hash.value === hashBefore, "a failed command has changed something", { failure: error.message });
      return failed(counters.revision, error);
    }
  }

  #execute({ body, span = 0 }: DecodedCommand, { index, term }: Position, operations: Operations): Outcome {
    const { store, alarms, hash } = this.#parts;
    switch (body.$case) {
      case "put":
        assertLease(store, body.value);
        if (keepsPart(body.value)) assertExists(store, body.value.key);
        return { response: { kind: "put", previous: put(operations, body.value) }, leases: noLeases };
      case "deleteRange":
        assertChangesFit(deletionsMax(store, body.value));
        return { response: { kind: "deleteRange", ...deleteRange(operations, body.value) }, leases: noLeases };
      case "txn":
        return { response: { kind: "txn", response: txn(operations, body.value) }, leases: noLeases };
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
        return { ...nothing, leases: checkpointLeases(operations, body.value, term) };
      case "alarm":
        return { response: { kind: "alarm", alarms: alarms.handle(body.value, hash) }, leases: noLeases };
      case "memberPublish":
      case "clusterVersionSet":
      case "downgrade":
        this.#note(body);
        return nothing;
      case "timeMark":
        this.#parts.times.mark(store, this.#parts.counters, Number(body.value.seconds), span);
        return nothing;
      case "auth":
        return this.#auth(body.value, index);
      case "memberAdd":
      case "memberRemove":
      case "memberUpdate":
      case "memberPromote":
        invariant(false, "a change of the membership travels as a plain command", { command: body.$case });
    }
  }

  /** What members tell each other. */
  #note(body: Extract<CommandBody, { $case: "memberPublish" | "clusterVersionSet" | "downgrade" }>): void {
    const { store, counters, times } = this.#parts;
    switch (body.$case) {
      case "memberPublish":
        return publishMember(this.#parts, body.value);
      case "clusterVersionSet":
        setClusterVersion(this.#parts, body.value);
        return times.versionSet(store, counters.revision, body.value.version);
      case "downgrade":
        return downgrade(this.#parts, body.value);
    }
  }

  #compact(revision: bigint): Outcome {
    const { store, counters, hash } = this.#parts;
    const previous = counters.compactRevision;
    counters.compactRevision = compact(store, counters, revision);
    hash.note("compacted", counters.compactRevision);
    const compaction = { revision: counters.compactRevision, previous };
    return { response: { kind: "compact" }, leases: noLeases, compaction };
  }

  #auth(command: AuthCommand, index: number): Outcome {
    const auth = applyAuth(this.#parts, command);
    const response: CommandResponse = auth?.kind === "tokenAssigned" ? { kind: "token", index } : nothing.response;
    return { response, leases: noLeases, auth };
  }
}

/** Tells the probe that an entry is done. */
function told(applied: Applied, body: CommandBody | undefined, probe: StateProbe | undefined): Applied {
  probe?.applied(body?.$case === "auth" ? body.value.op?.$case : body?.$case, applied.result);
  return applied;
}

function failed(revision: number, { code, message }: WireError): Performed {
  return { result: { kind: "failed", revision, status: { code, message } }, leases: noLeases };
}

/** Longest time of a lease: about 285 years; etcd's own bound. */
const ttlSecondsMax = 9_000_000_000n;

/** Throws WireError LeaseTTLTooLarge, LeaseNotFound (id 0 means "no lease") or LeaseExist. */
export function grantLease({ store, hash }: Operations, { id, ttlSeconds }: LeaseGrant): Lease {
  if (ttlSeconds > ttlSecondsMax) throw new WireError(status.LeaseTTLTooLarge);
  if (id === 0n) throw new WireError(status.LeaseNotFound);
  if (store.tables.leases.get(id) !== undefined) throw new WireError(status.LeaseExist);
  const lease = { id, ttlSeconds: Number(ttlSeconds), remainingSeconds: 0 };
  store.tables.leases.insert(lease);
  hash.note("granted", id, ttlSeconds);
  return lease;
}

/**
 * Deletes a lease with its keys, in byte order and in one revision. Returns false if it was asked for by the expiry of
 * another term: a leader that has been replaced must not revoke what its successor has renewed.
 * Throws WireError LeaseNotFound.
 */
export function revokeLease(operations: Operations, { id, onlyInTerm }: LeaseRevoke, term: number): boolean {
  const { store, writer, hash } = operations;
  if (onlyInTerm !== 0n && onlyInTerm !== BigInt(term)) return false;
  if (store.tables.leases.get(id) === undefined) throw new WireError(status.LeaseNotFound);
  const attached = store.tables.keys.ofLease(id);
  assertChangesFit(attached.length);
  for (const ref of attached) writer.remove(ref);
  store.tables.leases.remove(id);
  hash.note("revoked", id);
  return true;
}

/**
 * Remembers what is left of leases, so that the next leader does not start them anew. Like a revocation
 * by expiry it holds in the term of the leader that asked only. Returns what changed; leases that are gone are passed over.
 */
export function checkpointLeases(
  { store, hash }: Operations,
  { leases, onlyInTerm }: LeaseCheckpoint,
  term: number,
): readonly LeaseChange[] {
  if (onlyInTerm !== 0n && onlyInTerm !== BigInt(term)) return [];
  return leases.flatMap(({ id, remainingSeconds: asked }): LeaseChange[] => {
    const lease = store.tables.leases.get(id);
    if (lease === undefined) return [];
    const remainingSeconds = Math.min(Math.max(Number(asked), 0), lease.ttlSeconds);
    store.tables.leases.checkpoint({ ...lease, remainingSeconds });
    hash.note("checkpointed", id, remainingSeconds);
    return [{ kind: "checkpointed", id, remainingSeconds }];
  });
}
