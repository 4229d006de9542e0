/** Unknown options from untyped callers: all are rejected, with a hint. */
import { inspect } from "node:util";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import {
  barrier,
  campaign,
  lock,
  semaphore,
  session,
  stm,
  tryLock,
  withLock,
} from "../../src/client/concurrency/index.js";
import { endpoints, register } from "../../src/client/discovery/index.js";
import { createClient, discover, type EtcdClient, keepRegistered, type Op, op } from "../../src/client/index.js";
import { mirror } from "../../src/client/mirror/index.js";
import { instrument } from "../../src/client/otel/index.js";
import { startTestServer } from "../../src/server/testing/index.js";
import { StoreTransport } from "../support/clients/store-transport.js";

let transport: StoreTransport;
let client: EtcdClient;
beforeEach(() => {
  transport = new StoreTransport();
  client = createClient({ endpoints: "store", transport });
});
afterEach(() => client.close());

/** Bypasses the type checker, to pass options as plain JavaScript could. */
const untyped = (argument: unknown): never => argument as never;
const withOthers = (options: object, others: object): never => untyped({ ...others, ...options });
const all = { all: true } as const;

const misspelt: readonly [string, string, (options: never) => unknown][] = [
  ["timeout", "timeoutMs", (options) => client.get("a", options)],
  ["limt", "limit", (options) => client.list(all, options)],
  ["pagesize", "pageSize", (options) => client.scan(all, options)],
  ["keyOnly", "keysOnly", (options) => client.first(all, options)],
  ["consistancy", "consistency", (options) => client.last(all, options)],
  ["minRevison", "minRevision", (options) => client.count(all, options)],
  ["expiresIn", "ttl", (options) => client.put("a", "1", options)],
  ["ifRevison", "ifRevision", (options) => client.bind("a", "none", options)],
  ["prevKv", "previous", (options) => client.delete("a", options)],
  ["retries", "maxAttempts", (options) => client.update("a", () => "1", options)],
  ["revision", "from", (options) => client.watch("a", options)],
  ["startRevision", "from", (options) => client.watch("a", options)],
  ["rev", "revision", (options) => client.get("a", options)],
  ["order", "sort", (options) => client.list(all, options)],
  ["autoKeepAlive", "keepAlive", (options) => client.leases.grant(5, options)],
  ["prefix", "namespace", (options) => createClient(withOthers(options, { endpoints: "store" }))],
  ["range_end", "rangeEnd", (options) => client.raw.kv.range(options)],
  ["start_revision", "startRevision", (options) => client.raw.watch(options)],
  ["form", "from", (options) => client.watch("a", options)],
  ["onCompactd", "onCompacted", (options) => client.follow("a", options)],
  ["singal", "signal", (options) => client.history("a", options)],
  ["compare", "if", (options) => client.txn(withOthers(options, { then: [] }))],
  ["timeout", "timeoutMs", (options) => client.txn({ then: [] }, options)],
  ["revison", "revision", (options) => op.get("a", options)],
  ["leases", "lease", (options) => op.put("a", "1", options)],
  ["previos", "previous", (options) => op.delete("a", options)],
  ["keepalive", "keepAlive", (options) => client.leases.grant(5, options)],
  ["timeout", "timeoutMs", (options) => client.leases.attach(5n, options)],
  ["timeout", "timeoutMs", (options) => client.cluster.members(options)],
  ["timeout", "timeoutMs", (options) => client.auth.users.list(options)],
  ["timeout", "timeoutMs", (options) => client.maintenance.status(options)],
  ["timeout", "timeoutMs", (options) => client.raw.kv.range({}, options)],
  ["timeout", "timeoutMs", (options) => client.raw.watch({}, options)],
  ["timeout", "timeoutMs", (options) => client.ready(options)],
  ["timeout", "timeoutMs", (options) => lock(client, "l", options)],
  ["timeout", "timeoutMs", (options) => tryLock(client, "l", options)],
  ["timeout", "timeoutMs", (options) => semaphore(client, "l", 1, options)],
  ["timeout", "timeoutMs", (options) => barrier(client, "l", 1, options)],
  ["timeout", "timeoutMs", (options) => campaign(client, "l", "me", options)],
  ["timeout", "timeoutMs", (options) => session(client, options)],
  ["isolaton", "isolation", (options) => stm(client, async () => 1, options)],
  ["maxStale", "maxStaleMs", (options) => createCache(client, "a", options)],
  ["checkpont", "checkpoint", (options) => mirror(client, client, options).next()],
  ["metaData", "metadata", (options) => register(client, "shop", "10.0.0.7:80", options)],
  ["singal", "signal", (options) => endpoints(client, "shop", options).next()],
  ["timeout", "timeoutMs", (options) => keepRegistered(client, "a", "1", options)],
  ["services", "service", (options) => discover("example.test", options)],
  ["tracers", "tracer", (options) => instrument(options)],
  ["member", "members", (options) => startTestServer(options)],
  ["hosts", "endpoints", (options) => createClient(options)],
  ["timeout", "timeoutMs", (options) => createClient(withOthers(options, { endpoints: "store" }))],
  ["time", "timeMs", (options) => createClient({ endpoints: "store", keepAlive: options })],
  ["MIN", "min", (options) => client.list(all, { modRevision: options })],
  ["user", "username", (options) => createClient({ endpoints: "store", auth: options })],
  ["servername", "serverName", (options) => createClient({ endpoints: "store", tls: options })],
];

