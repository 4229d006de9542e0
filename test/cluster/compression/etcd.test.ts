/** Compressed values give the same hash as in a real etcd, and survive a snapshot's restore in litecd and in etcd. */
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { statSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { Event, KeyValue } from "../../../proto/gen/etcd/kv.js";
import { restoreFlags, run } from "../../cli/utl/filled-member.js";
import { etcdIn, litecd, Member } from "../../support/member.js";
import { realEtcdDirectory, startEtcd } from "../../support/real-etcd.js";
import { withClient } from "../member-requests.js";
import { polling } from "../rolling-upgrade.js";
import { compressedRows, expectValues, fill, hashKv, type Values } from "./stored-values.js";

const flags = ["--unsafe-no-fsync"];

/** Writes 26 compressible revisions, of which one is compressed on the thread pool, and returns the values that remain. */
async function writeHistory(member: Member): Promise<Values> {
  await fill(member, "key", 12, 2000);
  const values = new Map([...(await fill(member, "key", 12)), ...(await fill(member, "large", 1, 1_000_000))]);
  await withClient(member, async (client) => {
    await client.put({ key: Buffer.from("key/1"), ignoreValue: true });
    await client.deleteRange({ key: Buffer.from("key/2") });
  });
  values.delete("key/2");
  return values;
}

/** Returns a digest of the pairs in two ranges of all keys, and in a watch of the whole history with `prev_kv`. */
function readHistory(member: Member): Promise<string> {
  const all = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
  return withClient(member, async (client) => {
    const ranges = [await client.range(all), await client.range({ ...all, revision: 26n })];
    const watch = client.watch();
    watch.send({ requestUnion: { $case: "createRequest", value: { ...all, startRevision: 1n, prevKv: true } } });
    const events: Event[] = [];
    while (events.length < 27) events.push(...(await watch.next()).events);
    watch.cancel();
    const digest = createHash("sha256");
    for (const kv of ranges.flatMap(({ kvs }) => kvs)) digest.update(KeyValue.encode(kv).finish());
    for (const event of events) digest.update(Event.encode(event).finish());
    return digest.digest("hex");
  });
}

it("gives etcd's responses and HashKV for compressed values, also in a restored and in a converted snapshot", {
  timeout: 120_000,
}, async () => {
  await using source = await Member.create(litecd, flags);
  await source.start();
  await using etcd = await startEtcd();
  const [values] = await Promise.all([writeHistory(source), writeHistory(etcd)]);
  await expect.poll(() => compressedRows(source), polling).toBe(26);
  const hash = await hashKv(etcd);
  expect(await hashKv(source)).toBe(hash);
  expect(await readHistory(source)).toBe(await readHistory(etcd));

  const [saved, converted] = [join(source.directory, "litecd.db"), join(source.directory, "etcd.db")];
  await run("snapshot", "save", saved, `--endpoints=${source.endpoint}`);
  await run("snapshot", "convert", "--to=etcd", saved, converted);
  expect(statSync(saved).size).toBeLessThan(500_000);

  await using restored = await Member.create(litecd, flags);
  await using moved = await Member.create(etcdIn(realEtcdDirectory), flags);
  await run("snapshot", "restore", saved, "--keep-revisions", ...restoreFlags(restored, [restored]));
  const etcdutl = join(realEtcdDirectory, "etcdutl");
  await promisify(execFile)(etcdutl, ["snapshot", "restore", converted, ...restoreFlags(moved, [moved])]);
  await Promise.all([restored.start(), moved.start()]);
  for (const member of [restored, moved]) {
    await expectValues(member, values);
    expect(await hashKv(member)).toBe(hash);
  }
  expect(compressedRows(restored)).toBe(26);
});
