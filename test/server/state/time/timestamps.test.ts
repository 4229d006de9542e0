/** Tests of revision timestamps and authors: which revisions a time mark in the log applies to, wrong clocks, and compaction. */

import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { rowChecksum } from "../../../../src/server/sqlite/checksum.js";
import type { Caller } from "../../../../src/server/state/auth/auth-types.js";
import { encodeCommand, encodeTimeMark } from "../../../../src/server/state/command-codec.js";
import { restoreState } from "../../../../src/server/state/file/restore.js";
import { packSpan } from "../../../../src/server/state/time/timestamp-milliseconds.js";
import type { CommandBody } from "../../../../src/server/state/types.js";
import { AuthFixture } from "../auth/auth-fixture.js";
import { bytes, clusterId, memberId, none, put, StateFixture, toEnd, toSchema5 } from "../state-fixture.js";

/** 2027-01-01T00:00:00Z, in Unix seconds. */
const newYear = 1_798_761_600;

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => fixture.close());

function mark(seconds: number): void {
  fixture.ok({ $case: "timeMark", value: { seconds: BigInt(seconds) } });
}

function newTerm(): void {
  fixture.term += 1;
  fixture.state.apply([
    { index: fixture.reader.appliedIndex() + 1, term: fixture.term, kind: "noop", data: new Uint8Array(0) },
  ]);
}

function applyAs(caller: Caller, body: CommandBody): void {
  const entry = fixture.entry(body);
  const request = { origin: memberId, boot: 1, sequence: entry.index };
  fixture.state.apply([{ ...entry, data: encodeCommand(request, body, caller) }]);
}

/** Formats each revision as `revision: time`, followed by a question mark if the time is uncertain, and by the author if there is one. */
function times(...revisions: number[]): string[] {
  return revisions.map((revision) => {
    const result = fixture.reader.timestamp({ key: bytes("\0"), rangeEnd: toEnd, revision, position: 0 });
    if (result.kind !== "found") return `${revision}: ${result.kind}`;
    const { seconds, isDoubtful, user, lease } = result.timestamp;
    const time = seconds === 0 ? "never" : `+${seconds - newYear}`;
    return `${revision}: ${time}${isDoubtful ? "?" : ""}${user === "" ? "" : ` ${user}`}${lease === 0n ? "" : ` lease ${lease}`}`;
  });
}

/** Formats the newest revision at a given time. */
function newestAt(seconds: number): string {
  const { revision, isDoubtful, earliestSeconds } = fixture.reader.revisionAt(newYear + seconds);
  const earliest = earliestSeconds === 0 ? "never" : `+${earliestSeconds - newYear}`;
  return revision === 0 ? `none, from ${earliest} on` : `${revision}${isDoubtful ? "?" : ""}`;
}

describe("a time mark", () => {
  it("timestamps all following revisions until the next mark", () => {
    mark(newYear);
    fixture.put("a", "1");
    fixture.put("a", "2");
    mark(newYear + 5);
    fixture.put("a", "3");
    expect(times(2, 3, 4)).toEqual(["2: +0", "3: +0", "4: +5"]);
    expect([-1, 0, 4, 5, 100].map(newestAt)).toEqual(["none, from +0 on", "3", "3", "4", "4"]);
    expect(fixture.rows("SELECT first, time FROM moment")).toEqual([
      [2, newYear],
      [4, newYear + 5],
    ]);
  });

  it("also timestamps earlier writes of its own term, but not those of previous terms", () => {
    mark(newYear);
    fixture.put("a", "1");
    newTerm();
    fixture.put("a", "2");
    newTerm();
    fixture.put("a", "3");
    fixture.put("a", "4");
    expect(times(2, 3, 4)).toEqual(["2: +0", "3: never?", "4: never?"]);
    mark(newYear + 60);
    fixture.reopen();
    fixture.put("a", "5");
    expect(times(2, 3, 4, 5, 6)).toEqual(["2: +0", "3: never?", "4: +60", "5: +60", "6: +60"]);
    expect([59, 60].map(newestAt)).toEqual(["2?", "6"]);
  });

  it("survives reopening the state", () => {
    mark(newYear);
    fixture.put("a", "1");
    fixture.reopen();
    fixture.put("a", "2");
    expect(times(2, 3)).toEqual(["2: +0", "3: +0"]);
  });
});

