/** Tests the in-memory Raft log, including against a naive model of a log and a lagging disk. */

import { describe, expect, it } from "vitest";
import { RaftLog } from "../../../src/server/raft/in-memory-log.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { fc } from "../../support/fast-check.js";
import { entry, limits, restored, terms } from "./support.js";

function openLog(changes: Parameters<typeof restored>[1] = {}): RaftLog {
  return new RaftLog(restored([1n], changes));
}

describe("writes in flight", () => {
  it("an entry that is replaced while its write is in flight is not durable when that write completes", () => {
    const log = openLog();
    log.merge(terms(1, 1, 1));
    log.beginWrite(1);
    log.merge([entry(2, 2)]);
    log.beginWrite(2);
    log.completeWrite(1);
    expect(log.stable).toBe(1);
    log.completeWrite(2);
    expect(log.stable).toBe(2);
  });

  it("a replaced entry is not durable even if the same entry is appended again in the meantime", () => {
    const log = openLog();
    log.merge(terms(1, 1));
    log.beginWrite(1);
    log.merge([entry(2, 2)]);
    log.beginWrite(2);
    // The leader of term 3 never saw 2@2 and sends 2@1 again.
    log.merge([entry(2, 1)]);
    log.beginWrite(3);
    log.completeWrite(1);
    expect(log.stable).toBe(1);
    log.completeWrite(2);
    expect(log.stable).toBe(1);
    log.completeWrite(3);
    expect(log.stable).toBe(2);
  });

  it("a write that completes out of order stops the member", () => {
    const log = openLog();
    log.merge(terms(1));
    log.beginWrite(1);
    expect(() => log.completeWrite(2)).toThrow("log writes must become durable in order");
  });

  it("a truncation of entries that were never written does not reach the disk", () => {
    const log = openLog();
    log.merge(terms(1, 1));
    log.merge([entry(2, 2)]);
    expect(log.beginWrite(1)).toMatchObject({ truncateFrom: undefined, entries: [{ term: 1 }, { index: 2, term: 2 }] });
  });
});

describe("limits", () => {
  it("a slice contains as many entries as fit, and at least one", () => {
    const log = openLog();
    log.merge(["aaaa", "bbbb", "cccc"].map((value, offset) => entry(offset + 1, 1, value)));
    const count = (bytesMax: number): number => log.slice({ from: 1, to: 3 }, bytesMax).length;
    expect([0, 4, 7, 8, 11, 12, 100].map(count)).toEqual([1, 1, 1, 2, 2, 3, 3]);
    expect(log.slice({ from: 3, to: 3 }, 0)).toHaveLength(1);
  });

  it("bytes are counted over any range, including after a compaction", () => {
    const log = openLog({
      applied: 2,
      entries: ["a", "bb", "ccc", "dddd"].map((value, at) => entry(at + 1, 1, value)),
    });
    expect([log.bytesBetween(0, 4), log.bytesBetween(1, 3), log.bytesBetween(2, 2)]).toEqual([10, 5, 0]);
    log.compact(2);
    expect([log.bytesBetween(2, 4), log.bytesBetween(3, 4)]).toEqual([7, 4]);
  });
});

const installed = { index: 2, term: 2, membership: { voters: [1n], learners: [] }, file: "state" };

