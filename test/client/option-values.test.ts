/** Option values that JavaScript callers can pass although the types forbid them. */
import { expect, it } from "vitest";
import { createClient, type LogEntry } from "../../src/client/index.js";
import { startTestServer } from "../../src/server/testing/index.js";

it("rejects an unknown sort target or order, and accepts other spellings of the defaults", async () => {
  await using server = await startTestServer();
  const client = server.client();
  for (const key of ["b", "a"]) await client.put(key, "");
  const keys = async (sort: object) => (await client.list({ all: true }, { sort } as object)).kvs.map(({ key }) => key);
  await expect(keys({ by: "size" })).rejects.toThrow("sort.by must be one of key, value, version, create, mod");
  await expect(keys({ by: "key", order: "DESCEND" })).rejects.toThrow('sort.order must be "asc" or "desc"');
  expect(await keys({ by: "KEY", order: "ascend" })).toEqual(["a", "b"]);
  expect(await keys({ order: "desc" })).toEqual(["b", "a"]);
});

it("warns that a number is not a retry policy", async () => {
  const logged: LogEntry[] = [];
  const attempts = 3;
  await createClient({
    endpoints: "127.0.0.1:1",
    retry: attempts as never,
    log: (entry) => logged.push(entry),
  }).close();
  expect(logged).toEqual([
    { level: "warn", message: "retry must be an object such as { maxAttempts: 3 }: ignoring it" },
  ]);
});
