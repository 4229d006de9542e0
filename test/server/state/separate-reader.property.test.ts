/**
 * Property test of group commit and the lagging key index. The shared memory is tiny, so that merges, slot reuse and overflows happen
 * every few steps. After each step, reading connections must agree with the model.
 */
import { join } from "node:path";
import { afterEach, expect, it, vi } from "vitest";
import type { RangeRequest, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { nextStateFile } from "../../../src/server/sqlite/data-directory-files.js";
import { Database } from "../../../src/server/sqlite/database.js";
import { checkStateFile } from "../../../src/server/state/file/inspect-state-file.js";
import { openStateReader, type StateReaderHandle } from "../../../src/server/state/file/open-reader.js";
import {
  type RecentLimits,
  type RecentMemory,
  Slot,
  sharedRecentMemory,
} from "../../../src/server/state/index/memory.js";
import { decodePair } from "../../../src/server/state/kv/key-value-codec.js";
import type { CommandBody, HashResult, StateReader } from "../../../src/server/state/types.js";
import { fc } from "../../support/fast-check.js";
import { isNightly } from "../../support/settings.js";
import { command, keys, leaseIds, rangeRequest, readOnlyTxn } from "./command-arbitraries.js";
import { latin1, Model, outcome, show, showRange, showTxn, watched } from "./model.js";
import { put, range, StateFixture, tinyLimits, toEnd } from "./state-fixture.js";

afterEach(() => vi.restoreAllMocks());

type Write =
  | { readonly kind: "batch"; readonly commands: readonly CommandBody[] }
  | { readonly kind: "commit" }
  | { readonly kind: "mergeStep" | "compactStep" | "compact"; readonly amount: number };

type Step =
  | Write
  | { readonly kind: "export" | "defragment" | "crash" }
  /** A slow reader begins a new read, which lasts over the following steps. */
  | { readonly kind: "hold"; readonly reader: number }
  /** The writer runs while a reader is descheduled at the given point of beginning its read. */
  | { readonly kind: "deschedule"; readonly point: number; readonly writes: readonly Write[] };

/** The reads that follow a step. `back` is a distance from the newest revision. */
interface Reads {
  readonly request: RangeRequest;
  readonly txn: TxnRequest;
  readonly back: number;
}

/** A put that always succeeds. Many random commands fail or change nothing. */
const plainPut = fc.constantFrom(...keys).map((key): CommandBody => ({ $case: "put", value: put("", "v", { key }) }));
const commands = fc.array(fc.oneof(command, command, plainPut), { minLength: 1, maxLength: 4 });
const write: fc.Arbitrary<Write> = fc.oneof(
  { weight: 8, arbitrary: fc.record({ kind: fc.constant("batch"), commands }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("commit") }) },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constantFrom("mergeStep", "mergeStep", "compactStep", "compact"),
      amount: fc.integer({ min: 1, max: 3 }),
    }),
  },
);
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 16, arbitrary: write },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom("export", "defragment", "crash", "crash") }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("hold"), reader: fc.nat({ max: 1 }) }) },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant("deschedule"),
      point: fc.nat({ max: 5 }),
      writes: fc.array(write, { minLength: 1, maxLength: 5 }),
    }),
  },
);
const reads: fc.Arbitrary<Reads> = fc.record({ request: rangeRequest, txn: readOnlyTxn, back: fc.nat({ max: 7 }) });

/** The expected state after a batch. */
interface Version {
  readonly model: Model;
  readonly hash: HashResult;
}

const everything = range("\0", toEnd);