describe("an unknown option", () => {
  it.each(misspelt)("%s is rejected with the suggestion %s: %s", async (name, right, call) => {
    const refused = new RegExp(`has no option "${name}": did you mean ${right}\\?$`);
    await expect((async () => call(untyped({ [name]: 3 })))()).rejects.toThrow(refused);
    expect(transport.requests).toEqual([]);
  });

  it.each(misspelt)("is rejected also if it resembles no option (%#)", async (_name, _right, call) => {
    await expect((async () => call(untyped({ region: "north" })))()).rejects.toThrow('"region": its options are ');
    expect(transport.requests).toEqual([]);
  });

  it.each<[string, () => unknown]>([
    ["call count() or list()", () => client.delete(all, untyped({ dryRun: true }))],
    ['no option "physical"', () => client.leases.grant(5, untyped({ physical: true }))],
    ['no option "consistency"', () => client.maintenance.status(untyped({ consistency: "serializable" }))],
    ["in one object", () => client.watch("a", untyped(Boolean))],
    ["in one object", () => client.list(all, untyped(10))],
  ])("is reported as: %s", async (message, call) => {
    await expect(async () => call()).rejects.toThrow(message);
    expect(transport.requests).toEqual([]);
  });

  it("is reported with the name of the function that was called", async () => {
    const argument = untyped({ timeout: 5 });
    await expect(client.cluster.members(argument)).rejects.toThrow(/^cluster\.members\(\) has no option "timeout"/);
    await expect(client.leases.grant(5, argument)).rejects.toThrow(/^leases\.grant\(\) has no option "timeout"/);
    await expect(client.raw.kv.put({}, argument)).rejects.toThrow(/^raw\.kv\.put\(\) has no option "timeout"/);
  });

  it("is rejected if ignoring it would leave a key without its expiry", async () => {
    const ttl = untyped({ ttl: 60 });
    const advice = 'has no option "ttl": grant a lease with keepAlive: false and pass it as { lease }';
    await expect(client.bind("a", "none", ttl)).rejects.toThrow(`bind() ${advice}`);
    expect(() => op.bind("a", "none", ttl)).toThrow(`op.bind() ${advice}`);
    await expect(stm(client, async (tx) => tx.put("a", "1", ttl))).rejects.toThrow(advice);
    expect(await client.count(all)).toBe(0);
  });
});

