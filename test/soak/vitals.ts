/** Measures a member's memory and disk usage. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Member } from "../support/member.js";

export interface Vitals {
  readonly residentBytes: number;
  /** Total size of all write-ahead logs. */
  readonly walBytes: number;
  readonly diskBytes: number;
}

export function measureVitals(member: Member): Vitals {
  const files = readdirSync(member.dataDir, { recursive: true, encoding: "utf8" });
  const sizeBytes = (name: string): number =>
    statSync(join(member.dataDir, name), { throwIfNoEntry: false })?.size ?? 0;
  const sum = (names: readonly string[]): number => names.reduce((bytes, name) => bytes + sizeBytes(name), 0);
  const pages = readFileSync(`/proc/${member.pid}/statm`, "utf8").split(" ")[1];
  return {
    residentBytes: Number(pages) * 4096,
    walBytes: sum(files.filter((name) => name.endsWith("-wal"))),
    diskBytes: sum(files),
  };
}
