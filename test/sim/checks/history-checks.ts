/**
 * White-box linearizability checks, with the committed log as the linearization order. A sequential model executes each command when any
 * member first applies it. Apply results, write responses and read results are all compared with the model.
 */
import type { RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import { allowsFeature } from "../../../src/base/versions.js";
import { decodeChange } from "../../../src/server/raft/membership.js";
import type { Entry, MemberId } from "../../../src/server/raft/types.js";
import { decodeCommand, listPuts } from "../../../src/server/state/command-codec.js";
import { inflate } from "../../../src/server/state/kv/compression.js";
import type { Applied, Change, CommandBody } from "../../../src/server/state/types.js";
import type { LeaseValidator } from "../../checkers/lease-validators.js";
import {
  latin1,
  type ModelResult,
  pairText,
  SequentialModel,
  type Version,
  versionText,
} from "../../checkers/sequential-model.js";
import { hasCompressedValues } from "../../support/compressible.js";
import { Violation } from "../world/world.js";
import { name } from "./raft-checks.js";

/** Identifies a client's write in the log by content that no other write has. */
export type WriteName = string;

/** The model's result for a write, and the write's log index. */
export interface AppliedWrite extends ModelResult {
  readonly index: number;
}

/** Entries between comparisons of state hashes. A hash reads the whole state, so the interval grows with the history. */
const hashEvery = { first: 256, later: 2048 } as const;

export class HistoryChecks {
  readonly model = new SequentialModel();
  private readonly leases: LeaseValidator;
  private readonly nowMs: () => number;
  private readonly firstIndex: number;
  /** The model's result for each entry, starting at `firstIndex`. */
  private readonly results: ModelResult[] = [];
  private readonly writes = new Map<WriteName, AppliedWrite>();
  private readonly hashes = new Map<number, { readonly hash: number; readonly member: MemberId }>();
  /** The cluster version after the last applied entry. */
  clusterVersion: string | undefined;
  compressedEntries = 0;
  /** The highest revision and index that were returned to any client. */
  observedRevision = 1;
  observedIndex = 0;

  constructor(bootstrapIndex: number, leases: LeaseValidator, nowMs: () => number) {
    this.firstIndex = bootstrapIndex + 1;
    this.leases = leases;
    this.nowMs = nowMs;
  }

  get appliedIndex(): number {
    return this.firstIndex + this.results.length - 1;
  }

  /** Compares a member's results for these entries with the model's. */
  applied(id: MemberId, entries: readonly Entry[], batch: readonly Applied[]): void {
    entries.forEach((entry, at) => {
      const applied = batch[at];
      if (applied === undefined || applied.index !== entry.index)
        throw new Violation("apply", `${name(id)} returned no result for entry ${entry.index}`);
      if (entry.index > this.appliedIndex) this.advance(entry);
      this.compare(id, entry.index, applied);
    });
  }

  /** Whether to hash the state after this index. */
  wantsHash(index: number): boolean {
    return index % (index < hashEvery.later ? hashEvery.first : hashEvery.later) === 0;
  }

  /** Compares the hash of a member's whole state after `index` with the other members' hashes. */
  hashed(id: MemberId, index: number, hash: number): void {
    const known = this.hashes.get(index);
    if (known === undefined) this.hashes.set(index, { hash, member: id });
    else if (known.hash !== hash) {
      throw new Violation("state hash", `${name(id)} and ${name(known.member)} differ after entry ${index}`);
    }
  }

  /** Returns the result of a write, or undefined if it is not in the log yet. */
  find(write: WriteName): AppliedWrite | undefined {
    return this.writes.get(write);
  }

  /** Returns the model's response to a range at a revision, or the error message if the range must fail. */
  range(request: RangeRequest, revision: number): string {
    return this.model.range(request, revision);
  }

  private advance(entry: Entry): void {
    if (entry.index !== this.appliedIndex + 1)
      throw new Violation("apply", `entry ${entry.index} was applied before earlier entries`);
    const body = decodeBody(entry);
    if (body === undefined) {
      const { revision } = this.model;
      this.results.push({ failure: undefined, revision, responseText: "", changes: [] });
      return;
    }
    this.followVersion(entry, body);
    const leased = body.$case === "leaseRevoke" ? this.model.leases.has(body.value.id) : false;
    const result = this.model.apply(body, entry.term);
    this.results.push(result);
    this.followLease(body, leased);
    const write = writeName(body);
    if (write === undefined) return;
    if (this.writes.has(write))
      throw new Violation("exactly once", `write ${write} is in the log a second time, at ${entry.index}`);
    this.writes.set(write, { ...result, index: entry.index });
  }

  private followVersion({ index, kind, data }: Entry, body: CommandBody): void {
    if (body.$case === "clusterVersionSet") this.clusterVersion = body.value.version;
    if (kind !== "command" || !hasCompressedValues(data)) return;
    this.compressedEntries += 1;
    if (allowsFeature(this.clusterVersion, "compression")) return;
    throw new Violation("cluster version", `entry ${index} is compressed in version ${this.clusterVersion}`);
  }

  private followLease(body: CommandBody, leased: boolean): void {
    if (body.$case === "leaseGrant" && this.model.leases.has(body.value.id)) {
      this.leases.granted(body.value.id, Number(body.value.ttlSeconds), this.nowMs());
    }
    if (body.$case === "leaseRevoke" && leased && !this.model.leases.has(body.value.id)) {
      this.leases.revoked(body.value.id, body.value.onlyInTerm === 0n ? "asked" : "expired", this.nowMs());
    }
  }

  private compare(id: MemberId, index: number, { result, changes }: Applied): void {
    const expected = this.results[index - this.firstIndex];
    if (expected === undefined) throw new Violation("apply", `${name(id)} applied ${index} twice or out of order`);
    const failure = result.kind === "failed" ? result.status.message : undefined;
    if (failure !== expected.failure || result.revision !== expected.revision) {
      const got = `${failure ?? "ok"} at revision ${result.revision}`;
      throw new Violation(
        "state machine",
        `${name(id)} returned ${got} for entry ${index}, but the model returned ${expected.failure ?? "ok"} at ${expected.revision}`,
      );
    }
    const found = [...(changes?.changes ?? [])];
    const same =
      found.length === expected.changes.length && found.every((change, at) => sameChange(change, expected.changes[at]));
    if (!same)
      throw new Violation("state machine", `${name(id)} and the model made different changes for entry ${index}`);
  }
}

function sameChange({ kind, kv }: Change, expected: Version | undefined): boolean {
  if (kind !== expected?.kind) return false;
  if (kind === "delete") return latin1(kv.key) === expected.key && Number(kv.modRevision) === expected.revision;
  return pairText(kv) === versionText(expected);
}

function decodeBody(entry: Entry): CommandBody | undefined {
  switch (entry.kind) {
    case "noop":
      return undefined;
    case "command": {
      const { body } = decodeCommand(entry.data);
      for (const put of listPuts(body)) if (put.compressed !== undefined) put.value = inflate(put.compressed);
      return body;
    }
    case "change":
      return decodeCommand(decodeChange(entry.data).command).body;
  }
}

/**
 * Returns the unique name of a client's write, or undefined for commands that clients do not send. Clients keep the names unique with
 * unique values in puts, unique range ends in deletes, and unique lease IDs.
 */
export function writeName(body: CommandBody): WriteName | undefined {
  switch (body.$case) {
    case "put":
      return `put ${latin1(body.value.value)}`;
    case "deleteRange":
      return `delete ${latin1(body.value.rangeEnd)}`;
    case "txn": {
      const tag = body.value.compare[0]?.targetUnion;
      return tag?.$case === "value" ? `txn ${latin1(tag.value)}` : undefined;
    }
    case "leaseGrant":
      return `grant ${body.value.id}`;
    case "leaseRevoke":
      return body.value.onlyInTerm === 0n ? `revoke ${body.value.id}` : undefined;
    case "compact":
    case "alarm":
    case "memberPublish":
    case "skipRevisions":
    case "clusterVersionSet":
    case "timeMark":
    case "downgrade":
    case "trustSet":
    case "moved":
    case "auth":
    case "memberAdd":
    case "memberRemove":
    case "memberUpdate":
    case "memberPromote":
    case "leaseCheckpoint":
      return undefined;
  }
}
