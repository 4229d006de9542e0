/** Inspects and validates a state file that no member is using, such as a fresh copy or a received snapshot. */
import { existsSync, statSync } from "node:fs";
import { InvariantError } from "../../../base/invariant.js";
import type { Membership } from "../../raft/types.js";
import type { Database } from "../../sqlite/database.js";
import { upgradeFile } from "../../sqlite/migrate-file.js";
import { StorageFailure, StorageRefused } from "../../sqlite/storage-errors.js";
import { checkConsistency, Inconsistent } from "../checks/consistency.js";
import { decodePair } from "../kv/key-value-codec.js";
import { RevisionTable, revisionId } from "../kv/revision-table.js";
import { stateSchema } from "../schema.js";
import { MemberTable, MetaTable, toMembership } from "./small-tables.js";
import { withIdleFile } from "./state-tables.js";

/** Summary of a state file. */
export interface StateFileSummary {
  readonly clusterId: bigint;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly revision: number;
  readonly membership: Membership;
  readonly sizeBytes: number;
}

/** The first change of a revision in the receiver's state. Every later state of the same history has it, until it is compacted. */
export interface KnownChange {
  readonly revision: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Result of checking a state file: its summary, or why it cannot be used. */
export type StateFileCheck =
  /** `lacksKnownChange` is set if the file belongs to another history than the {@link KnownChange} that was passed. */
  | { readonly kind: "intact"; readonly facts: StateFileSummary; readonly lacksKnownChange?: true }
  | { readonly kind: "refused"; readonly why: string };

/**
 * Checks an entire file: its pages, every row's checksum, and the consistency of its tables. The file is not modified. Throws
 * StorageRefused (`olderVersion`, `unsupportedVersion`), or StorageFailure if the file cannot be read.
 */
export function checkStateFile(path: string): StateFileCheck {
  const why = findDamage(path);
  if (why !== undefined) return { kind: "refused", why };
  const facts = withFile(path, readSummary);
  return facts === undefined ? damagedResult : { kind: "intact", facts };
}

/**
 * Returns a description of the damage, or undefined if the file is intact. The check is the same as in {@link checkStateFile}, except that
 * a file without a cluster ID is accepted.
 */
export function findDamage(path: string): string | undefined {
  if (!existsSync(path)) return unusableMessage;
  try {
    withFile(path, checkConsistency);
    return undefined;
  } catch (error) {
    if (error instanceof Inconsistent) return `${inconsistentMessage}: ${error.message}`;
    if (isUnusable(error)) return unusableMessage;
    throw error;
  }
}

/**
 * Checks a state file that was received as a snapshot. A file from an older litecd is first upgraded in place, so no other process may use
 * the file.
 */
export function receiveStateFile(path: string, known?: KnownChange): StateFileCheck {
  const check = checkOrUpgrade(path);
  if (check.kind === "refused" || known === undefined) return check;
  return withFile(path, (database) => lacksChange(database, known)) ? { ...check, lacksKnownChange: true } : check;
}

function lacksChange(database: Database, { revision, key, value }: KnownChange): boolean {
  if ((new MetaTable(database).number("compact_revision") ?? 0) >= revision) return false;
  const row = new RevisionTable(database, { pending: undefined }).find(revisionId(revision, 0));
  const pair = row && decodePair(row.kv);
  return pair === undefined || Buffer.compare(pair.key, key) !== 0 || Buffer.compare(pair.value, value) !== 0;
}

function checkOrUpgrade(path: string): StateFileCheck {
  try {
    return checkStateFile(path);
  } catch (error) {
    if (!(error instanceof StorageRefused)) throw error;
    if (error.reason === "unsupportedVersion") return { kind: "refused", why: error.message };
    if (error.reason !== "olderVersion") throw error;
  }
  return migrateStateFile(path) ? checkStateFile(path) : damagedResult;
}

/**
 * Upgrades a file to the current schema. Returns false if the file is damaged or is not a state file. Throws StorageRefused or
 * StorageFailure.
 */
export function migrateStateFile(path: string): boolean {
  try {
    upgradeFile(path, stateSchema);
    return true;
  } catch (error) {
    if (isUnusable(error)) return false;
    throw error;
  }
}

const unusableMessage = "it is damaged or not a state file";
const damagedResult: StateFileCheck = { kind: "refused", why: unusableMessage };
const inconsistentMessage = "it is inconsistent";

/** Whether a message has a result of {@link findDamage}. Peers send no other sign of why they refuse a snapshot. */
export function describesDamage(message: string): boolean {
  return message.includes(unusableMessage) || message.includes(inconsistentMessage);
}

/**
 * Returns a file's summary, or undefined if the file holds no state. The file is not checked, so use this only for a fresh copy of a valid
 * state.
 */
export function readStateSummary(path: string): StateFileSummary | undefined {
  return withFile(path, readSummary, "read");
}

function withFile<T>(path: string, work: (database: Database) => T, older: "refused" | "read" = "refused"): T {
  return withIdleFile(path, { cacheSizeKib: 16 * 1024, older }, work);
}

/**
 * Reads the summary from the `meta` and `member` tables only. This also works on a downgraded file, because downgrades do not alter those
 * tables.
 */
function readSummary(database: Database): StateFileSummary | undefined {
  const [meta, members] = [new MetaTable(database), new MemberTable(database)];
  return database.read(() => {
    const clusterId = meta.clusterId();
    if (clusterId === undefined) return undefined;
    return {
      clusterId,
      appliedIndex: meta.number("applied_index") ?? 0,
      appliedTerm: meta.number("applied_term") ?? 0,
      revision: meta.number("revision") ?? 1,
      membership: toMembership(members.all()),
      sizeBytes: statSync(database.path).size,
    };
  });
}

/**
 * Whether the error means that the file is damaged or belongs to another application. This includes InvariantError, which is thrown when
 * such a file has an unexpected page size or ID length.
 */
function isUnusable(error: unknown): boolean {
  if (error instanceof StorageFailure) return error.reason === "corrupt";
  if (error instanceof StorageRefused) return error.reason === "foreign";
  return error instanceof InvariantError;
}