/** Makes only requests that succeed, because a rejected read ends the reader's snapshot. */
function expectAgreement(reader: StateReader, { model, hash }: Version, { request, txn, back }: Reads): void {
  const past = Math.max(model.revision - back, model.compactRevision, 1);
  const found: unknown[] = [reader.revision(), reader.compactRevision(), reader.hashKv(0)];
  const expected: unknown[] = [model.revision, model.compactRevision, hash];
  for (const revision of [0n, BigInt(past)]) {
    for (const one of [everything, { ...everything, countOnly: true }, request]) {
      found.push(showRange(reader.range({ ...one, revision })));
      expected.push(model.range({ ...one, revision }));
    }
    const { key, rangeEnd, limit, keysOnly } = request;
    const chunk = { ...everything, key, rangeEnd, limit, keysOnly, revision };
    const { pairs, more } = reader.rangeChunk(chunk);
    found.push({ lines: pairs.map(decodePair).map(show), more, count: expect.any(Number) });
    expected.push(model.range(chunk));
  }
  // The events of the compact revision itself depend on the progress of physical compaction.
  const from = Math.max(past, model.compactRevision + 1);
  found.push(showTxn(reader.readTxn(txn).response), watched(reader.changesSince(from, 100)));
  expected.push(model.apply({ $case: "txn", value: txn }).result, [...model.eventsSince(from)]);
  found.push(leaseIds.map((id) => reader.leaseKeys(id).map(latin1)));
  expected.push(leaseIds.map((id) => model.leaseKeys(id)));
  expect(found).toEqual(expected);
}

/** A writer with its reading connections, and the oracles. */
class Member {
  readonly #limits: RecentLimits;
  readonly #model = new Model();
  /** Provides the expected hashes. Its key index is merged after every batch. */
  readonly #reference = new StateFixture();
  readonly #log: Entry[] = [];
  /** By applied index. */
  readonly #versions = new Map<number, Version>();
  #exports = 0;
  #recent: RecentMemory;
  #fixture: StateFixture;
  #reader: StateReaderHandle;
  readonly #slowReaders = new Map<number, { readonly handle: StateReaderHandle; readonly index: number }>();

  constructor(limits: RecentLimits) {
    this.#limits = limits;
    this.#recent = sharedRecentMemory(limits);
    this.#fixture = new StateFixture({ recent: this.#recent, groupCommit: true });
    this.#reader = this.#openReader();
    this.#apply(leaseIds.map((id) => ({ $case: "leaseGrant", value: { id, ttlSeconds: 60n } })));
  }

  /** The reader holds its snapshot until `invalidate` is called. */
  #openReader(): StateReaderHandle {
    const { dir, state } = this.#fixture;
    return openStateReader({ dir, file: state.file, recent: this.#recent, afterIteration: () => undefined });
  }

  get #index(): number {
    return this.#fixture.reader.appliedIndex();
  }