describe("invariant violations", () => {
  it.each<[string, (log: RaftLog) => unknown, string]>([
    ["a gap", (log) => log.append(entry(9, 2)), "log indexes must be contiguous"],
    ["a decreasing term", (log) => log.append(entry(5, 1)), "log terms must not decrease"],
    ["a commit beyond the log", (log) => log.commitTo(5), "the commit index must not exceed the last log index"],
    ["overwriting a committed entry", (log) => log.merge([entry(2, 2)]), "committed entry"],
    [
      "reading entries beyond the log",
      (log) => log.slice({ from: 4, to: 5 }, 1),
      "the requested entries must not be beyond the last log index",
    ],
    [
      "reading compacted entries",
      (log) => log.slice({ from: 0, to: 1 }, 1),
      "the requested entries must not be compacted",
    ],
    [
      "a compaction beyond the applied index",
      (log) => log.compact(2),
      "the compaction index must not exceed the applied index",
    ],
    [
      "applying entries that were not handed to the state machine",
      (log) => log.appliedTo(2),
      "must have been handed to the state machine",
    ],
    [
      "a snapshot that is not ahead of the commit index",
      (log) => log.install(installed),
      "must be ahead of the commit index",
    ],
    ["a decreasing applied index", (log) => log.appliedTo(0), "the applied index must not decrease"],
  ])("%s stops the member", (_name, work, message) => {
    const hardState = { term: 2, vote: undefined, commit: 2 };
    const log = openLog({ hardState, entries: terms(1, 1, 2, 2), applied: 1 });
    expect(() => work(log)).toThrow(message);
  });

  it.each<[string, Parameters<typeof restored>[1], string]>([
    [
      "an applied index beyond the log",
      { entries: terms(1), applied: 2 },
      "the applied index must not exceed the last log index",
    ],
    [
      "a log that starts beyond the applied index",
      { firstIndex: 5, previousTerm: 1, applied: 3 },
      "compacted beyond the applied index",
    ],
    [
      "a lost log tail",
      { hardState: { term: 1, vote: 1n, commit: 3 }, entries: terms(1) },
      "the stored commit index must not exceed the last log index",
    ],
    ["a gap in the log", { entries: [entry(1, 1), entry(3, 1)] }, "log indexes must be contiguous"],
  ])("at boot, %s stops the member", (_name, changes, message) => {
    expect(() => openLog(changes)).toThrow(message);
  });
});

type Step =
  | { readonly kind: "merge"; readonly back: number; readonly count: number; readonly newTerm: boolean }
  | {
      readonly kind: "write" | "complete" | "commit" | "apply" | "applied" | "compact" | "install";
      readonly share: number;
    };

/** A slow but obviously correct model: the log is an array, and the pending writes are a queue of full copies of it. */
class Model {
  log: Entry[] = [];
  disk: Entry[] = [];
  writes: { readonly id: number; readonly after: Entry[]; readonly install: number | undefined }[] = [];
  /** Index of a snapshot that is not part of a write yet. */
  install: number | undefined;
  commit = 0;
  applied = 0;
  compacted = 0;

  get installing(): boolean {
    return this.install !== undefined || this.writes.some(({ install }) => install !== undefined);
  }

  /** Length of the log prefix that is on disk, comparing entries by identity. */
  get stable(): number {
    let index = 0;
    while (index < this.log.length && this.disk[index] === this.log[index]) index += 1;
    return index;
  }
}

class Pair {
  readonly log = openLog();
  readonly model = new Model();
  #disk: Entry[] = [];
  #term = 1;
  #writeId = 0;
  #applying: number | undefined;

  run(step: Step): void {
    switch (step.kind) {
      case "merge":
        return this.#merge(step);
      case "write":
        return this.#write();
      case "complete":
        return this.#complete();
      case "commit":
        return this.#commit(step.share);
      case "apply":
        return this.#apply();
      case "applied":
        return this.#applied();
      case "compact":
        return this.#compact(step.share);
      case "install":
        return this.#install(step.share);
    }
  }