describe("the author of a revision", () => {
  it("is the user who made the request, or the lease that expired", () => {
    mark(newYear);
    fixture.grant(7n);
    fixture.put("a", "1", { lease: 7n });
    applyAs({ kind: "user", name: "ada", authRevision: 1 }, { $case: "put", value: put("b", "1") });
    applyAs({ kind: "user", name: "ada", authRevision: 1 }, { $case: "put", value: put("b", "2") });
    applyAs({ kind: "server" }, { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: BigInt(fixture.term) } });
    expect(times(2, 3, 4, 5)).toEqual(["2: +0", "3: +0 ada", "4: +0 ada", "5: +0 lease 7"]);
    expect(fixture.rows("SELECT count(*) FROM moment")).toEqual([[3]]);
  });

  it("is not returned for a key range that the revision did not change", () => {
    mark(newYear);
    fixture.put("b", "1");
    const query = (key: string, rangeEnd: Uint8Array) =>
      fixture.reader.timestamp({ key: bytes(key), rangeEnd, revision: 2, position: 0 }).kind;
    expect([query("b", none), query("a", toEnd), query("a", none), query("c", toEnd), query("a", bytes("b"))]).toEqual([
      "found",
      "found",
      "none",
      "none",
      "none",
    ]);
  });

  it("is returned only to users who may read the keys", () => {
    const authFixture = new AuthFixture();
    try {
      authFixture.enable();
      for (const key of ["a", "c"]) authFixture.as(authFixture.user("root"), { $case: "put", value: put(key, "1") });
      const query = (key: string, revision: number) =>
        authFixture.reader.timestamp(
          { key: bytes(key), rangeEnd: none, revision, position: 0 },
          authFixture.user("alice"),
        ).kind;
      expect([query("a", 2), query("a", 3)]).toEqual(["found", "none"]);
      expect(() => query("c", 3)).toThrow("permission denied");
    } finally {
      authFixture.close();
    }
  });

  it("is looked up in pages if the revision has very many changes", () => {
    mark(newYear);
    const keys = Array.from({ length: 2500 }, (_, at) => `k${String(at).padStart(4, "0")}`);
    for (let from = 0; from < keys.length; from += 100) {
      const success = keys.slice(from, from + 100).map((key) => ({
        request: { $case: "requestPut", value: put(key, "") } as const,
      }));
      fixture.txn({ success });
    }
    fixture.del("k", toEnd);
    const revision = fixture.reader.revision();
    const kinds: string[] = [];
    for (let position = 0; ; ) {
      const result = fixture.reader.timestamp({ key: bytes("k2400"), rangeEnd: none, revision, position });
      kinds.push(result.kind);
      if (result.kind !== "more") break;
      ({ position } = result);
    }
    expect(kinds).toEqual(["more", "more", "found"]);
  });
});

describe("a wrong clock", () => {
  it("has its timestamps marked uncertain once it jumps back, and later timestamps are reliable again", () => {
    const year2100 = 4_102_444_800;
    mark(newYear);
    fixture.put("a", "1");
    mark(year2100);
    fixture.put("a", "2");
    mark(year2100 + 60);
    fixture.put("a", "3");
    mark(newYear + 90);
    fixture.put("a", "4");
    mark(newYear + 91);
    fixture.put("a", "5");
    expect(times(2, 3, 4, 5, 6)).toEqual([
      "2: +0",
      `3: +${year2100 - newYear}?`,
      `4: +${year2100 + 60 - newYear}?`,
      "5: +90",
      "6: +91",
    ]);
    expect([89, 90, 91].map(newestAt)).toEqual(["2?", "5", "6"]);
  });

  it("has its timestamps marked uncertain immediately if it is behind a longer run of earlier timestamps", () => {
    for (const second of [0, 10, 20, 30]) {
      mark(newYear + second);
      fixture.put("a", "");
    }
    mark(newYear + 15);
    fixture.put("a", "");
    mark(946_684_800);
    fixture.put("a", "");
    mark(newYear + 40);
    fixture.put("a", "");
    expect(times(5, 6, 7, 8)).toEqual(["5: +30", "6: +15?", `7: +${946_684_800 - newYear}?`, "8: +40"]);
    expect([29, 30, 39, 40].map(newestAt)).toEqual(["4", "5?", "5?", "8"]);
  });

  it("on a new leader may lag slightly, and timestamps hold their value until it catches up", () => {
    mark(newYear + 10);
    fixture.put("a", "1");
    mark(newYear + 8);
    fixture.put("a", "2");
    mark(newYear + 11);
    fixture.put("a", "3");
    expect(times(2, 3, 4)).toEqual(["2: +10", "3: +10", "4: +11"]);
  });
});

