/** Large lists inflate their values while they are sent, into buffers that are reused. */
import { expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { litecd, Member } from "../../support/member.js";
import { fill } from "./stored-values.js";

it("gives each of several concurrent lists its own values", { timeout: 120_000 }, async () => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync"]);
  await member.start();
  const prefixes = ["a", "b", "c", "d"];
  const written = await Promise.all(prefixes.map((prefix) => fill(member, prefix, 400, 30_000)));
  const countWrong = async (prefix: string, at: number) => {
    await using client = createClient({ endpoints: member.endpoint, timeoutMs: 60_000 });
    const range = { key: Buffer.from(`${prefix}/`), rangeEnd: Buffer.from(`${prefix}0`) };
    const lists = await Promise.all([1, 2, 3].map(() => client.raw.kv.range(range)));
    const pairs = lists.flatMap(({ kvs }) => kvs.map(({ key, value }) => [Buffer.from(key), Buffer.from(value)]));
    expect(pairs).toHaveLength(1200);
    return pairs.filter(([key, value]) => written[at]?.get(String(key)) !== String(value)).length;
  };
  expect(await Promise.all(prefixes.map(countWrong))).toEqual([0, 0, 0, 0]);
});