  #merge({ back, count, newTerm }: Extract<Step, { kind: "merge" }>): void {
    const { model } = this;
    const from = Math.max(model.commit, model.log.length - back);
    if (newTerm || from < model.log.length) this.#term += 1;
    const added = Array.from({ length: count }, (_none, offset) => entry(from + offset + 1, this.#term));
    if (count > 0) model.log = [...model.log.slice(0, from), ...added];
    this.log.merge(added);
  }

  #write(): void {
    if (!this.log.dirty) return;
    this.#writeId += 1;
    const write = this.log.beginWrite(this.#writeId);
    // After performing the write, the disk must contain the current log, or the log up to the installed snapshot.
    const { model } = this;
    expect(write.install?.index).toBe(model.install);
    if (model.install !== undefined) this.#disk = model.log.slice(0, model.install);
    if (write.truncateFrom !== undefined) this.#disk = this.#disk.slice(0, write.truncateFrom - 1);
    for (const added of write.entries) {
      expect(added.index).toBe(this.#disk.length + 1);
      this.#disk.push(added);
    }
    expect(this.#disk).toEqual(model.log.slice(0, model.install));
    model.writes.push({ id: this.#writeId, after: [...this.#disk], install: model.install });
    model.install = undefined;
  }

  #complete(): void {
    const write = this.model.writes.shift();
    if (write === undefined) return;
    this.model.disk = write.after;
    this.log.completeWrite(write.id);
    if (write.install !== undefined) this.model.applied = write.install;
  }

  #commit(share: number): void {
    const { model } = this;
    const index = model.commit + Math.floor((share * (model.log.length - model.commit + 1)) / 101);
    expect(this.log.commitTo(index)).toBe(index > model.commit);
    model.commit = index;
  }

  #apply(): void {
    const { model } = this;
    const apply = this.log.nextApply({ ...limits, applyEntriesMax: 3 });
    const last = Math.min(model.commit, this.log.stable, model.applied + 3);
    if (this.#applying !== undefined || last <= model.applied || model.installing) {
      expect(apply).toBeUndefined();
      return;
    }
    expect(apply).toEqual({ first: model.applied + 1, last, entries: model.log.slice(model.applied, last) });
    this.#applying = last;
  }

  #applied(): void {
    if (this.#applying === undefined) return;
    this.log.appliedTo(this.#applying);
    this.model.applied = Math.max(this.model.applied, this.#applying);
    this.#applying = undefined;
  }

  #compact(share: number): void {
    const { model } = this;
    const index = Math.floor((share * model.applied) / 100);
    this.log.compact(index);
    model.compacted = Math.max(model.compacted, index);
  }

  /** Installs a snapshot slightly beyond the commit index, covering entries that this member may never have seen. */
  #install(share: number): void {
    const { model } = this;
    this.#term += 1;
    const index = model.commit + 1 + (share % 4);
    const unseen = Array.from({ length: index - model.commit }, (_none, offset) =>
      entry(model.commit + offset + 1, this.#term),
    );
    this.log.install({ index, term: this.#term, membership: { voters: [1n], learners: [] }, file: `${index}` });
    model.log = [...model.log.slice(0, model.commit), ...unseen];
    model.commit = index;
    model.compacted = index;
    model.install = index;
  }

  check(): void {
    const { log, model } = this;
    expect(log.lastIndex).toBe(model.log.length);
    expect(log.firstIndex).toBe(model.compacted + 1);
    expect(log.lastTerm).toBe(model.log.at(-1)?.term ?? 0);
    expect(log.commit).toBe(model.commit);
    expect(log.applied).toBe(model.applied);
    expect(log.installing).toBe(model.installing);
    // The log may underestimate the durable index (when an entry was replaced and restored), but must never overestimate it.
    expect(log.stable).toBeLessThanOrEqual(model.stable);
    if (model.writes.length === 0 && !log.dirty) expect(log.stable).toBe(model.log.length);
    for (let index = 0; index <= model.log.length + 1; index += 1) {
      const expected = index < model.compacted ? undefined : index === 0 ? 0 : model.log[index - 1]?.term;
      expect(log.term(index)).toBe(expected);
    }
  }
}

describe("any sequence of appends, conflicts, writes, commits, applies, compactions and snapshots", () => {
  const share = fc.integer({ min: 0, max: 100 });
  const step: fc.Arbitrary<Step> = fc.oneof(
    { weight: 1, arbitrary: fc.record({ kind: fc.constant("install" as const), share }) },
    {
      weight: 4,
      arbitrary: fc.record({
        kind: fc.constant("merge" as const),
        back: fc.integer({ min: 0, max: 4 }),
        count: fc.integer({ min: 0, max: 4 }),
        newTerm: fc.boolean(),
      }),
    },
    { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom("write" as const, "complete" as const), share }) },
    {
      weight: 3,
      arbitrary: fc.record({
        kind: fc.constantFrom("commit" as const, "apply" as const, "applied" as const, "compact" as const),
        share,
      }),
    },
  );

  it("leaves the log and the disk equal to the model", () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 80 }), (steps) => {
        const pair = new Pair();
        for (const each of steps) {
          pair.run(each);
          pair.check();
        }
      }),
      { numRuns: 300 },
    );
  });
});
