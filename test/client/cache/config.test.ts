/** `createConfig` gives the keys below a prefix their types, and follows them through bad updates, outages and restores. */
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { describe, expect, expectTypeOf, it } from "vitest";
import { z } from "zod";
import { buildValue } from "../../../src/client/cache/config-value.js";
import { createConfig } from "../../../src/client/cache/index.js";
import { createClient, type EtcdClient, type LogEntry, op, type StandardSchema } from "../../../src/client/index.js";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import { read } from "../../admin/config/read.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withProxy, withServer } from "../on-targets.js";

function build(pairs: Record<string, string | Buffer>, schema?: StandardSchema<unknown>): unknown {
  const sorted = Object.entries(pairs).toSorted(([one], [other]) => (one < other ? -1 : 1));
  const built = buildValue(
    sorted.map(([name, value]) => [name, Buffer.from(value)]),
    schema,
  );
  return "value" in built ? built.value : built.problem;
}

describe("the value", () => {
  it.each([z.number().default(5), z.coerce.number().default(5), z.object({}).default({})])(
    "has no default for a key that is stored blank (%#)",
    (port) => {
      expect(build({ port: "" }, z.object({ port }))).toMatch("the key is blank");
    },
  );

  it("reads a blank value as absent or null where the schema has no default", () => {
    const schema = z.object({ a: z.number().optional(), b: z.number().nullable().default(1) });
    expect(build({ a: "", b: "" }, schema)).toEqual({ b: null });
  });

  it("does not take text for an object whose fields all have defaults", () => {
    expect(build({ db: "on" }, z.object({ db: z.object({ port: z.number().default(1) }) }))).toMatch("db: ");
  });

  it("has the types that the values spell", () => {
    const typed = { on: "true", port: "5432", list: '["a",1]', map: '{"a":1}', binary: Buffer.of(255) };
    const text = {
      zip: "007",
      version: "1.10",
      id: "12345678901234567890",
      no: "no",
      none: "null",
      blank: "",
      broken: "[1,",
    };
    expect(build({ ...typed, ...text })).toEqual({
      on: true,
      port: 5432,
      list: ["a", 1],
      map: { a: 1 },
      binary: Uint8Array.of(255),
      ...text,
    });
  });

  it.each([
    [
      "zod",
      z.object({
        db: z.object({ password: z.string(), flag: z.string(), ratio: z.number(), port: z.number().default(1) }),
      }),
    ],
    [
      "Valibot",
      v.object({
        db: v.object({ password: v.string(), flag: v.string(), ratio: v.number(), port: v.optional(v.number(), 1) }),
      }),
    ],
  ])("has the types that a schema of %s needs", (_, schema) => {
    const pairs = { "db/password": "123456", "db/flag": "true", "db/ratio": "1.10" };
    expect(build(pairs, schema)).toEqual({ db: { password: "123456", flag: "true", ratio: 1.1, port: 1 } });
  });

  it("follows a schema into unions, arrays and maps with numbered names", () => {
    const user = z.union([z.object({ pin: z.string() }), z.object({ key: z.string() })]);
    const schema = z.object({ users: z.array(user), shards: z.record(z.string(), z.string()) });
    expect(build({ "users/0/pin": "1234", "shards/0": "7" }, schema)).toEqual({
      users: [{ pin: "1234" }],
      shards: { 0: "7" },
    });
  });

  it("prefers the reading that the schema keeps to one that it replaces", () => {
    const schema = z.object({
      pin: z.string().catch("none"),
      ratio: z.number().catch(0),
      size: z.coerce.number().default(5),
      ms: z.number().transform((seconds) => seconds * 1000),
      limit: z.number().max(9).catch(9),
      name: z.string().default("unnamed"),
    });
    const pairs = { pin: "1234", ratio: "1.10", ms: "2", limit: "10", name: "" };
    expect(build(pairs, schema)).toEqual({ pin: "1234", ratio: 1.1, size: 5, ms: 2000, limit: 9, name: "" });
  });

  it("is refused if a transformation throws", () => {
    const schema = z.object({ url: z.string().transform((text) => new URL(text)) });
    expect(build({ url: "none" }, schema)).toContain("the schema threw an error");
  });

  it("names each invalid key without its value", () => {
    const schema = v.object({ port: v.number(), pin: v.pipe(v.string(), v.length(6)), host: v.string() });
    expect(build({ port: "hunter2", pin: "98765" }, schema)).toMatch(/^(?!.*(?:hunter2|98765))port: .*pin: .*host: /);
  });

  it("keeps names such as __proto__ as data, and a key that is also a prefix", () => {
    const value = build({
      ["__proto__/x"]: "1",
      "constructor/prototype/y": "2",
      db: "on",
      "db/host": "a",
      j: '{"__proto__":{"z":3}}',
    });
    expect(JSON.stringify(value)).toBe(
      '{"__proto__":{"x":1},"constructor":{"prototype":{"y":2}},"db":"on","db/host":"a","j":{"__proto__":{"z":3}}}',
    );
    expect(["x", "y", "z"].filter((name) => name in {} || name in (value as object))).toEqual([]);
  });

  it.each([{}, { isTraefik: true }, { depth: 1 }])("is the file that was applied with %j", async (layout) => {
    const servers = Array.from({ length: 12 }, (_, at) => ({ url: `http://${at}`, weight: at }));
    const file = { db: { host: "a", port: 5432, tls: false, pool: { ratio: 0.5 } }, servers };
    const { entries } = await read("json", JSON.stringify(file), "", layout);
    expect(build(Object.fromEntries(entries.map(({ name, value }) => [name, Buffer.from(value)])))).toEqual(file);
  });
});