describe("compaction", () => {
  it("removes the timestamps of fully compacted revisions, and does not substitute others for them", () => {
    for (let second = 0; second < 6; second++) {
      mark(newYear + second);
      fixture.put(second === 1 ? "kept" : "a", String(second));
    }
    fixture.compact(6);
    expect(times(2, 3, 4, 5, 6, 7)).toEqual(["2: none", "3: +1", "4: none", "5: none", "6: +4", "7: +5"]);
    expect([3, 4, 5].map(newestAt)).toEqual(["none, from +4 on", "6", "7"]);
    const hash = fixture.reader.hashAll();
    fixture.sweep(1);
    expect(fixture.rows("SELECT time FROM moment").flat()).toEqual([1, 4, 5].map((second) => newYear + second));
    expect(times(2, 3, 4, 5, 6, 7)).toEqual(["2: none", "3: +1", "4: none", "5: none", "6: +4", "7: +5"]);
    expect(fixture.reader.hashAll()).toBe(hash);
    fixture.put("kept", "");
    fixture.compact(8);
    fixture.sweep(1);
    expect(fixture.rows("SELECT first FROM moment").flat()).toEqual([7]);
  });

  it("does not affect which timestamps are considered uncertain", () => {
    const other = new StateFixture();
    const steps = [0, 10, 20, 5000, 5010, 40, 50, 60];
    try {
      const results = [fixture, other].map((each) => {
        for (const second of steps) {
          each.ok({ $case: "timeMark", value: { seconds: BigInt(newYear + second) } });
          each.put("a", "");
          if (each.reader.revision() === 5) each.compact(5);
          if (each === fixture) each.sweep(1);
        }
        return each.reader.hashAll();
      });
      expect(results[0]).toBe(results[1]);
    } finally {
      other.close();
    }
  });
});

describe("the cluster version", () => {
  it("stops timestamp recording while an older litecd may be a member, and restarts it afterwards", () => {
    const version = (to: string) => fixture.ok({ $case: "clusterVersionSet", value: { version: to } });
    mark(newYear);
    fixture.put("a", "1");
    version("3.7.0");
    fixture.put("a", "2");
    expect(times(2, 3)).toEqual(["2: never?", "3: never?"]);
    expect([newestAt(0), newestAt(100)]).toEqual(["none, from never on", "none, from never on"]);
    version("3.8.0");
    fixture.put("a", "3");
    mark(newYear + 70);
    expect(times(2, 3, 4)).toEqual(["2: never?", "3: never?", "4: +70"]);
    expect([newestAt(69), newestAt(70)]).toEqual(["none, from +70 on", "4"]);
  });
});

function restore(file: string): void {
  fixture.state.exportTo(join(fixture.dir, file));
  restoreState({ dir: fixture.dir, file, clusterId, members: [], bumpRevision: 0n });
  fixture.reopen({ file, bootstrap: undefined });
}

