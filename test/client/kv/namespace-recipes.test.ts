/** Every recipe works on every kind of namespaced client, and stays inside the namespace. */
import { expect, it } from "vitest";
import { createCache } from "../../../src/client/cache/index.js";
import * as recipes from "../../../src/client/concurrency/index.js";
import { endpoints, register } from "../../../src/client/discovery/index.js";
import { createClient, json, type Kv, keepRegistered, op, utf8 } from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { onTargets } from "../concurrency/on-targets.js";

async function first<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

async function coordinate(view: Kv<unknown>): Promise<void> {
  const lease = await recipes.session(view);
  const held = await recipes.lock(view, "lock", { lease });
  expect(await recipes.tryLock(view, "lock")).toBeUndefined();
  expect((await view.txn({ if: [held.guard()], then: [op.put("guarded", "1")] })).succeeded).toBe(true);
  const next = recipes.withLock(view, "lock", async () => "done");
  await held.release();
  expect(await next).toBe("done");
  await recipes.readLock(view, "read");
  await recipes.writeLock(view, "write");
  await recipes.semaphore(view, "permits", 2);
  const parties = await Promise.all([1, 2].map(() => recipes.barrier(view, "barrier", 2)));
  await Promise.all(parties.map((party) => party.leave()));
  await (await recipes.campaign(view, "election", "one")).proclaim("two");
  expect((await recipes.leader(view, "election"))?.value).toBe("two");
  expect((await first(recipes.observeLeader(view, "election")))?.value).toBe("two");
  await recipes.stm(view, async (tx) => tx.put("stm", (await tx.get("guarded")) ?? ""));
}

async function registerAndCopy(view: Kv<unknown>): Promise<void> {
  await keepRegistered(view, "registered", "1");
  await register(view, "service", "10.0.0.7:80");
  expect(await first(endpoints(view.as(utf8), "service"))).toMatchObject([{ key: "service/10.0.0.7:80" }]);
  await using cache = await createCache(view, { all: true });
  expect((await cache.get("stm"))?.key).toBe("stm");
  for await (const _ of mirror(view, view, { prefix: "stm", toPrefix: "copy", mode: "copy" }));
}

onTargets("recipes in a namespace", (fixture) => {
  it.each(["option", "view", "nested view with a codec"])("work on a client with a namespace %s", async (kind) => {
    const prefix = `${fixture.name()}/`;
    const namespace = kind === "option" ? `${prefix}in/` : kind === "view" ? "" : prefix;
    await using own = createClient({ endpoints: fixture.server.endpoint, namespace });
    const view =
      kind === "option" ? own : kind === "view" ? own.namespace(`${prefix}in/`) : own.namespace("in/").as(json());
    await coordinate(view);
    await registerAndCopy(view);
    const { kvs } = await fixture.client.namespace(`${prefix}in/`).list({ all: true });
    const names = "barrier copy election guarded permits read registered service stm write";
    expect(kvs.map(({ key }) => key.split("/")[0]).join(" ")).toBe(names);
  });

  it("identify a lock by its full key when its holders share a lease", async () => {
    const { client } = fixture;
    const [one, other] = [`${fixture.name()}/`, `${fixture.name()}/`];
    await using lease = await recipes.session(client);
    await recipes.lock(client.namespace(one), "lock", { lease });
    expect(await recipes.tryLock(client.namespace(other), "lock", { lease })).toBeDefined();
    expect(await recipes.tryLock(client, `${one}lock`, { lease })).toBeUndefined();
  });

  it("reject an object that is not a client", async () => {
    await expect(recipes.session({} as never)).rejects.toThrow(
      "must be a client from createClient(), or the result of client.namespace()",
    );
  });
});