type Write = (...rest: never[]) => unknown;
/** Calls a write with arguments that its type does not allow. */
const write =
  (owner: () => object, name: string, ...first: unknown[]): Write =>
  (...rest) =>
    Reflect.apply(Reflect.get(owner(), name) as Write, owner(), [...first, ...rest]) as unknown;
const inStm =
  (name: string, ...first: unknown[]): Write =>
  (...rest) =>
    stm(client, async (tx) => write(() => tx, name, ...first)(...rest));

const puts: Readonly<Record<string, Write>> = {
  put: write(() => client, "put", "a", "1"),
  bind: write(() => client, "bind", "a", "none"),
  update: write(
    () => client,
    "update",
    "a",
    () => "1",
  ),
  txn: write(() => client, "txn", { then: [op.put("a", "1")] }),
  "op.put": write(() => op, "put", "a", "1"),
  "op.bind": write(() => op, "bind", "a", "none"),
  "stm put": inStm("put", "a", "1"),
};
const deletes: Readonly<Record<string, Write>> = {
  delete: write(() => client, "delete", "a"),
  "op.delete": write(() => op, "delete", "a"),
  "stm delete": inStm("delete", "a"),
};
const otherWrites: Readonly<Record<string, Write>> = {
  stm: (options) => stm(client, async () => 1, options),
  "raw put": (options) => client.raw.kv.put({ key: Buffer.from("a") }, options),
  keepRegistered: (options) => keepRegistered(client, "a", "1", options),
  register: (options) => register(client, "shop", "10.0.0.7:80", options),
  lock: (options) => lock(client, "l", options),
  withLock: (options) => withLock(client, "l", async () => 1, options),
  campaign: (options) => campaign(client, "l", "me", options),
  session: (options) => session(client, options),
};
const expiries: readonly unknown[][] = [
  [60],
  ["EX", 60],
  [new Date()],
  ...["expireIn", "PX", "EXAT", "ttlMs", "expirationTtl", "time_to_live", "seconds", "duration", "until"].map(
    (name) => [{ [name]: 60 }],
  ),
];
const conditions: readonly unknown[][] = [
  ["NX"],
  [7n],
  ...["NX", "XX", "ifNotExists", "onlyIfNew", "if_match", "exclusive"].map((name) => [{ [name]: true }]),
  ...["overwrite", "prevExist"].map((name) => [{ [name]: false }]),
  ...["ifVersion", "expectedRevision", "modRevision", "cas", "expected"].map((name) => [{ [name]: 0 }]),
];

async function expectRejected(call: Write, cases: readonly unknown[][]): Promise<void> {
  for (const rest of cases) {
    const error = await (async () => call(...(rest as never[])))().catch((reason: unknown) => reason);
    expect(error, inspect(rest)).toBeInstanceOf(TypeError);
    expect(String(error)).toMatch(/has no option|takes (?:all )?options/);
  }
  expect(transport.requests).toEqual([]);
}

