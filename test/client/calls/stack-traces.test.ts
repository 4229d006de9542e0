/** An error's stack trace includes the application code that made the call, wherever the error was created. */
import { beforeEach, expect, it } from "vitest";
import { createCache } from "../../../src/client/cache/index.js";
import { campaign, lock, semaphore, stm, tryLock, withLock } from "../../../src/client/concurrency/index.js";
import { type CallOptions, createClient, type EtcdClient, isEtcdError, op } from "../../../src/client/index.js";
import { freePort } from "../../support/free-ports.js";
import { onTargets, withServer } from "../on-targets.js";

type Call = (client: EtcdClient, options?: CallOptions) => Promise<unknown>;

/** One caller for each entry point of the SDK. Each function's name must appear in the stack trace. */
const calls: Readonly<Record<string, Call>> = {
  callerOfGet: async (client, options) => await client.get("a", options),
  callerOfList: async (client, options) => await client.list({ prefix: "a" }, options),
  callerOfPut: async (client, options) => await client.put("a", "1", options),
  callerOfGuardedPut: async (client, options) => await client.put("a", "1", { ifRevision: 1n, ...options }),
  callerOfDelete: async (client, options) => await client.delete("a", options),
  callerOfTxn: async (client, options) => await client.txn({ then: [op.get("a")] }, options),
  callerOfUpdate: async (client, options) => await client.update("a", () => "1", options),
  callerOfNamespace: async (client, options) => await client.namespace("n/").get("a", options),
  callerOfGrant: async (client, options) => await client.leases.grant(10, options),
  callerOfAttach: async (client, options) => await client.leases.attach(9n, options),
  callerOfMembers: async (client, options) => await client.cluster.members(options),
  callerOfLock: async (client, options) => await lock(client, "taken", options),
  callerOfTryLock: async (client, options) => await tryLock(client, "free", options),
  callerOfSemaphore: async (client, options) => await semaphore(client, "taken", 1, options),
  callerOfCampaign: async (client, options) => await campaign(client, "taken", "me", options),
  callerOfWithLock: async (client, options) => await withLock(client, "taken", async () => {}, options),
  callerOfStm: async (client, options) => await stm(client, async (store) => await store.get("a"), options),
  callerOfCache: async (client, options) => await createCache(client, { prefix: "a" }, options),
  callerOfScan: async (client, options) => {
    for await (const _ of client.scan({ prefix: "a" }, options));
  },
  callerOfWatch: async (client, { timeoutMs, ...options } = {}) => {
    for await (const _ of client.watch("a", timeoutMs === undefined ? options : { maxDisconnectedMs: timeoutMs }));
  },
  callerOfFollow: async (client, options) => {
    for await (const _ of client.follow({ prefix: "a" }, options));
  },
};

/** Calls that the server rejects. */
const rejectedCalls: Readonly<Record<string, Call>> = {
  callerOfPut: async (client) => await client.put("", "1"),
  callerOfList: async (client) => await client.list({ prefix: "a" }, { revision: 1n << 40n }),
  callerOfRevoke: async (client) => await client.leases.revoke(99n),
  callerOfBind: async (client) => await client.bind("a", 99n),
  callerOfRaw: async (client) => await client.raw.kv.put({ key: new Uint8Array() }),
  callerOfUsers: async (client) => await client.auth.users.delete("nobody"),
  callerOfStm: async (client) => await stm(client, async (store) => store.put("", "1")),
};

/** Returns the names of the callers that are missing from the stack trace of their error. */
async function callersMissingFromStack(
  tried: typeof calls,
  client: EtcdClient,
  options?: () => CallOptions,
): Promise<string[]> {
  const missing: string[] = [];
  for (const [name, call] of Object.entries(tried)) {
    const error: unknown = await call(client, options?.()).then(
      () => new Error(`${name} succeeded`),
      (failure: unknown) => failure,
    );
    expect(isEtcdError(error), String(error)).toBe(true);
    if (!(error as Error).stack?.includes(name)) missing.push(name);
  }
  return missing;
}

onTargets("stacks", (target) => {
  let client: EtcdClient;
  withServer(target, (started) => ({ client } = started));
  beforeEach(() => {
    // Vitest raises the stack trace limit above Node's default.
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 10;
    return () => {
      Error.stackTraceLimit = stackTraceLimit;
    };
  });

  it("include the caller when the server rejects the call", async () => {
    expect(await callersMissingFromStack(rejectedCalls, client)).toEqual([]);
    expect(Error.stackTraceLimit).toBe(10);
  });

  it("include the caller of a wait that timed out", async () => {
    await using _ = await lock(client, "taken");
    const { callerOfLock, callerOfSemaphore, callerOfCampaign, callerOfWithLock } = calls;
    const waits = { callerOfLock, callerOfSemaphore, callerOfCampaign, callerOfWithLock } as typeof calls;
    expect(await callersMissingFromStack(waits, client, () => ({ timeoutMs: 50 }))).toEqual([]);
  });

  it("include the caller of a write with a lost lease", async () => {
    const lease = await client.leases.grant(10);
    await lease.revoke();
    const puts = { callerOfPut: async () => await client.put("a", "1", { lease }) };
    expect(await callersMissingFromStack(puts, client)).toEqual([]);
  });
});

it("includes the caller in the stack if no server is reachable or the call is aborted", async () => {
  const client = createClient({ endpoints: `127.0.0.1:${await freePort()}` });
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 10;
  try {
    expect(await callersMissingFromStack(calls, client, () => ({ timeoutMs: 20 }))).toEqual([]);
    expect(await callersMissingFromStack(calls, client, () => ({ signal: AbortSignal.timeout(10) }))).toEqual([]);
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
    await client.close();
  }
});
