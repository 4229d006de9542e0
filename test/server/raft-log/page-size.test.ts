/** A running member gives raft.db small pages, if the conversion is cheap and safe. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import type { Entry } from "../../../src/server/raft/types.js";
import { openLogDatabase, openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { Bootstrap, PipelinedLogStore } from "../../../src/server/raft-log/types.js";
import type { Database } from "../../../src/server/sqlite/database.js";

vi.mock("node:fs", { spy: true });

const bootstrap: Bootstrap = {
  kind: "join",
  identity: { clusterId: 9n, memberId: 1n },
  membership: { voters: [1n], learners: [] },
};
const empty = { hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };

let root: string;
let dir: string;
const databases: Database[] = [];

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), "litecd-page-size-"));
  dir = join(root, "member");
  onTestFinished(() => fs.rmSync(root, { recursive: true }));
});

afterEach(() => {
  vi.resetAllMocks();
  for (const database of databases.splice(0)) database.abandon();
});

/** Opens the log as a running member does. */
function start(): { readonly store: PipelinedLogStore; readonly database: Database } {
  const options = { dir, bootstrap, defersSync: true, smallPages: true };
  const database = openLogDatabase(options);
  databases.push(database);
  return { store: openLogStore(options, database), database };
}

function entries(first: number, count: number, bytes = 250): readonly Entry[] {
  return Array.from({ length: count }, (_, at) => {
    return { index: first + at, term: 1, kind: "command", data: Buffer.alloc(bytes, first + at) };
  });
}

/** Leaves a closed log with these entries and standard pages, as an offline command writes it. */
function stopWith(written: readonly Entry[]): void {
  const store = openLogStore({ dir, bootstrap });
  store.append({ ...empty, entries: written });
  store.close();
  expect(storedPageBytes()).toBe(4096);
}

/** Returns the page size in the header of a closed raft.db. */
function storedPageBytes(): number {
  return fs.readFileSync(join(dir, "raft.db")).readUInt16BE(16);
}

function reportFreeBytes(bytes: number): void {
  const real = fs.statfsSync(root);
  vi.mocked(fs.statfsSync).mockReturnValueOnce(Object.assign(real, { blocks: 1, bsize: 1, bavail: bytes }));
}

describe("the page size of raft.db", () => {
  it("is small from the first start", () => {
    for (const count of [0, 100, 200]) {
      const { store, database } = start();
      expect(store.initial.entries).toEqual(entries(1, count));
      expect([database.pragma("page_size"), database.pragma("synchronous")]).toEqual([1024, 1]);
      store.write({ ...empty, entries: entries(count + 1, 100) });
      store.sync();
      store.close();
      expect(storedPageBytes()).toBe(1024);
      expect(fs.readdirSync(dir).toSorted()).toEqual(["raft.db", "raft.sentinel"]);
    }
  });

  it("changes without releasing the directory lock", () => {
    stopWith(entries(1, 100));
    expect(start().database.pragma("page_size")).toBe(1024);
    expect(() => openLogDatabase({ dir })).toThrow("is in use by another litecd process");
  });

  it("stays standard at startup if the log is large", () => {
    stopWith(entries(1, 17, 1024 * 1024));
    expect(start().database.pragma("page_size")).toBe(4096);
  });

  it("stays as it is if the disk is nearly full", () => {
    stopWith(entries(1, 100));
    reportFreeBytes(50_000);
    const { store, database } = start();
    expect(database.pragma("page_size")).toBe(4096);
    expect(store.initial.entries).toEqual(entries(1, 100));
  });
});
