/** Checks of one member's state file, whose key index lags behind the history and whose last transaction may be open. */
import { join } from "node:path";
import { decodePair } from "../../../src/server/state/kv/key-value-codec.js";
import type { State } from "../../../src/server/state/types.js";
import { describeRange } from "../../checkers/sequential-model.js";
import { rangeRequest } from "../clients/requests.js";
import type { SimMember } from "../cluster/member.js";
import { inspectDatabase } from "../disk/sqlite.js";
import { Violation } from "../world/world.js";
import { name } from "./raft-checks.js";

const allKeys = rangeRequest("\0", { rangeEnd: new Uint8Array(1) });

/** Returns how far the key index of a file lags, according to its `meta` table. */
export function storedLag(path: string): "none" | "lagging" | "partly merged" {
  const sql = "SELECT k FROM meta WHERE k IN ('indexed_revision', 'merge_key')";
  const found = inspectDatabase(path, (database) => database.prepare(sql).pluck().all()) ?? [];
  return found.includes("merge_key") ? "partly merged" : found.length > 0 ? "lagging" : "none";
}

/** Returns the bytes that compression saves in a file: according to its rows, and according to its `meta` table. */
function storedSavings(path: string): readonly [rows: number, meta: number] {
  const sql = "SELECT total(size - octet_length(kv)), (SELECT total(v) FROM meta WHERE k = 'saved_bytes') FROM rev";
  return inspectDatabase(path, (database) => database.prepare<[], [number, number]>(sql).raw().get()) ?? [0, 0];
}

export class StateChecks {
  private readonly member: SimMember;
  private readonly state: State;

  constructor(member: SimMember, state: State) {
    this.member = member;
    this.state = state;
  }

  get path(): string {
    return join(this.member.dir, this.state.file);
  }

  /** Compares all keys, as the member reads them, with the model's. */
  keysMatch(when: string): void {
    if (this.member.damaged) return;
    const { kvs, count, more } = this.state.reader.range(allKeys);
    this.compare(`its keys ${when}`, describeRange({ kvs, count: BigInt(count), more }));
  }

  /** Checks that the table `cur` alone has all keys, because an earlier release or `sqlite3` reads nothing else. */
  isMerged(path: string, what: string): void {
    if (this.member.damaged) return;
    if (storedLag(path) !== "none")
      throw new Violation("key index", `${name(this.member.id)}: the key index lags in ${what}`);
    const sql = "SELECT rev.kv FROM cur JOIN rev USING (id) WHERE NOT cur.dead ORDER BY cur.key";
    const pairs = inspectDatabase(path, (database) => database.prepare<[], Buffer>(sql).pluck().all()) ?? [];
    const kvs = pairs.map((pair) => decodePair(pair));
    this.compare(`the keys in ${what}`, describeRange({ kvs, count: BigInt(kvs.length), more: false }));
  }

  /** The file must have no open transaction. */
  countsSavedBytes(path: string, when: string): void {
    const [rows, meta] = storedSavings(path);
    if (rows === meta || this.member.damaged) return;
    throw new Violation("saved bytes", `${name(this.member.id)} counts ${meta} saved bytes ${when}, but has ${rows}`);
  }

  /** Checks that a crash now could be recovered from: `rev` must have every revision that the key index lacks. */
  tailIsComplete(): void {
    const sql = `SELECT v, (SELECT count(DISTINCT id >> 20) FROM rev WHERE id >= (v + 1) << 20) FROM meta WHERE k = 'indexed_revision'`;
    const row = inspectDatabase(this.path, (database) => database.prepare<[], [number, number]>(sql).raw().get());
    if (row === undefined || row[0] + row[1] === this.state.reader.revision()) return;
    throw new Violation("key index", `${name(this.member.id)} has deleted changes after its watermark, ${row[0]}`);
  }

  /** Checks that no entry up to `index` is in an open transaction, because the log may now discard those entries. */
  isCommitted(index: number): void {
    if (inspectDatabase(this.path, ({ inTransaction }) => inTransaction) !== true) return;
    throw new Violation("durability", `${name(this.member.id)} reported entry ${index} as durable before its commit`);
  }

  private compare(what: string, found: string): void {
    const { id, shared } = this.member;
    const revision = this.state.reader.revision();
    const expected = shared.history.range(allKeys, revision);
    if (found === expected) return;
    throw new Violation("key index", `${name(id)}: ${what}, at revision ${revision}: ${found}, the model: ${expected}`);
  }
}
