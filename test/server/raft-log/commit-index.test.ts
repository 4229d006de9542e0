/** The sentinel records the commit index, so that a killed member knows which entries it has served. */
import { cpSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { openLogStore, sentinelFile } from "../../../src/server/raft-log/log-store.js";
import { readSentinel } from "../../../src/server/raft-log/sentinel.js";
import type { PipelinedLogStore } from "../../../src/server/raft-log/types.js";
import { batch, newClusterBootstrap, puts } from "../workers/runner-fixture.js";

/** The lengths of the sentinels that earlier releases wrote. */
const oldLengths = { position: 16, ballot: 34 } as const;

function temporaryDirectory(): string {
  const dir = mkdtempSync(join(tmpdir(), "litecd-commit-index-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  return dir;
}

function open(dir: string): PipelinedLogStore {
  const store = openLogStore({ dir, bootstrap: newClusterBootstrap, defersSync: true });
  onTestFinished(() => store.close());
  return store;
}

/** Opens a log with the entries 2 to 10, of which 7 is the last committed one. */
function filledLog() {
  const dir = temporaryDirectory();
  const store = open(dir);
  store.append(batch(puts(2, 9)));
  store.recordCommit(7);
  return { dir, store };
}

/** Copies the files as `kill -9` would leave them, and lets `change` modify the sentinel. */
function killed(dir: string, change: (sentinel: string) => void = () => undefined): string {
  const copy = temporaryDirectory();
  cpSync(dir, copy, { recursive: true });
  change(join(copy, sentinelFile));
  return copy;
}

const commitAfterKill = (...args: Parameters<typeof killed>): number => open(killed(...args)).initial.hardState.commit;

const zeroed = (sentinel: string) => writeFileSync(sentinel, readFileSync(sentinel).fill(0, oldLengths.ballot));

const raised = (sentinel: string) =>
  writeFileSync(sentinel, readFileSync(sentinel).fill(9, oldLengths.ballot, oldLengths.ballot + 1));

it("survives a kill, and never falls", () => {
  const { dir, store } = filledLog();
  expect(commitAfterKill(dir)).toBe(7);
  store.recordCommit(5);
  store.append(batch(puts(8, 1), { truncateFrom: 8 }));
  expect(commitAfterKill(dir)).toBe(7);
});

it("never exceeds the durable log", () => {
  const { dir, store } = filledLog();
  store.write(batch(puts(11, 5)));
  store.recordCommit(13);
  expect(readSentinel(join(dir, sentinelFile))).toMatchObject({ index: 10, commit: 10 });
  store.sync();
  expect(readSentinel(join(dir, sentinelFile))).toMatchObject({ index: 15, commit: 13 });
});

it("is stored in the log by the next start, so a power loss cannot take it back", () => {
  const restarted = killed(filledLog().dir);
  open(restarted);
  expect(commitAfterKill(restarted, (sentinel) => rmSync(sentinel))).toBe(7);
});

it.each(Object.values(oldLengths))(
  "is missing from a sentinel of %i bytes, which still opens and is extended",
  (length) => {
    const dir = killed(filledLog().dir, (sentinel) => truncateSync(sentinel, length));
    const store = open(dir);
    expect(store.initial.hardState.commit).toBe(1);
    store.recordCommit(9);
    expect(commitAfterKill(dir)).toBe(9);
  },
);

it("is ignored if a power loss has kept the sentinel's new length without its data", () => {
  expect(commitAfterKill(filledLog().dir, zeroed)).toBe(1);
});

it("is protected by a checksum", () => {
  expect(() => commitAfterKill(filledLog().dir, raised)).toThrow("is damaged");
});
