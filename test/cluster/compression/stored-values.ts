/** Writes compressible values to real members, and inspects how they are stored. */
import BetterSqlite3 from "better-sqlite3";
import { expect } from "vitest";
import { compressible } from "../../support/compressible.js";
import { stateFilePath } from "../../support/files/state-file.js";
import type { Member } from "../../support/member.js";
import { withClient } from "../member-requests.js";

export type Values = Map<string, string>;

/** Writes `count` keys one after another, and returns them. */
export async function fill(member: Member, prefix: string, count: number, length?: number): Promise<Values> {
  const values = new Map(
    Array.from({ length: count }, (_, at) => [`${prefix}/${at}`, compressible(prefix + at, length)]),
  );
  await withClient(member, async (client) => {
    for (const [key, value] of values) await client.put({ key: Buffer.from(key), value: Buffer.from(value) });
  });
  return values;
}

/** Checks that the member serves these values. A diff of the values would be unreadable, so only keys are reported. */
export async function expectValues(member: Member, values: Values): Promise<void> {
  const wrong: string[] = [];
  await withClient(member, async (client) => {
    for (const [key, value] of values) {
      const { kvs } = await client.range({ key: Buffer.from(key) });
      if (Buffer.from(kvs[0]?.value ?? []).toString() !== value) wrong.push(key);
    }
  });
  expect(wrong).toEqual([]);
}

/** Returns HashKV of the latest revision, once the member has applied all acknowledged writes. */
export function hashKv(member: Member): Promise<number> {
  return withClient(member, async (client) => {
    const { header } = await client.range({ key: Buffer.from("any") });
    return (await client.hashKv({ revision: header?.revision ?? 0n })).hash;
  });
}

/** Runs a query with one result on the last commit of the member's state, as `sqlite3` would. */
export function queryState(member: Member, sql: string): unknown {
  const database = new BetterSqlite3(stateFilePath(member), { readonly: true });
  try {
    return database.prepare(sql).pluck().get();
  } finally {
    database.close();
  }
}

export function compressedRows(member: Member): number {
  return Number(queryState(member, "SELECT count(size) FROM rev"));
}
