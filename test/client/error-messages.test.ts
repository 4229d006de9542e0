/** SDK error messages: they name the exceeded limit and its option, the method that was called, and the cause of a decode failure. */
import { describe, expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { observeLeader, stm } from "../../src/client/concurrency/index.js";
import { endpoints as services } from "../../src/client/discovery/index.js";
import { createClient, type EtcdClient, isEtcdError, json, op, type StandardSchema } from "../../src/client/index.js";
import { mirror } from "../../src/client/mirror/index.js";
import { onTargets, withServer } from "./on-targets.js";

const catchError = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => undefined,
    (error: unknown) => error,
  );

const shortTimeout = (): { signal: AbortSignal } => ({ signal: AbortSignal.timeout(50) });

onTargets("messages", (target) => {
  let client: EtcdClient;
  let endpoints: string;
  withServer(target, (started) => {
    ({ client } = started);
    endpoints = started.server.endpoint;
  });

  describe.each([{}, { transport: "grpc-js" } as const])("with %o", (transportOption) => {
    it("name the size, the limit and the option for an oversized request, whichever limit it exceeds", async () => {
      await using defaultClient = createClient({ endpoints, ...transportOption });
      await using largeLimitClient = createClient({ endpoints, requestBytesMax: 8_000_000, ...transportOption });
      const overServer = await catchError(defaultClient.put("k", "x".repeat(1_600_000)));
      expect(overServer).toMatchObject({ code: "RequestTooLarge", serverMessage: "etcdserver: request is too large" });
      expect(overServer).toMatchObject({ message: expect.stringMatching(/ 1600007 bytes.*--max-request-bytes/) });
      const overClient = await catchError(defaultClient.put("k", "x".repeat(3_000_000)));
      const both = /3000008 bytes.*requestBytesMax.*2097152.*--max-request-bytes/;
      expect(overClient).toMatchObject({ code: "RequestTooLarge", message: expect.stringMatching(both) });
      const overGrpc = await catchError(largeLimitClient.put("k", "x".repeat(5_000_000)));
      expect(overGrpc).toMatchObject({ message: expect.stringMatching(/ 5000008 bytes.*--max-request-bytes/) });
    });

    it("name the size and the option for an oversized response", async () => {
      await client.put("long", "x".repeat(5_000));
      await using small = createClient({ endpoints, responseBytesMax: 1_000, ...transportOption });
      const message = expect.stringMatching(/response is 50\d\d bytes.*responseBytesMax.*1000/);
      expect(await catchError(small.get("long"))).toMatchObject({ message });
    });
  });

  it("name the flag that raises the limit on transaction operations", async () => {
    const then = Array.from({ length: 129 }, (_, index) => op.put(`many/${index}`, ""));
    const message = expect.stringContaining("--max-txn-ops");
    expect(await catchError(client.txn({ then }))).toMatchObject({ code: "TooManyOps", message });
  });

  it("name the SDK method that was called", async () => {
    const signal = AbortSignal.abort();
    const calls: Readonly<Record<string, () => Promise<unknown>>> = {
      get: () => client.get("a", { signal }),
      list: () => client.list({ prefix: "a" }, { signal }),
      last: () => client.last({ prefix: "a" }, { signal }),
      count: () => client.count({ prefix: "a" }, { signal }),
      put: () => client.put("a", "1", { signal, ifAbsent: true }),
      delete: () => client.delete("a", { signal }),
      update: () => client.update("a", () => "1", { signal }),
      "leases.revoke": () => client.leases.revoke(1n, { signal }),
      "auth.users.list": () => client.auth.users.list({ signal }),
      "raw.kv.range": () => client.raw.kv.range({}, { signal }),
    };
    for (const [name, call] of Object.entries(calls))
      expect(await catchError(call())).toMatchObject({ code: "Aborted", message: `${name}: aborted by the caller` });
  });

  it("report Aborted for every kind of iterator whose signal is aborted", async () => {
    await using cache = await createCache(client, { prefix: "loops/" });
    const loops: Readonly<Record<string, () => AsyncIterable<unknown>>> = {
      watch: () => client.watch("loops/a", shortTimeout()),
      events: () => client.watch("loops/a", shortTimeout()).events(),
      follow: () => client.follow({ prefix: "loops/" }, shortTimeout()),
      cache: () => cache.watch(undefined, shortTimeout()),
      services: () => services(client, "loops", shortTimeout()),
      leader: () => observeLeader(client, "loops", shortTimeout()),
      mirror: () => mirror(client, client, { prefix: "loops/", toPrefix: "copies/", ...shortTimeout() }),
    };
    for (const [name, loop] of Object.entries(loops)) {
      const read = async (): Promise<void> => {
        for await (const _ of loop());
      };
      expect(await catchError(read()), name).toMatchObject({ code: "Aborted", cause: { name: "TimeoutError" } });
    }
  });

  it("name the key and the reason for a schema mismatch, but not the value", async () => {
    const schema: StandardSchema<{ port: number }> = {
      "~standard": {
        validate: (value) => {
          const { port } = value as { port: unknown };
          if (typeof port === "number") return { value: { port } };
          return { issues: [{ message: `expected a number, received "${String(port)}"`, path: ["port"] }] };
        },
      },
    };
    await client.put("app/bad", '{"port":"s3cret"}');
    const view = client.as(json(schema));
    const reads = {
      get: async () => (await view.get("app/bad"))?.value,
      stm: () => stm(client, (store) => store.as(json(schema)).get("app/bad")),
    };
    for (const read of Object.values(reads)) {
      const error = await catchError(read());
      expect(isEtcdError(error, "Decode")).toBe(true);
      expect(String(error)).toMatch(/"app\/bad" .*port: expected a number/);
      expect(String(error)).not.toContain("s3cret");
    }
  });
});
