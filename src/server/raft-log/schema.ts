/** The schema of raft.db, and the encoding of its single-row tables. */
import type { HardState, MemberId, Membership } from "../raft/types.js";
import { decodeId, encodeId, fieldsChecksum, rowChecksum } from "../sqlite/checksum.js";
import type { Schema } from "../sqlite/migrations.js";
import { StorageFailure } from "../sqlite/storage-errors.js";
import type { LogBase, StoredMember } from "./types.js";

/**
 * The tables of raft.db:
 * - `log`: one row per entry. Kind 0 is a new leader's no-op, kind 1 is a command, and kind 2 is a membership change.
 * - `hard`: the term, the vote (8 bytes or null) and a lower bound on the commit index.
 * - `base`: the first index of the log, the membership before that entry, and the name of the current state file.
 * - `ident`: the cluster and member ids (8 bytes each), the initial members (JSON, with hex ids), the creation time (Unix seconds, 0 if
 *   unknown) and the boot count.
 */
const tables = `
  CREATE TABLE log(
    idx INTEGER PRIMARY KEY, term INTEGER NOT NULL, kind INTEGER NOT NULL, crc INTEGER NOT NULL, data BLOB NOT NULL
  ) STRICT;
  CREATE TABLE hard(
    one INTEGER PRIMARY KEY CHECK (one = 1), term INTEGER NOT NULL, vote BLOB, commit_hint INTEGER NOT NULL,
    crc INTEGER NOT NULL
  ) STRICT;
  CREATE TABLE base(
    one INTEGER PRIMARY KEY CHECK (one = 1), first_index INTEGER NOT NULL, prev_term INTEGER NOT NULL,
    members TEXT NOT NULL, state_file TEXT NOT NULL, crc INTEGER NOT NULL
  ) STRICT;
  CREATE TABLE ident(
    one INTEGER PRIMARY KEY CHECK (one = 1), cluster_id BLOB NOT NULL, member_id BLOB NOT NULL,
    founders TEXT NOT NULL, created INTEGER NOT NULL, boot INTEGER NOT NULL, crc INTEGER
  ) STRICT`;

export const logSchema: Schema = {
  create: tables,
  oldest: 3,
  steps: [],
  allowsAnyPageSize: true,
};

export interface IdentityRow {
  readonly cluster_id: Buffer;
  readonly member_id: Buffer;
  readonly founders: string;
  readonly boot: number;
  /** The checksum of this row. It is null until the member first starts with a litecd version that writes it. */
  readonly crc: number | null;
}

/** Throws StorageFailure `corrupt` if the row was damaged. */
export function assertIdentity(row: IdentityRow): void {
  if (row.crc !== null) assertChecksum(row.crc, identityChecksum(row), "ident");
}

export function identityChecksum({ cluster_id, member_id, founders, boot }: Omit<IdentityRow, "crc">): number {
  return rowChecksum([cluster_id, member_id, founders, boot]);
}

export interface HardRow {
  readonly term: number;
  readonly vote: Uint8Array | null;
  readonly commit_hint: number;
  readonly crc: number;
}

export interface BaseRow {
  readonly first_index: number;
  readonly prev_term: number;
  readonly members: string;
  readonly state_file: string;
  readonly crc: number;
}

export function toHardRow({ term, vote, commit }: HardState): HardRow {
  const stored = vote === undefined ? null : encodeId(vote);
  return { term, vote: stored, commit_hint: commit, crc: hardChecksum(term, stored, commit) };
}

/** Throws StorageFailure `corrupt` if the row was damaged. */
export function parseHardRow(row: HardRow): HardState {
  assertChecksum(row.crc, hardChecksum(row.term, row.vote, row.commit_hint), "hard");
  return { term: row.term, vote: row.vote === null ? undefined : decodeId(row.vote), commit: row.commit_hint };
}

export function toBaseRow(base: LogBase): BaseRow {
  const members = encodeMembership(base.membership);
  const fields = [base.firstIndex, base.previousTerm, members, base.stateFile] as const;
  const [first_index, prev_term, , state_file] = fields;
  return { first_index, prev_term, members, state_file, crc: fieldsChecksum(fields) };
}

/** Throws StorageFailure `corrupt` if the row was damaged. */
export function parseBaseRow(row: BaseRow): LogBase {
  assertChecksum(row.crc, fieldsChecksum([row.first_index, row.prev_term, row.members, row.state_file]), "base");
  return {
    firstIndex: row.first_index,
    previousTerm: row.prev_term,
    membership: decodeMembership(row.members),
    stateFile: row.state_file,
  };
}

function hardChecksum(term: number, vote: Uint8Array | null, commit: number): number {
  return fieldsChecksum([term, vote === null ? null : Buffer.from(vote).toString("hex"), commit]);
}

/** Encodes ids as hex text, so that the row is readable with any SQLite tool. */
function encodeMembership({ voters, learners }: Membership): string {
  return JSON.stringify({ voters: voters.map(toHex), learners: learners.map(toHex) });
}

function decodeMembership(text: string): Membership {
  const { voters, learners } = JSON.parse(text) as { voters: string[]; learners: string[] };
  return { voters: voters.map(fromHex), learners: learners.map(fromHex) };
}

export function encodeInitialMembers(founders: readonly StoredMember[]): string {
  return JSON.stringify(founders.map((member) => ({ ...member, id: toHex(member.id) })));
}

export function decodeInitialMembers(text: string): readonly StoredMember[] {
  const founders = JSON.parse(text) as (Omit<StoredMember, "id"> & { id: string })[];
  return founders.map((member) => ({ ...member, id: fromHex(member.id) }));
}

function toHex(id: MemberId): string {
  return id.toString(16);
}

function fromHex(hex: string): MemberId {
  return BigInt(`0x${hex}`);
}

function assertChecksum(stored: number, computed: number, table: string): void {
  if (stored === computed) return;
  throw new StorageFailure("corrupt", `table ${table} in raft.db has a wrong checksum; replace this member`);
}
