/**
 * Sends SIGKILL while the writes to a large store merge a full memtable into the key index. Every acknowledged key must exist exactly once,
 * and no key that was never written.
 */
import { expect, it } from "vitest";
import { defaultLimits } from "../../src/server/state/index/memory.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { readStoredState } from "../support/files/state-file.js";
import { incompressible } from "../support/incompressible.js";
import { litecd, Member } from "../support/member.js";
import { SeededRandom } from "./plan.js";

const megabyte = incompressible(2 ** 20);
/** In MiB. Fills the memtable, and a small part of the next one, so that the merge begins but does not finish. */
const ballast = defaultLimits.pairBytesMax / 2 ** 20 + 2;
/** Keys that are written before the ballast. */
const firstKeys = 25_000;
const writers = 8;
const keysPerWrite = 100;
/** New keys written between restarts. */
const keysPerRun = [6_000, 6_000, 6_000];
const prefix = { key: Buffer.from("new/"), rangeEnd: Buffer.from("new0") };

/** Maps consecutive numbers to keys that sort far apart, so that each write touches many pages. */
function scatteredKey(n: number): string {
  return `new/${Math.imul(n + 1, 0x9e3779b1) >>> 0}-${n}`;
}

/** Writes new keys. They go to `acknowledged` if the write succeeds, and otherwise to `open`. Returns whether it succeeded. */
async function writeKeys(client: RawClient, next: () => number, { acknowledged, open }: Keys): Promise<boolean> {
  const keys = Array.from({ length: keysPerWrite }, () => scatteredKey(next()));
  const success = keys.map((key) => ({
    request: { $case: "requestPut" as const, value: { key: Buffer.from(key) } },
  }));
  const isWritten = await client.txn({ success }).then(
    () => true,
    () => false,
  );
  for (const key of keys) (isWritten ? acknowledged : open).add(key);
  return isWritten;
}

/** Writes new keys until the member dies. */
async function fill(client: RawClient, next: () => number, keys: Keys): Promise<void> {
  while (await writeKeys(client, next, keys));
}

interface Keys {
  readonly acknowledged: Set<string>;
  readonly open: Set<string>;
}

it("a large store keeps its new keys across repeated kills", async () => {
  const dice = new SeededRandom(30);
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  const keys: Keys = { acknowledged: new Set(), open: new Set() };
  let written = 0;
  for (const [runIndex, keyCount] of keysPerRun.entries()) {
    await member.start();
    const client = rawClient(member.endpoint);
    if (runIndex === 0) {
      for (let n = 0; n < firstKeys; n += keysPerWrite) await writeKeys(client, () => written++, keys);
      for (let n = 0; n < ballast; n += 1) await client.put({ key: Buffer.from(`ballast/${n}`), value: megabyte });
    }
    const end = written + keyCount + dice.below(3_000);
    const next = (): number => {
      if (written === end) void member.end("SIGKILL");
      return written++;
    };
    await Promise.all(Array.from({ length: writers }, () => fill(client, next, keys)));
    client.close();
    await member.gone();
    if (runIndex === 0) expect(readStoredState(member)).toMatchObject({ isPartlyMerged: true });

    await member.start();
    const reader = rawClient(member.endpoint);
    const { kvs, count } = await reader.range({ ...prefix, keysOnly: true }, { timeoutMs: 60_000 });
    const found = kvs.map(({ key }) => Buffer.from(key).toString());
    const known = new Set(found);
    expect([found.length, Number(count)]).toEqual([known.size, known.size]);
    expect([...keys.acknowledged].filter((key) => !known.has(key))).toEqual([]);
    expect(found.filter((key) => !keys.acknowledged.has(key) && !keys.open.has(key))).toEqual([]);
    reader.close();
    await member.end("SIGKILL");
  }
  expect(keys.acknowledged.size).toBeGreaterThan(40_000);
});