  #expectVersion(reader: StateReader, index: number, queries: Reads): void {
    const version = this.#versions.get(index);
    if (version === undefined) throw new Error(`no batch ends at index ${index}`);
    expect(reader.appliedIndex()).toBe(index);
    expectAgreement(reader, version, queries);
  }

  run(one: Step, queries: Reads): void {
    if (one.kind === "hold") this.#hold(one.reader);
    else if (one.kind === "deschedule") this.#deschedule(one, queries);
    else if (one.kind === "crash") this.#crash(queries);
    else if (one.kind === "export" || one.kind === "defragment") this.#export(one.kind, queries);
    else this.#write(one as Write);
    this.#reader.invalidate("no auth");
    this.#expectVersion(this.#reader.reader, this.#index, queries);
    this.#reader.invalidate("no auth");
    for (const { handle, index } of this.#slowReaders.values()) this.#expectVersion(handle.reader, index, queries);
  }

  #write(one: Write): void {
    const { state } = this.#fixture;
    if (one.kind === "batch") this.#apply(one.commands);
    else if (one.kind === "commit") state.commit();
    else if (one.kind === "compact") {
      const revision = BigInt(this.#model.revision + 1 - one.amount);
      this.#apply([{ $case: "compact", value: { revision, physical: false } }]);
    } else state[one.kind](one.amount);
  }

  #apply(bodies: readonly CommandBody[]): void {
    const entries = bodies.map((body, at) => this.#fixture.entry(body, at + 1));
    this.#log.push(...entries);
    // Events are compared through the watch history, because their previous values depend on later compactions in the batch.
    const results = this.#fixture.state.apply(entries).map((applied) => ({ ...outcome(applied), events: [] }));
    expect(results).toEqual(bodies.map((body) => ({ ...this.#model.apply(body), events: [] })));
    this.#reference.state.apply(entries);
    this.#reference.merge();
    this.#versions.set(this.#index, { model: this.#model.copy(), hash: this.#reference.reader.hashKv(0) });
  }

  #hold(reader: number): void {
    this.#slowReaders.get(reader)?.handle.close();
    this.#slowReaders.set(reader, { handle: this.#openReader(), index: this.#index });
  }

  /** A read begins with a SQLite snapshot and then pins slots. Point 0 follows the snapshot, and each later point follows an attempt to pin. */
  #deschedule({ point, writes }: Step & { kind: "deschedule" }, queries: Reads): void {
    const first = this.#index;
    const holdSnapshot = Reflect.get(Database.prototype, "holdSnapshot");
    const pin = Reflect.get(Slot.prototype, "pin");
    let passed = 0;
    const pass = <T>(result: T): T => {
      if (passed++ === point) for (const one of writes) this.#write(one);
      return result;
    };
    vi.spyOn(Database.prototype, "holdSnapshot").mockImplementation(function (this: Database) {
      return pass(holdSnapshot.call(this));
    });
    vi.spyOn(Slot.prototype, "pin").mockImplementation(function (this: Slot, label) {
      return pass(pin.call(this, label));
    });
    try {
      this.#reader.invalidate("no auth");
      expect(this.#reader.reader.appliedIndex()).toBeGreaterThanOrEqual(first);
    } finally {
      vi.restoreAllMocks();
    }
    this.#expectVersion(this.#reader.reader, this.#reader.reader.appliedIndex(), queries);
  }

  #export(kind: "export" | "defragment", queries: Reads): void {
    const { dir, state } = this.#fixture;
    const file = kind === "export" ? `export-${++this.#exports}.db` : nextStateFile(state.file);
    state.exportTo(join(dir, file));
    if (kind === "export") return this.#expectFile(file, this.#index, queries);
    state.switchFile(file, () => undefined);
    // A thread reads the old file until it is notified, although the writer may already have reused that file's slots.
    const index = this.#index;
    this.#apply([{ $case: "put", value: put("a", "after the switch") }]);
    this.#reader.invalidate("no auth");
    this.#expectVersion(this.#reader.reader, index, queries);
    this.#reader.switchFile(file);
  }

  /** Checks a file as the offline tools read it, without the writer's memory. */
  #expectFile(file: string, index: number | undefined, queries: Reads): void {
    const { dir } = this.#fixture;
    expect(checkStateFile(join(dir, file))).toMatchObject({ kind: "intact" });
    const handle = openStateReader({ dir, file });
    this.#expectVersion(handle.reader, index ?? handle.reader.appliedIndex(), queries);
    handle.close();
  }

  #crash(queries: Reads): void {
    const { file } = this.#fixture.state;
    this.#expectFile(file, undefined, queries);
    this.#recent = sharedRecentMemory(this.#limits);
    const restarted = new StateFixture({ file, recent: this.#recent, groupCommit: true }, this.#fixture);
    this.#stop();
    this.#fixture = restarted;
    this.#reader = this.#openReader();
    const recovered = this.#index;
    this.#expectVersion(this.#reader.reader, recovered, queries);
    restarted.state.apply(this.#log.filter(({ index }) => index > recovered));
  }

  /** The hash covers everything that is saved only by a commit, such as the rolling hash and the timestamps. */
  expectSameAsReference(): void {
    this.#fixture.state.commit();
    expect(this.#fixture.reader.hashAll()).toBe(this.#reference.reader.hashAll());
  }

  #stop(): void {
    for (const { handle } of this.#slowReaders.values()) handle.close();
    this.#slowReaders.clear();
    this.#reader.close();
    this.#fixture.close();
  }

  close(): void {
    this.#stop();
    this.#reference.close();
  }
}

const runs = isNightly ? 500 : 12;

it.each([
  ["that merge often", tinyLimits],
  ["that merge only in explicit steps", { ...tinyLimits, changesMax: 1000, tableBytes: 65_536, pendingBytes: 8192 }],
  ["that a single batch can overflow", { ...tinyLimits, changesMax: 1000, tableBytes: 640, pendingBytes: 256 }],
])("readers agree with the model, with memtables %s", { timeout: 180_000 + runs * 1000 }, (_what, limits) => {
  const history = fc.array(fc.tuple(step, reads), { minLength: 5, maxLength: 60, size: "max" });
  const property = fc.property(history, (steps) => {
    const member = new Member(limits);
    try {
      for (const [one, queries] of steps) member.run(one, queries);
      member.expectSameAsReference();
    } finally {
      member.close();
    }
  });
  fc.assert(property, { numRuns: runs });
});