const schema = z.object({ db: z.object({ host: z.string().default("localhost"), port: z.number() }) });

onTargets("createConfig", (target) => {
  let server: RealEtcd;
  let direct: EtcdClient;
  let proxy: TcpProxy;
  let client: EtcdClient;
  withServer(target, (started) => ({ server, client: direct } = started), { mortal: true });
  withProxy(
    () => server,
    (started) => ({ proxy, client } = started),
  );

  it("is typed, and yields only values that differ", async () => {
    await direct.put("live/db/port", "1");
    await using config = await createConfig(client, { prefix: "live/", schema });
    expectTypeOf(config.value.db).toEqualTypeOf<{ host: string; port: number }>();
    const changes = config.changes({ initial: "state" });
    expect((await changes.next()).value).toEqual({ db: { host: "localhost", port: 1 } });
    const next = changes.next();
    await direct.put("live/unknown", "x");
    await config.catchUp();
    const { header } = await direct.put("live/db/port", "2");
    expect([(await next).value.db.port, config.value.db.port, config.revision]).toEqual([2, 2, header.revision]);
    await config.close();
    expect([await changes.next(), config.value.db.port]).toEqual([{ done: true, value: undefined }, 2]);
  });

  it("refuses a key that is not UTF-8, and escapes control characters in its messages", async () => {
    await direct.put(Buffer.from("binary/\xff", "latin1"), "1");
    await expect(createConfig(client, { prefix: "binary/" })).rejects.toThrow("is not valid UTF-8");
    await direct.put("control/a\n\u001b", "x");
    const numbers = z.record(z.string(), z.number());
    await expect(createConfig(client, { prefix: "control/", schema: numbers })).rejects.toThrow("a\\x0a\\x1b: ");
  });

  it("never mixes two revisions, and skips to the latest value for a slow consumer", async () => {
    const names = ["a", "b", "c"];
    const write = (count: number) => direct.txn({ then: names.map((name) => op.put(`whole/${name}`, String(count))) });
    await write(0);
    const seen: unknown[] = [];
    await using config = await createConfig(client, {
      prefix: "whole/",
      schema: z.record(z.string(), z.number()).refine((value) => seen.push(new Set(Object.values(value)).size)),
    });
    const slow = config.changes();
    for (let count = 1; count <= 30; count++) await write(count);
    await config.catchUp();
    expect((await slow.next()).value).toEqual({ a: 30, b: 30, c: 30 });
    expect(new Set(seen)).toEqual(new Set([1]));
  });

  it("keeps the last good value through a bad update, and reports the update", async () => {
    await direct.put("bad/db/port", "1");
    const errors: Error[] = [];
    await using config = await createConfig(client, { prefix: "bad/", schema, onError: (error) => errors.push(error) });
    const { revision } = config;
    await direct.put("bad/db/port", "many");
    await expect(config.catchUp()).rejects.toMatchObject({
      code: "Decode",
      message: expect.stringContaining("db.port: "),
    });
    expect([config.value.db.port, config.revision, errors]).toEqual([1, revision, [config.error]]);
    await expect(createConfig(client, { prefix: "bad/", schema })).rejects.toMatchObject({ code: "Decode" });
    await direct.put("bad/db/port", "2");
    expect([(await config.catchUp()).db.port, config.error]).toEqual([2, undefined]);
  });

  it("logs a bad update by default, also through a namespace", async () => {
    const entries: LogEntry[] = [];
    await using logged = createClient({ endpoints: server.endpoint, log: (entry) => entries.push(entry) });
    await direct.put("space/db/port", "1");
    await using config = await createConfig(logged.namespace("space/"), { prefix: "", schema });
    await direct.delete("space/db/port");
    await expect
      .poll(() => entries)
      .toContainEqual({ level: "warn", message: expect.stringContaining("does not match the schema") });
    expect(config.value.db.port).toBe(1);
  });

  it.each([
    ["a compaction", async () => direct.compact((await direct.put("other", "")).header.revision), () => {}],
    [
      "a restore",
      async () => {},
      async () => {
        await server.kill();
        for (const name of readdirSync(server.dataDir)) rmSync(join(server.dataDir, name), { recursive: true });
        await server.restart();
      },
    ],
  ])("keeps its value during an outage, and catches up after %s", async (_, afterWrite, beforeWrite) => {
    await direct.txn({ then: [op.put("gap/db/host", "old"), op.put("gap/db/port", "1")] });
    await using config = await createConfig(client, { prefix: "gap/", schema });
    const next = config.changes().next();
    await config.catchUp();
    proxy.admit("refuse");
    proxy.cut();
    await expect.poll(() => config.state).toBe("disconnected");
    await beforeWrite();
    await direct.txn({ then: [op.delete("gap/db/host"), op.put("gap/db/port", "2")] });
    await afterWrite();
    expect(config.value.db).toEqual({ host: "old", port: 1 });
    proxy.admit("all");
    expect((await next).value.db).toEqual({ host: "localhost", port: 2 });
  });

  it("reports that it has stopped, and fails its iterations", async () => {
    const errors: Error[] = [];
    await using config = await createConfig(client, {
      prefix: "stop/",
      keysMax: 1,
      onError: (error) => errors.push(error),
    });
    const failed = config
      .changes()
      .next()
      .catch((error: unknown) => error);
    await direct.txn({ then: [op.put("stop/a", "1"), op.put("stop/b", "1")] });
    expect(await failed).toBeInstanceOf(Error);
    expect([await failed, config.state, config.value]).toEqual([config.failure, "closed", {}]);
    expect(errors).toMatchObject([{ message: expect.stringContaining("is no longer updated") }]);
  });

  it.each<[object, string]>([
    [{ prefix: "/config" }, "ends in a separator"],
    [{ prefix: "a/", schema: {} }, "Standard Schema"],
    [{ prefix: "a/", schema: z.object({}).refine(() => Promise.resolve(true)) }, "synchronously"],
    [{ prefix: "a/", shema: schema }, '"shema"'],
  ])("refuses invalid options (%#)", async (options, reason) => {
    await expect(createConfig(client, options as { prefix: string })).rejects.toThrow(reason);
  });
});
