/** The in-process mutex that serializes lock holders that share a session. */
import { expect, it } from "vitest";
import { lock, session, tryLock } from "../../../src/client/concurrency/index.js";
import { createClient, type EtcdClient, EtcdError } from "../../../src/client/index.js";
import { onTargets } from "./on-targets.js";

/** Returns a wrapper of the client whose deletes fail. */
function withoutDeletes(client: EtcdClient): EtcdClient {
  const connectError = new EtcdError("no server", { code: "ConnectFailed", grpcStatus: 14, outcome: "not-applied" });
  // oxlint-disable-next-line promise/no-promise-in-callback -- the function stubs an SDK call
  return Object.assign(Object.create(client) as EtcdClient, { delete: () => Promise.reject(connectError) });
}

onTargets("in-process mutex", (fixture) => {
  it("is released even if the waiter's key could not be deleted", async () => {
    const { client } = fixture;
    const name = fixture.name();
    const other = await lock(client, name);
    await using shared = await session(client);
    const options = { lease: shared, timeoutMs: 100 };
    await expect(lock(withoutDeletes(client), name, options)).rejects.toMatchObject({ outcome: "unknown" });
    await other.release();
    // The key that was left behind belongs to the session, so the next holder under it takes it over.
    const held = await tryLock(client, name, { lease: shared });
    expect(held?.lease).toBe(shared);
  });

  it("is scoped to a namespace, like the lock itself", async () => {
    const { client, server } = fixture;
    const name = fixture.name();
    await using inner = createClient({ endpoints: server.endpoint, namespace: "inside/" });
    await using outside = await lock(client, name);
    await using inside = await lock(inner, name, { timeoutMs: 5_000 });
    expect(inside.key).toMatch(new RegExp(`^${name}/`));
    expect((await client.get(`inside/${inside.key}`))?.createRevision).toBe(inside.fencingToken);
    expect(await client.get(outside.key)).toBeDefined();
    expect((await inner.txn({ if: [inside.guard()], then: [] })).succeeded).toBe(true);
  });
});
