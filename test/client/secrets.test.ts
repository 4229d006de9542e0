/** No object that the SDK returns exposes a password, token or private key, however deeply it is inspected. */
import { inspect } from "node:util";
import { expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import { lock } from "../../src/client/concurrency/index.js";
import { type ClientOptions, createClient, isEtcdError } from "../../src/client/index.js";
import { onTargets, withServer } from "./on-targets.js";

/** Yields every string and byte array reachable through an object's properties, which is more than test runners and `console.dir` print. */
function* reachableStrings(value: unknown, seen = new Set<unknown>()): Generator<string> {
  if (typeof value === "string") yield value;
  if (Object(value) !== value || seen.has(value)) return;
  seen.add(value);
  if (value instanceof Uint8Array) return yield Buffer.from(value).toString("latin1");
  if (value instanceof Map || value instanceof Set) for (const entry of value) yield* reachableStrings(entry, seen);
  for (const property of Object.values(Object.getOwnPropertyDescriptors(value as object)))
    yield* reachableStrings(property.value, seen);
}

function expectNowhere(secret: string, things: Readonly<Record<string, unknown>>): void {
  for (const [name, thing] of Object.entries(things)) {
    expect(inspect(thing, { depth: 12, showHidden: true }), name).not.toContain(secret);
    expect(
      [...reachableStrings(thing)].some((text) => text.includes(secret)),
      name,
    ).toBe(false);
  }
}

it("does not expose a password, token or private key through a client", async () => {
  const logins: Readonly<Record<string, Partial<ClientOptions>>> = {
    password: { auth: { username: "root", password: "s3cret" } },
    token: { auth: { token: "s3cret" } },
    key: { tls: { cert: "certificate", key: "s3cret" } },
  };
  for (const [name, login] of Object.entries(logins)) {
    await using client = createClient({ endpoints: "127.0.0.1:1", ...login });
    expectNowhere("s3cret", { [name]: client, namespace: client.namespace("a/") });
  }
});

onTargets("secrets", (target) => {
  let endpoints: string;
  withServer(target, ({ server }) => {
    endpoints = server.endpoint;
  });

  it.each(["grpc", "grpc-js"] as const)(
    "are not exposed by objects that hold a stream or a call, with transport %s",
    async (transport) => {
      const transportOption = transport === "grpc" ? {} : { transport };
      await using client = createClient({ endpoints, auth: { token: "s3cret-token" }, ...transportOption });
      await client.put("a", "1");
      const watch = client.watch("a");
      await watch.started;
      await using lease = await client.leases.grant(60);
      await lease.refresh();
      await using held = await lock(client, "secrets");
      await using cache = await createCache(client, { prefix: "a" });
      await cache.get("a");
      const error: unknown = await client.put("", "").catch((failure: unknown) => failure);
      expect(isEtcdError(error)).toBe(true);
      expectNowhere("s3cret-token", { client, watch, lease, held, cache, error, raw: client.raw });
    },
  );
});
