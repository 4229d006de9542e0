/** The bytes read at a read point are those that SQLite itself sees there, whatever is written and checkpointed afterwards. */
import { closeSync, openSync, statSync } from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { PageReader, pageBytes } from "../../../../src/server/workers/page-reader.js";
import { seededRandom } from "../../replica/in-memory-fakes.js";
import { del, StateFixture } from "../state-fixture.js";

let fixture: StateFixture;
let path: string;
let other: BetterSqlite3.Database;
let files: { database: number; wal: number };

beforeEach(() => {
  fixture = new StateFixture();
  path = join(fixture.dir, "state-1.db");
  other = new BetterSqlite3(path);
  files = { database: openSync(path, "r"), wal: openSync(`${path}-wal`, "r") };
});

afterEach(() => {
  other.close();
  fixture.close();
  for (const descriptor of Object.values(files)) closeSync(descriptor);
});

function hold() {
  const held = fixture.state.holdReadPoint();
  if (held === undefined) throw new Error("no read point");
  const expected = other.serialize().fill(1, 18, 20);
  const actual = Buffer.alloc(held.facts.pageCount * pageBytes, 0xff);
  return { held, expected, actual, position: 0, pages: new PageReader(files, held.facts) };
}

/** A read point writes the rest of the key index to the WAL, so its WAL can be empty only if the index was already merged. */
function mergeAndCheckpoint(): void {
  fixture.merge();
  other.pragma("wal_checkpoint(PASSIVE)");
}

describe("a read point", () => {
  it.each([1, 2, 3, 4])("keeps its bytes under random writes and checkpoints, seed %i", async (seed) => {
    const random = seededRandom(seed);
    const open: ReturnType<typeof hold>[] = [];
    const finished = { withWal: 0, withoutWal: 0 };
    for (let step = 0; step < 1500; step += 1) {
      const choice = random.below(20);
      if (choice < 5) fixture.put(`k${random.below(50)}`, "v".repeat(random.below(3) === 0 ? 9000 : 20));
      else if (choice < 6) fixture.apply({ $case: "deleteRange", value: del(`k${random.below(50)}`) });
      else if (choice < 7) other.pragma("wal_checkpoint(PASSIVE)");
      else if (choice < 9) mergeAndCheckpoint();
      else if (choice < 10) fixture.state.checkpoint("truncate");
      else if (choice < 11 && open.length < 5) open.push(hold());
      else {
        const at = random.below(open.length);
        const point = open[at];
        if (point === undefined) continue;
        const part = point.actual.subarray(point.position, point.position + 1 + random.below(point.actual.length / 2));
        await point.pages.read(part, point.position);
        point.position += part.length;
        if (point.position < point.actual.length) continue;
        expect(point.actual.equals(point.expected)).toBe(true);
        finished[point.held.facts.walFrames > 0 ? "withWal" : "withoutWal"] += 1;
        point.held.release();
        open.splice(at, 1);
      }
    }
    for (const { held } of open) held.release();
    expect(finished.withWal).toBeGreaterThan(5);
    expect(finished.withoutWal).toBeGreaterThan(5);
  });

  it("fails rather than return other bytes if the WAL was reset under it", async () => {
    fixture.put("a", "1");
    const { held, pages, actual } = hold();
    held.release();
    other.pragma("wal_checkpoint(PASSIVE)");
    fixture.put("a", "2");
    await expect(pages.read(actual, 0)).rejects.toThrow("wrong salt");
  });

  it("prevents WAL truncation until it is released", () => {
    fixture.put("a", "1");
    const { held } = hold();
    fixture.put("a", "2");
    fixture.state.checkpoint("truncate");
    expect(statSync(`${path}-wal`).size).toBeGreaterThan(0);
    held.release();
    fixture.state.checkpoint("truncate");
    expect(statSync(`${path}-wal`).size).toBe(0);
  });
});
