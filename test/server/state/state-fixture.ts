/** Test fixture: a state in a temporary directory, driven with commands as if they came from the Raft log. */

import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import {
  type Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import { WireError } from "../../../proto/status.js";
import { encodeChange } from "../../../src/server/raft/membership.js";
import type { Entry, MembershipChange } from "../../../src/server/raft/types.js";
import { rowChecksum } from "../../../src/server/sqlite/checksum.js";
import { downgradeFile } from "../../../src/server/sqlite/migrate-file.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { checkStateFile, type StateFileSummary } from "../../../src/server/state/file/inspect-state-file.js";
import { openState, type StateOptions } from "../../../src/server/state/file/open-state.js";
import type { RecentLimits } from "../../../src/server/state/index/memory.js";
import { stateSchema } from "../../../src/server/state/schema.js";
import type { Applied, CommandBody, CommandResponse, State, StateReader } from "../../../src/server/state/types.js";

export const clusterId = 0xcdf818194e3a8c32n;
export const memberId = 0x8e9e05c52164694dn;

/** Limits at which a few changes fill a memtable, and a few more fill the slot for uncommitted rows. */
export const tinyLimits: RecentLimits = { changesMax: 6, pairBytesMax: 2 ** 20, tableBytes: 4096, pendingBytes: 1024 };

export function bytes(utf8: string): Uint8Array {
  return new TextEncoder().encode(utf8);
}

export function text(data: Uint8Array): string {
  return new TextDecoder().decode(data);
}

export const none = new Uint8Array(0);
/** The `range_end` that means "no upper bound". */
export const toEnd = Uint8Array.of(0);

type Partial<T> = { readonly [K in keyof T]?: T[K] };

export function put(key: string, value: string, more: Partial<PutRequest> = {}): PutRequest {
  return { ...PutRequest.create(), key: bytes(key), value: bytes(value), ...more };
}

export function del(key: string, rangeEnd: string | Uint8Array = none, prevKv = false): DeleteRangeRequest {
  const end = typeof rangeEnd === "string" ? bytes(rangeEnd) : rangeEnd;
  return { ...DeleteRangeRequest.create(), key: bytes(key), rangeEnd: end, prevKv };
}

export function range(
  key: string,
  rangeEnd: string | Uint8Array = none,
  more: Partial<RangeRequest> = {},
): RangeRequest {
  const end = typeof rangeEnd === "string" ? bytes(rangeEnd) : rangeEnd;
  return { ...RangeRequest.create(), key: bytes(key), rangeEnd: end, ...more };
}

export const op = {
  put: (...args: Parameters<typeof put>): RequestOp => ({ request: { $case: "requestPut", value: put(...args) } }),
  del: (...args: Parameters<typeof del>): RequestOp => ({
    request: { $case: "requestDeleteRange", value: del(...args) },
  }),
  range: (...args: Parameters<typeof range>): RequestOp => ({
    request: { $case: "requestRange", value: range(...args) },
  }),
  txn: (request: Partial<TxnRequest>): RequestOp => ({ request: { $case: "requestTxn", value: txn(request) } }),
};

export function txn(request: Partial<TxnRequest>): TxnRequest {
  return { compare: [], success: [], failure: [], ...request };
}

export function compare(key: string, more: Partial<Compare>): Compare {
  return { result: 0, target: 0, key: bytes(key), targetUnion: undefined, rangeEnd: none, ...more };
}

/** Opens a state in a new temporary directory. {@link StateFixture.close} closes the state and removes the directory. */
export class StateFixture {
  readonly dir = mkdtempSync(join(tmpdir(), "litecd-state-"));
  state: State;
  term = 1;
  readonly #options: Partial<StateOptions>;

  /** The options also apply when the state is reopened. With `crashed`, starts from that fixture's files as `kill -9` would leave them. */
  constructor(options: Partial<StateOptions> = {}, crashed?: StateFixture) {
    if (crashed !== undefined) cpSync(crashed.dir, this.dir, { recursive: true });
    this.#options = options;
    try {
      this.state = this.#open();
    } catch (error) {
      rmSync(this.dir, { recursive: true });
      throw error;
    }
  }

  #open(options: Partial<StateOptions> = {}): State {
    return openState({
      dir: this.dir,
      file: "state-1.db",
      clusterId,
      bootstrap: {
        kind: "initial",
        members: [{ id: memberId, name: "one", peerUrls: ["http://localhost:2380"], clientUrls: [], learner: false }],
      },
      unsafeNoFsync: true,
      ...this.#options,
      ...options,
    });
  }

  get reader(): StateReader {
    return this.state.reader;
  }

  reopen(options: Partial<StateOptions> = {}): void {
    this.state.close();
    this.state = this.#open(options);
  }

  entry(body: CommandBody, offset = 1): Entry {
    const index = this.reader.appliedIndex() + offset;
    const data = encodeCommand({ origin: memberId, boot: 1, sequence: index }, body);
    return { index, term: this.term, kind: "command", data };
  }

  applyBatch(bodies: readonly CommandBody[]): readonly Applied[] {
    return this.state.apply(bodies.map((body, at) => this.entry(body, at + 1)));
  }

  apply(body: CommandBody): Applied {
    const [applied] = this.applyBatch([body]);
    if (applied === undefined) throw new Error("nothing was applied");
    return applied;
  }

  /** Builds a membership change entry. */
  changeEntry(change: MembershipChange, body: CommandBody, offset = 1): Entry {
    const entry = this.entry(body, offset);
    return { ...entry, kind: "change", data: encodeChange(change, entry.data) };
  }

  change(operation: MembershipChange["op"], member: bigint, body: CommandBody): Applied {
    const [applied] = this.state.apply([this.changeEntry({ op: operation, member }, body)]);
    if (applied === undefined) throw new Error("nothing was applied");
    return applied;
  }

  /** Applies a command that must succeed. */
  ok<K extends CommandResponse["kind"]>(body: CommandBody): Extract<CommandResponse, { kind: K }> {
    const { result } = this.apply(body);
    if (result.kind === "failed") throw new WireError(result.status);
    return result.response as Extract<CommandResponse, { kind: K }>;
  }

  put(...args: Parameters<typeof put>): number {
    return this.apply({ $case: "put", value: put(...args) }).result.revision;
  }

  del(...args: Parameters<typeof del>): number {
    return this.ok<"deleteRange">({ $case: "deleteRange", value: del(...args) }).deleted;
  }

  txn(request: Partial<TxnRequest>): Applied {
    return this.apply({ $case: "txn", value: txn(request) });
  }

  grant(id: bigint, ttlSeconds = 60): void {
    this.ok({ $case: "leaseGrant", value: { id, ttlSeconds: BigInt(ttlSeconds) } });
  }

  compact(revision: number): Applied {
    return this.apply({ $case: "compact", value: { revision: BigInt(revision), physical: false } });
  }

  /** Commits, and brings the key index up to date. */
  merge(): void {
    this.state.commit();
    while (this.state.mergeStep(10_000) > 0);
  }

  /** Runs physical compaction to completion. */
  sweep(rowsMax = 3): void {
    while (this.state.compactStep(rowsMax));
  }

  /** Runs a query on the state file through a separate connection and returns the rows. */
  rows(sql: string): unknown[] {
    const database = new BetterSqlite3(join(this.dir, this.state.file), { readonly: true });
    try {
      return database.prepare(sql).raw(true).all();
    } finally {
      database.close();
    }
  }

  /** Returns the pairs of a range as `key=value`, in response order. */
  list(...args: Parameters<typeof range>): string[] {
    return this.reader.range(range(...args)).kvs.map(({ key, value }) => `${text(key)}=${text(value)}`);
  }

  close(): void {
    this.state.close();
    rmSync(this.dir, { recursive: true, force: true });
  }
}