describe("an expiry or condition in the style of another client library", () => {
  it.each(Object.entries({ ...puts, ...otherWrites }))("is rejected by %s", async (_, call) => {
    await expectRejected(call, [...expiries, ...conditions]);
  });

  it.each(Object.entries(deletes))("is rejected by %s if it is a condition", async (_, call) => {
    await expectRejected(call, [...conditions, [{ ifAbsent: true }]]);
  });

  it.each(Object.entries(puts))("is rejected by %s as an extra argument after the options", async (_, call) => {
    await expectRejected(call, [
      [{}, 60],
      [undefined, "NX"],
      [{}, { ttl: 60 }],
    ]);
  });

  it("is rejected under etcd's own field names, and if ifAbsent is not a boolean", async () => {
    for (const name of ["put", "op.put"])
      await expectRejected(puts[name] as Write, [[{ ignoreLease: true }], [{ ignoreValue: true }]]);
    await expect(client.put("a", "1", untyped({ ifAbsent: 1 }))).rejects.toThrow("ifAbsent must be true or false");
    expect(transport.requests).toEqual([]);
  });

  it("is rejected in a transaction's operations and in a raw request", async () => {
    const calls: readonly Write[] = [
      (others) => client.txn(withOthers({ then: [op.put("a", "1")] }, others)),
      (others) => op.txn(withOthers({ then: [op.put("a", "1")] }, others)),
      (others) => client.raw.kv.put(withOthers({ key: Buffer.from("a") }, others)),
      (others) => {
        const success = [
          { request: { $case: "requestPut", value: withOthers({ key: Buffer.from("a") }, others) } },
        ] as const;
        return client.raw.kv.txn({ success: [{ request: { $case: "requestTxn", value: { success: [...success] } } }] });
      },
    ];
    for (const call of calls) await expectRejected(call, [[{ ttl: 60 }], [{ when: [] }]]);
    await expectRejected(
      write(() => op, "put", "a", "1"),
      [[{ ifAbsent: true }], [{ ifRevision: 3n }]],
    );
  });

  it("is not inferred from undefined options, a falsy argument, or the arguments of map", async () => {
    for (const options of [{ NX: undefined }, false, 0]) await client.put("a", "1", untyped(options));
    await client.txn({ then: ["a", "b"].map<Op>(untyped(op.delete)) });
    expect(await client.count(all)).toBe(0);
  });
});

describe("a mistaken argument", () => {
  it.each<[string, () => unknown]>([
    ['watch() has no option "at": did you mean from?', () => client.watch("a", untyped({ at: new Date() }))],
    ["txn() needs `then`", () => client.txn(untyped({ if: [] }))],
    ["txn() needs `then`", () => client.txn({ then: [op.txn(untyped({ else: [] }))] })],
    ["the TTL as its first argument", () => client.leases.grant(untyped({ ttl: 5 }))],
    ["the TTL as its first argument", () => client.leases.grant(1.5)],
  ])("is reported as: %s", async (message, call) => {
    await expect(async () => call()).rejects.toThrow(message);
    expect(transport.requests).toEqual([]);
  });
});

describe("a client", () => {
  it("with the tls option accepts no plaintext endpoint", async () => {
    const plain = "http://127.0.0.1:1";
    expect(() => createClient({ endpoints: ["127.0.0.1:1", plain], tls: {} })).toThrow("use https://, or remove tls");
    await using secure = createClient({ endpoints: "store", transport, tls: {} });
    expect(() => secure.setEndpoints(plain)).toThrow(TypeError);
    await expect(secure.get("a", { target: { endpoint: plain } })).rejects.toThrow("plaintext");
    expect(transport.requests).toEqual([]);
  });

  it("uses 127.0.0.1:2379 if it is created without arguments", async () => {
    const local = createClient();
    expect(local.endpoints).toEqual(createClient({ endpoints: "127.0.0.1:2379" }).endpoints);
    await local.close();
  });

  it.each([
    [undefined, "createClient() expects { endpoints, … }, not undefined"],
    ["store", "createClient() expects { endpoints, … }, not a string"],
    [{}, 'endpoints must be a "host:port" string or an array of them, not undefined (is a variable unset?)'],
    [{ endpoints: [undefined] }, ", not undefined (is a variable unset?)"],
    [{ endpoints: 2379 }, ", not a number"],
    [{ endpoints: "store", auth: {} }, "auth must be { username, password } or { token }"],
  ])("that is created with %j throws a descriptive TypeError", (argument, expectedMessage) => {
    expect(() => createClient(untyped(argument))).toThrow(TypeError);
    expect(() => createClient(untyped(argument))).toThrow(expectedMessage);
  });
});

describe("a service", () => {
  it.each([[undefined], [""], [80]])("cannot be registered with the address %j", async (address) => {
    await expect(register(client, "shop", untyped(address))).rejects.toThrow(
      /^the service address must be a string such as /,
    );
    expect(transport.requests).toEqual([]);
  });
});
