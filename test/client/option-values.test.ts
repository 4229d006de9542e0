/** Option values that JavaScript callers can pass although the types forbid them. */
import { expect, it } from "vitest";
import { stm } from "../../src/client/concurrency/index.js";
import { createClient } from "../../src/client/index.js";
import { startTestServer } from "../../src/server/testing/index.js";

it("rejects an unknown choice, and sorts by key by default", async () => {
  await using server = await startTestServer();
  const client = server.client();
  for (const key of ["b", "a"]) await client.put(key, "");
  const keys = async (sort: object) => (await client.list({ all: true }, { sort } as object)).kvs.map(({ key }) => key);
  await expect(keys({ by: "size" })).rejects.toThrow('invalid by "size" for sort: use one of key, create, mod');
  await expect(keys({ by: "key", order: "DESCEND" })).rejects.toThrow("use one of asc, desc");
  expect(await keys({ order: "desc" })).toEqual(["b", "a"]);
  expect(() => client.watch("a", { only: "puts" as never })).toThrow("use one of put, delete");
  await expect(client.get("a", { target: "127.0.0.1:1" as never })).rejects.toThrow("use one of any, leader");
  await expect(stm(client, async () => 1, { isolation: "snapshot" as never })).rejects.toThrow("invalid isolation");
});

it("rejects a number as a retry policy", () => {
  const retry = 3 as never;
  expect(() => createClient({ endpoints: "127.0.0.1:1", retry })).toThrow("maxAttempts");
});