/** Gives a closed file without compressed values the layout of schema 5. */
export function toSchema5(path: string): void {
  downgradeFile("3.9", path, stateSchema);
  const database = new BetterSqlite3(path);
  stateSchema.steps[0]?.forward(database);
  database.exec("DROP TABLE dictionary; PRAGMA user_version = 5");
  const revision = database.prepare<[], number>("SELECT v FROM meta WHERE k = 'revision'").pluck().get();
  const row = ["time_ms_until", BigInt(revision ?? 1)];
  database.prepare("INSERT INTO meta(k, v, crc) VALUES (?, ?, ?)").run(...row, rowChecksum(row));
  database.close();
}

/** Converts a closed file to schema 5, and moves the keys that match `condition` to that schema's staging table `young`. */
export function stageKeys(path: string, condition = "TRUE"): void {
  toSchema5(path);
  const database = new BetterSqlite3(path);
  database.exec(`INSERT INTO young SELECT * FROM cur WHERE ${condition}; DELETE FROM cur WHERE ${condition}`);
  database.close();
}

/** Returns a command's error message, or `undefined` if it succeeded. */
export function failure({ result }: Applied): string | undefined {
  return result.kind === "failed" ? result.status.message : undefined;
}

/** Returns the summary of a file that passes {@link checkStateFile}, otherwise undefined. */
export function inspectStateFile(path: string): StateFileSummary | undefined {
  const checked = checkStateFile(path);
  return checked.kind === "intact" ? checked.facts : undefined;
}
