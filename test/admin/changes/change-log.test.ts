/** Tests the change log on both servers: its order across intervals, compaction, paging, slow readers and a silent server. */
import { describe, expect, it } from "vitest";
import {
  type ChangeSource,
  type KeyChange,
  type Position,
  startOfRevision,
} from "../../../src/admin/changes/change.js";
import {
  currentRevision,
  type LogPart,
  readChanges,
  readLatestChanges,
} from "../../../src/admin/changes/change-log.js";
import { mapConcurrently } from "../../../src/base/async/map-concurrently.js";
import { prefixInterval } from "../../../src/base/keys/keys.js";
import { createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { serverTargets } from "../../cli/servers.js";
import { litecd, Member } from "../../support/member.js";

const label = ({ revision, kind, key }: KeyChange): string => `${revision} ${kind} ${key}`;
const labels = (part: LogPart): string[] =>
  part.kind === "compacted" ? [`${part.revision} compacted`] : part.changes.map(label);

function sourceFor(client: EtcdClient, ...prefixes: string[]): ChangeSource {
  return { client, intervals: prefixes.map(prefixInterval), options: { timeoutMs: 30_000 } };
}

async function wholeSpan(source: ChangeSource, from = 1n) {
  return { after: startOfRevision(from), before: startOfRevision((await currentRevision(source)) + 1n) };
}

async function forwards(source: ChangeSource, from = 1n, retainedPerScan?: number): Promise<string[]> {
  const found: string[] = [];
  for await (const part of readChanges(source, await wholeSpan(source, from), retainedPerScan))
    found.push(...labels(part));
  return found;
}

/** Reads all pages, and returns their changes oldest first. */
async function backwards(source: ChangeSource, countMax: number): Promise<string[]> {
  const [span, revision] = [await wholeSpan(source), await currentRevision(source)];
  const found: string[] = [];
  const read = (before: Position) =>
    readLatestChanges(source, { span: { ...span, before }, revision, countMax, toRow: label });
  for (let page = await read(span.before); ; page = await read(page.next)) {
    expect(page.rows.length).toBeLessThanOrEqual(countMax);
    found.push(...page.rows);
    if (page.next === undefined)
      return [...(page.compacted ? [`${page.compacted} compacted`] : []), ...found.toReversed()];
  }
}

describe.each(serverTargets)("the change log of $name", ({ program }) => {
  async function start() {
    const member = await Member.create(program);
    await member.start();
    const client = createClient({ endpoints: member.endpoint });
    const dispose = async (): Promise<void> => {
      await client.close();
      await member.dispose();
    };
    return { client, [Symbol.asyncDispose]: dispose };
  }

  it("merges intervals by revision and key, and pages through a revision that is larger than a page", async () => {
    await using server = await start();
    const { client } = server;
    await client.put("c/1", "");
    await client.txn({ then: ["c/2", "b/1", "a/2", "a/1"].map((key) => op.put(key, "")) });
    await client.put("a/1", "again");
    await client.delete({ all: true });
    await client.put("b/1", "");
    const source = sourceFor(client, "a/", "c/", "quiet/");
    const expected = ["2 created c/1", "3 created a/1", "3 created a/2", "3 created c/2", "4 changed a/1"];
    expected.push("5 deleted a/1", "5 deleted a/2", "5 deleted c/1", "5 deleted c/2");
    expect(await forwards(source)).toEqual(expected);
    expect(await forwards(source, 4n)).toEqual(expected.slice(4));
    expect(await backwards(source, 2)).toEqual(expected);
  });

  it("finds a change behind thousands of unrelated revisions", async () => {
    await using server = await start();
    const { client } = server;
    await client.put("a/1", "");
    await mapConcurrently(Array.from({ length: 2_500 }), () => client.put("noise", ""));
    expect(await backwards(sourceFor(client, "a/"), 10)).toEqual(["2 created a/1"]);
    const all = await forwards(sourceFor(client, "a/", "noise"));
    expect(all.map((line) => Number.parseInt(line, 10))).toEqual(Array.from({ length: 2_501 }, (_, at) => at + 2));
  });

  it("returns the last change of each key that survived a compaction, in any number of scans", async () => {
    await using server = await start();
    const { client } = server;
    for (const key of ["a/z", "a/y", "a/gone", "a/y"]) await client.put(key, "");
    await client.txn({ then: ["a/3", "a/1", "a/2"].map((key) => op.put(key, "")) });
    await client.delete("a/gone");
    await client.put("a/z", "");
    await client.raw.kv.compact({ revision: 7n, physical: true });
    const source = sourceFor(client, "a/");
    const kept = ["2 created a/z", "5 changed a/y", "6 created a/1", "6 created a/2", "6 created a/3", "8 changed a/z"];
    for (const count of [1, 2, 100]) {
      expect(await forwards(source, 1n, count)).toEqual(["7 compacted", ...kept]);
      expect(await backwards(source, count)).toEqual(["7 compacted", ...kept]);
    }
    expect(await forwards(source, 6n)).toEqual(["7 compacted", ...kept.slice(2)]);
    // The delete at the compact revision is gone, so a read from that revision is incomplete.
    expect(await forwards(source, 7n)).toEqual(["7 compacted", "8 changed a/z"]);
    expect(await forwards(source, 8n)).toEqual(["8 changed a/z"]);
  });

  it("continues without repeats after a compaction during the read, and ignores later writes", async () => {
    await using server = await start();
    const { client } = server;
    for (const key of ["a/1", "a/2", "a/3", "a/3"]) await client.put(key, "");
    await client.raw.kv.compact({ revision: 4n });
    const source = sourceFor(client, "a/");
    const found: string[] = [];
    for await (const part of readChanges(source, await wholeSpan(source), 1)) {
      found.push(...labels(part));
      if (found.length === 2) await client.raw.kv.compact({ revision: (await client.put("a/4", "")).header.revision });
    }
    expect(found).toEqual(["4 compacted", "2 created a/1", "6 compacted", "3 created a/2", "5 changed a/3"]);
  });

  it("does not count the time that a slow reader takes against the timeout", async () => {
    await using server = await start();
    const { client } = server;
    await client.put("a/1", "");
    await client.put("other", "");
    // The watch gets no progress until the reader has been busy for longer than the timeout.
    const timeoutMs = 3_000;
    let [isReading, withheldMs] = [true, 0];
    const withholding = withProgress(client, async (request, waitMs) => {
      if (withheldMs > timeoutMs + 1_000) return await request();
      await new Promise((resolve) => setTimeout(resolve, waitMs));
      if (!isReading) withheldMs += waitMs;
      return 0n;
    });
    const source = { ...sourceFor(withholding, "a/"), options: { timeoutMs } };
    const found: string[] = [];
    for await (const part of readChanges(source, await wholeSpan(source))) {
      found.push(...labels(part));
      isReading = false;
      await expect.poll(() => withheldMs, { timeout: 30_000 }).toBeGreaterThan(timeoutMs + 1_000);
    }
    expect(found).toEqual(["2 created a/1"]);
  });

  it("fails with advice if the server never confirms the end of the history", async () => {
    await using server = await start();
    await server.client.put("other", "");
    const span = await wholeSpan(sourceFor(server.client, "a/"));
    const source = {
      ...sourceFor(
        withProgress(server.client, async () => 0n),
        "a/",
      ),
      options: { timeoutMs: 2_000 },
    };
    await expect(readChanges(source, span).next()).rejects.toThrow(
      /^failed to read the history up to revision 2: the server sent neither changes nor progress for 2s; check/,
    );
  });
});

it("reads across skipped revisions, and reports only a real compaction", async () => {
  await using member = await Member.create(litecd);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  const source = sourceFor(client, "a/");
  const expected: string[] = [];
  const put = async (key: string) => expected.push(`${(await client.put(key, "")).header.revision} created ${key}`);
  for (const key of ["a/1", "a/2", "a/3"]) await put(key);
  await member.stop();
  await member.start(["--force-new-cluster"]);
  const end = await currentRevision(source);
  expect([end > 1e9, await forwards(source), await backwards(source, 2)]).toEqual([true, expected, expected]);
  for (const key of ["a/4", "a/5"]) await put(key);
  expect([await forwards(source), await backwards(source, 2)]).toEqual([expected, expected]);
  expect(await forwards(source, 5n)).toEqual(expected.slice(3));
  expect(await forwards(source, end + 1n)).toEqual(expected.slice(3));
  await client.compact(3n);
  expected.unshift("3 compacted");
  expect([await forwards(source), await backwards(source, 2)]).toEqual([expected, expected]);
});

/** Returns a client whose watches pass their progress requests through `intercept`. */
function withProgress(
  client: EtcdClient,
  intercept: (request: () => Promise<bigint>, waitMs: number) => Promise<bigint>,
): EtcdClient {
  const as: EtcdClient["as"] = (codec) => {
    const view = client.as(codec);
    const watch: typeof view.watch = (range, options) => {
      const opened = view.watch(range, options);
      const request = opened.requestProgress.bind(opened);
      opened.requestProgress = (call) => intercept(() => request(call), call?.timeoutMs ?? 0);
      return opened;
    };
    return { watch } as typeof view;
  };
  return { as, raw: client.raw, list: client.list.bind(client) } as EtcdClient;
}
