/** Readers on one thread, while another thread applies batches with group commit, merges the key index and reuses the shared memory. */
import { once } from "node:events";
import { setImmediate } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { SelfCheck } from "../../../src/server/state/checks/self-check.js";
import { openStateReader } from "../../../src/server/state/file/open-reader.js";
import { StateStore } from "../../../src/server/state/file/state-file-connection.js";
import { sharedRecentMemory } from "../../../src/server/state/index/memory.js";
import type { StateReader } from "../../../src/server/state/types.js";
import { isNightly } from "../../support/settings.js";
import { startThread } from "./bundled-thread.js";
import type { GroupWriterData } from "./group-commit-thread.js";
import { clusterId, range, StateFixture, text, tinyLimits } from "./state-fixture.js";

/** Consecutive revisions write keys that are far apart, so that the window has keys on both sides of a merge. */
const keys = Array.from({ length: 31 }, (_, n) => `k${(n * 12) % 31}`);
const windowKeys = 8;

function expectedPairs(revision: number): string[][] {
  const written = Array.from({ length: windowKeys }, (_, back) => revision - back);
  const pairs = written.map((one) => [keys[one % keys.length] ?? "", `${one}`]);
  return pairs.toSorted(([a = ""], [b = ""]) => (a < b ? -1 : 1));
}

/** Checks several kinds of reads against the revision of the reader's snapshot. */
function expectWindow(reader: StateReader, revision: number): void {
  const pairs = (more: Parameters<typeof range>[2]): string[][] =>
    reader.range(range("k", "l", more)).kvs.map(({ key, value }) => [text(key), text(value)]);
  const head = reader.changesSince(revision - 2, 10).map(({ changes }) => changes.at(-1)?.previous()?.modRevision);
  const expected = expectedPairs(revision);
  expect({
    latest: pairs({}),
    last: pairs({ sortOrder: 2, limit: 2n }),
    past: pairs({ revision: BigInt(revision - 5) }),
    count: reader.range(range("k", "l", { countOnly: true })).count,
    get: reader.range(range("head")).kvs[0]?.modRevision,
    leased: reader.leaseKeys(7n).map(text),
    head,
  }).toEqual({
    latest: expected,
    last: expected.toReversed().slice(0, 2),
    past: expectedPairs(revision - 5),
    count: windowKeys,
    get: BigInt(revision),
    leased: expected.map(([key]) => key),
    head: [3, 2, 1].map((back) => BigInt(revision - back)),
  });
}

it("every read sees one whole batch, and misses no batch that was applied before the read began", async () => {
  const fixture = new StateFixture();
  fixture.state.close();
  const { dir } = fixture;
  const recent = sharedRecentMemory({ ...tinyLimits, changesMax: 60, tableBytes: 16_384, pendingBytes: 4096 });
  const [applied, stop] = [new Int32Array(new SharedArrayBuffer(4)), new Int32Array(new SharedArrayBuffer(4))];
  const data: GroupWriterData = { dir, clusterId, recent, keys, windowKeys, applied, stop };
  const ended = once(startThread("group-commit-thread.ts", data), "message");
  // Lets a failure of the writer, or the test's timeout, end a loop.
  const pause = () => Promise.race([ended, setImmediate()]);
  while (Atomics.load(applied, 0) < 20) await pause();
  const open = () => openStateReader({ dir, file: "state-1.db", recent, afterIteration: () => undefined });
  const [fast, slow] = [open(), open()];
  const helper = new StateStore({ dir, file: "state-1.db", mode: "secondary", recent });
  onTestFinished(async () => {
    for (const connection of [fast, slow, helper]) connection.close();
    Atomics.store(stop, 0, 1);
    await ended.finally(() => fixture.close());
  });
  const scrubber = new SelfCheck(helper);
  let revision = 0;
  for (let seen = 0; seen < (isNightly ? 5000 : 300); await pause()) {
    const before = revision;
    // Most races are at the beginning of a read, so begin many more reads than are checked in full.
    for (let read = 0; read < 20; read++) {
      const lowest = Math.max(Atomics.load(applied, 0), revision);
      fast.invalidate("no auth");
      revision = fast.reader.revision();
      if (revision < lowest) throw new Error(`read revision ${revision} after revision ${lowest}`);
    }
    expectWindow(fast.reader, revision);
    if (revision === before) continue;
    helper.readSnapshot(() => scrubber.step(20));
    if (++seen % 25 !== 0) continue;
    expectWindow(slow.reader, slow.reader.revision());
    slow.invalidate("no auth");
    slow.reader.revision();
  }
});