describe("millisecond timestamps", () => {
  const newYearMs = newYear * 1000;

  /** `seconds` is 0 if the leader does not trust its clock. */
  function markAt(ms: number, { spanMs = 1, seconds = newYear + Math.floor(ms / 1000) } = {}): void {
    const entry = fixture.entry({ $case: "timeMark", value: { seconds: 0n } });
    const span = packSpan({ startMs: newYearMs + ms, spanMs });
    fixture.state.apply([
      { ...entry, data: encodeTimeMark({ origin: memberId, boot: 1, sequence: 1 }, { seconds, span }) },
    ]);
  }

  function putAt(...all: number[]): void {
    for (const ms of all) {
      markAt(ms);
      fixture.put("a", "");
    }
  }

  const query = (ms: number) => fixture.reader.revisionAt(newYear + Math.floor(ms / 1000), ms % 1000);

  /** The revision, or `a..b` if the revisions after a, up to b, may be later than the time. */
  function at(ms: number): string {
    const { revision, orderedRevision } = query(ms);
    return revision === orderedRevision ? `${revision}` : `${orderedRevision}..${revision}`;
  }

  const backupEnd = (ms: number): number | undefined => {
    const { gap } = query(ms);
    return gap && gap.fromMs - newYearMs;
  };

  it("separate the writes of one second, and report those whose order is not known", () => {
    putAt(100, 1200, 1300);
    markAt(1400, { spanMs: 20 });
    fixture.reopen();
    fixture.put("a", "");
    fixture.put("a", "");
    const queryTimes = [99, 101, 1199, 1200, 1201, 1399, 1400, 1419, 1420, 2000];
    expect(queryTimes.map(at)).toEqual(["0", "2", "2", "2..3", "3", "4", "4..6", "4..6", "6", "6"]);
    expect(query(99)).toMatchObject({ earliestSeconds: newYear, earliestMilliseconds: 100 });
    expect(fixture.reader.revisionAt(newYear + 1)).toMatchObject({ revision: 6, orderedRevision: 2 });
  });

  it("are unknown for proposals of a leader on an older release, but not earlier than those of the previous revision", () => {
    putAt(100, 300);
    newTerm();
    fixture.put("a", "");
    mark(newYear);
    fixture.put("a", "");
    expect([99, 200, 500].map(at)).toEqual(["0", "2", "3..5"]);
  });

  it.each([false, true])("of a new leader's first mark apply to its earlier proposals (restart: %s)", (restarts) => {
    putAt(100, 300);
    newTerm();
    fixture.put("a", "");
    fixture.put("a", "");
    if (restarts) fixture.reopen();
    markAt(500, { spanMs: 10 });
    putAt(700);
    expect([200, 499, 500, 509, 510, 701].map(at)).toEqual(["2", "3", "3..5", "3..5", "5", "6"]);
  });

  it("of a span without a length are uncertain until the end of the second", () => {
    putAt(100);
    newTerm();
    fixture.put("a", "");
    markAt(500, { spanMs: 0 });
    expect([499, 500, 999, 1000].map(at)).toEqual(["2", "2..3", "2..3", "3"]);
  });

  it("are unknown for revisions that an older release applied to the same file", () => {
    putAt(100);
    fixture.put("a", "");
    fixture.state.close();
    const path = join(fixture.dir, fixture.state.file);
    toSchema5(path);
    const database = new BetterSqlite3(path);
    const crc = rowChecksum(["time_ms_until", 2n]);
    database.prepare("UPDATE meta SET v = ?, crc = ? WHERE k = 'time_ms_until'").run(2n, crc);
    database.close();
    fixture.reopen();
    expect(at(200)).toBe("2..3");
    fixture.put("a", "");
    putAt(300);
    expect([200, 400].map(at)).toEqual(["2..4", "2..5"]);
  });

  it("do not change the state hash, so it matches that of an older release", () => {
    const other = new StateFixture();
    try {
      for (const ms of [100, 200]) {
        putAt(ms);
        other.ok({ $case: "timeMark", value: { seconds: BigInt(newYear) } });
        other.put("a", "");
      }
      expect(fixture.reader.hashAll()).toBe(other.reader.hashAll());
    } finally {
      other.close();
    }
  });

  it("are deleted by compaction, which changes no result", () => {
    putAt(100, 200, 300, 400);
    fixture.compact(4);
    const results = [299, 301, 401].map(at);
    expect(results).toEqual(["0", "4", "5"]);
    fixture.sweep(1);
    expect([299, 301, 401].map(at)).toEqual(results);
    expect(fixture.rows("SELECT first FROM moment_ms").flat()).toEqual([4, 5]);
  });

  it("keep the reading of a clock that the leader did not trust, as uncertain", () => {
    putAt(10_000);
    markAt(-3_600_000, { seconds: 0 });
    fixture.put("a", "");
    putAt(12_000);
    expect(times(2, 3, 4)).toEqual(["2: +10", "3: +-3600?", "4: +12"]);
    expect([-1000, 11].map(newestAt)).toEqual(["none, from +10 on", "2?"]);
  });

  it("show where the history of a restored backup ends, after each restore", () => {
    putAt(100, 200);
    restore("state-2.db");
    expect([150, 201, 9000].map(backupEnd)).toEqual([undefined, 200, 200]);
    putAt(5000, 6000);
    restore("state-3.db");
    markAt(8000);
    expect([4999, 5000, 5500, 7000, 8000].map(backupEnd)).toEqual([200, undefined, undefined, 6000, undefined]);
  });
});
