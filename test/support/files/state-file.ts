/** Reads a member's state file as `sqlite3` would, to find out in which state a kill or a stop left it. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import type { Member } from "../member.js";

/** The last SQLite commit of a state file. */
export interface StoredState {
  readonly revision: number;
  /** Whether the key index lacks some changes. */
  readonly isLagging: boolean;
  /** Whether a merge has written some of its keys, but not all. */
  readonly isPartlyMerged: boolean;
  /** Number of keys in the key index, without the deleted keys. */
  readonly indexedKeys: number;
}

/** Returns the path of the state file. The member must not be switching to another file. */
export function stateFilePath({ dataDir }: Member): string {
  const dir = join(dataDir, "member");
  const names = readdirSync(dir).filter((name) => /^state-\d+\.db$/.test(name));
  if (names.length !== 1) throw new Error(`expected one state file in ${dir}, but found ${names.length}`);
  return join(dir, String(names[0]));
}

/** The member may be running. The connection is read-only, so a killed member's WAL stays as it is. */
export function readStoredState(member: Member): StoredState {
  const database = new BetterSqlite3(stateFilePath(member), { readonly: true });
  try {
    const sql = `SELECT (SELECT v FROM meta WHERE k = 'revision'), (SELECT count(*) FROM meta WHERE k = 'indexed_revision'),
      (SELECT count(*) FROM meta WHERE k = 'merge_key'), (SELECT count(*) FROM cur WHERE NOT dead)`;
    const [revision, lagging, merging, keys] = database.prepare(sql).raw().get() as (number | null)[];
    return { revision: revision ?? 1, isLagging: lagging === 1, isPartlyMerged: merging === 1, indexedKeys: keys ?? 0 };
  } finally {
    database.close();
  }
}
