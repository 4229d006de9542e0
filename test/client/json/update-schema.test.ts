/** Read-modify-write through `json(schema)`, with zod and valibot: what is stored, and what is refused. */
import { randomUUID } from "node:crypto";
import * as v from "valibot";
import { afterAll, describe, expect, it } from "vitest";
import { z } from "zod";
import { type StmTransaction, stm } from "../../../src/client/concurrency/index.js";
import { type Codec, createClient, json, type StandardSchema } from "../../../src/client/index.js";
import { fc } from "../../support/fast-check.js";
import { litecd, Member } from "../../support/member.js";

const member = await Member.create(litecd, ["--unsafe-no-fsync"]);
await member.start();
const client = createClient({ endpoints: member.endpoint, timeoutMs: 60_000 });
afterAll(async () => {
  await client.close();
  await member.dispose();
});

const promote = ({ all: [first, ...all] }: { all: object[] }) => ({ all, lead: { ...first, role: "y" } });
const renumber = (all: object[]) => all.toReversed().map((one, id) => ({ ...one, id }));
const text = async (key = "key") => (await client.get(key))?.value;

/** Returns the stored value after the update, or the message of a refusal that wrote nothing. */
async function updated<T>(schema: StandardSchema<T>, stored: unknown, change: (old: T) => unknown): Promise<unknown> {
  await (stored === undefined ? client.delete("key") : client.put("key", JSON.stringify(stored)));
  try {
    await client.as(json(schema)).update("key", (old) => change(old as T) as T);
  } catch (error) {
    expect([error instanceof TypeError, await text()]).toEqual([true, JSON.stringify(stored)]);
    return (error as Error).message;
  }
  return JSON.parse((await text()) ?? "");
}

/** Like `updated`, for an STM transaction on the keys "a" and "b". */
async function transacted<T>(
  schema: StandardSchema<T>,
  stored: object,
  run: (values: StmTransaction<T>) => Promise<void>,
): Promise<unknown> {
  const raw = client.as(json());
  const all = async () => ({ a: (await raw.get("a"))?.value, b: (await raw.get("b"))?.value });
  for (const key of ["a", "b"]) await client.delete(key);
  for (const [key, value] of Object.entries(stored)) await raw.put(key, value);
  try {
    await stm(client, (transaction) => run(transaction.as(json(schema))));
  } catch (error) {
    expect([error instanceof TypeError, await all()]).toEqual([true, stored]);
    return (error as Error).message;
  }
  return await all();
}

const set = (fields: object) => (old: object) => ({ ...old, ...fields });
const variant = (kind: string, port: number) => z.object({ kind: z.literal(kind), port: z.number().default(port) });
const group = (item: unknown) => Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`key${at}`, item]));
const toMs = (seconds: number) => seconds * 1000;
const seconds = z.number().transform(toMs);
const zodJob = z.object({
  name: z.string().trim(),
  timeout: seconds,
  tries: z.number().default(3),
  at: z.coerce.date().optional(),
});
const valibotJob = v.object({
  name: v.pipe(v.string(), v.trim()),
  timeout: v.pipe(v.number(), v.transform(toMs)),
  tries: v.optional(v.number(), 3),
  at: v.optional(v.pipe(v.string(), v.toDate())),
});
type Job = z.output<typeof zodJob>;
const a = { name: " a ", timeout: 5, at: "2020-01-02", owner: "A" };
const b = { name: "b", timeout: 6, tries: 1, owner: "B" };
const fresh = { name: " a ", timeout: 0, at: "2020-01-02" };
const c = { name: "c", timeout: 6, owner: "C" };

describe.each<[string, StandardSchema<Job>, StandardSchema<Job[]>, StandardSchema<Record<string, Job>>]>([
  ["zod", zodJob, z.array(zodJob), z.record(z.string(), zodJob)],
  ["valibot", valibotJob, v.array(valibotJob), v.record(v.string(), valibotJob)],
])("with %s", (_name, job, list, record) => {
  it("writes only the changed fields, also after a mutation", async () => {
    for (const fields of [
      {},
      { tries: 4 },
      { name: " z " },
      { name: "a  " },
      { at: undefined },
      { at: "2021-01-01" },
      { timeout: 0 },
    ]) {
      expect(await updated(job, a, set(fields))).toEqual({ ...a, ...fields });
      expect(await updated(job, a, (old) => Object.assign(old, fields))).toEqual({ ...a, ...fields });
      expect(await updated(record, { a, b }, (old) => ({ ...old, a: { ...old["a"], ...fields } }))).toEqual({
        a: { ...a, ...fields },
        b,
      });
    }
    expect(await updated(job, a, (old) => old.at?.setTime(1) && old)).toEqual({ ...a, at: new Date(1).toJSON() });
    expect(await updated(job, b, set({ tries: undefined }))).toEqual({ ...b, tries: undefined });
  });

  it("refuses a value that would be transformed again, or is invalid", async () => {
    expect(await updated(job, a, set({ timeout: 7000 }))).toMatch('"timeout": the schema would transform');
    expect(await updated(job, a, set({ timeout: 5 }))).toMatch('"timeout"');
    expect(await updated(list, [a], (old) => [...old, c])).toMatch('"1.timeout"');
    expect(await updated(job, a, set({ name: 1 }))).toMatch("does not match the schema: name");
    expect(await updated(job, a, set({ extra: 1 }))).toMatch('"extra": the schema does not read');
  });

  it("checks a new key in the same way", async () => {
    expect(await updated(job, undefined, () => a)).toMatch('"timeout"');
    expect(await updated(job, undefined, () => fresh)).toEqual(fresh);
  });

  it("moves the stored form with an object", async () => {
    expect(await updated(record, { a, b }, (old) => ({ a: old["b"], z: old["a"] }))).toEqual({ a: b, z: a });
    const twin = { ...a, owner: "twin" };
    expect(await updated(list, [a, twin], (old) => old.toReversed())).toEqual([twin, a]);
  });

  it("follows array items that are reordered, filtered, copied and edited", async () => {
    const jobs = [a, b, c, { ...c, name: "d", owner: "D" }];
    const edits = [
      (item: object) => item,
      set({}),
      set({ tries: 9 }),
      set({ tries: 1 }),
      (item: object) => Object.assign(item, { name: "z" }),
    ];
    const choices = fc.array(fc.constantFrom(...edits), { minLength: 4 });
    const property = fc.asyncProperty(fc.shuffledSubarray([0, 1, 2, 3]), choices, async (order, chosen) => {
      const change = (items: object[]) => order.map((at) => chosen[at]?.(items[at] ?? {}));
      const result = await updated(list, jobs, change);
      expect(result).toEqual(change(structuredClone(jobs)));
    });
    await fc.assert(property, { numRuns: 30 });
    expect(await updated(list, [a, b], (old) => old.map((one) => ({ ...one, tries: one.tries + 2 })))).toEqual([
      { ...a, tries: 5 },
      { ...b, tries: 3 },
    ]);
    const added = { name: "new", timeout: 0 };
    expect(await updated(list, [a, b], (old) => [added, ...old])).toEqual([added, a, b]);
  });

  it("does the same in an STM transaction", async () => {
    for (const [key, value] of Object.entries({ a, b, c })) await client.put(`job/${key}`, JSON.stringify(value));
    await stm(client, async (transaction) => {
      const jobs = () => transaction.as(json(job));
      const [first, second] = (await jobs().list({ prefix: "job/" })).map(({ value }) => value) as [Job, Job];
      jobs().put("job/a", second);
      jobs().put("job/b", first);
      for (const tries of [7, 8]) jobs().put("job/c", { ...((await jobs().get("job/c")) as Job), tries });
      expect(() => jobs().put("job/a", { ...first, timeout: 1 })).toThrow("would transform");
      jobs().put("unread", b);
    });
    const { kvs } = await client.as(json()).list({ prefix: "job/" });
    expect(kvs.map(({ value }) => value)).toEqual([b, a, { ...c, tries: 8 }]);
    expect(await text("unread")).toBe(JSON.stringify(b));
  });
});

const unclear = "a new object may be either an edit of it or a replacement";
const duplicated = "which a copy would duplicate";
const newestFirst = (at: z.ZodType<Date | number>) =>
  z.array(z.object({ at, done: z.boolean() })).transform((all) => all.toSorted((x, y) => +y.at - +x.at));
const timed = (...times: unknown[]) => times.map((at, x) => ({ at, done: false, x }));
const finishFirst = (all: object[]) => Object.assign(all[0]!, { done: true }) && all;
const retryTwice = ({ retry }: { retry: object }) => ({ retry: { ...retry, tries: 2 } });

describe("the hidden fields of an object", () => {
  const user = z.object({ id: z.number().optional(), name: z.string(), role: z.string().optional() });
  const users = z.array(user);
  const team = z.object({ all: users, lead: user.optional() });
  const [ada, bob] = ["ada", "bob"].map((name) => ({ name, role: "x", token: name })) as [object, object];
  const eve = { name: "eve", role: "x" };
  const numbered = [ada, bob].map((one, id) => ({ ...one, id }));

  it.each(["name", "email", "sku", "taskId", "_id"])("never pass to a new object with the same %s", async (field) => {
    const schema = z.object({ [field]: z.string(), n: z.number() });
    const [stored, next] = [
      { [field]: "a", n: 1, admin: true },
      { [field]: "a", n: 2 },
    ];
    expect(await updated(schema, stored, () => next)).toMatch(unclear);
    expect(await updated(z.array(schema), [stored], () => [next])).toMatch(unclear);
    expect(await updated(z.record(z.string(), schema), { stored }, () => ({ stored: next }))).toMatch(unclear);
    expect(await updated(z.record(z.string(), schema), { stored }, () => ({ next }))).toMatch(unclear);
  });

  it("follow a spread wherever it goes, also with another id", async () => {
    expect(await updated(team, { all: [ada, bob] }, promote)).toEqual(promote({ all: [ada, bob] }));
    expect(await updated(users, numbered, renumber)).toEqual(renumber(numbered));
  });

  it("do not follow an id that the schema has supplied", async () => {
    const schema = z.array(z.object({ id: z.string().default(""), name: z.string() }));
    expect(await updated(schema, [{ name: "a", admin: true }], () => [{ id: "", name: "b" }])).toMatch(unclear);
  });

  it("follow a unique id in the same place", async () => {
    expect(await updated(users, numbered, (all) => structuredClone(all).toReversed())).toEqual(numbered.toReversed());
    expect(await updated(user, numbered[0], () => ({ id: 0, name: "z" }))).toEqual({ id: 0, name: "z", token: "ada" });
    expect(await updated(users, numbered.map(set({ id: 1 })), () => [{ ...eve, id: 1 }])).toMatch(unclear);
    expect(await updated(team, { all: numbered }, () => ({ all: [], lead: { ...eve, id: 1 } }))).toMatch(unclear);
  });

  it("do not follow an id into another parent", async () => {
    const teams = [ada, bob].map((one) => ({ all: [{ ...one, id: 1 }] }));
    expect(await updated(z.array(team), teams, (all) => structuredClone(all).toReversed())).toMatch(unclear);
    const owned = team.extend({ id: z.number() });
    expect(await updated(owned, { ...teams[0], id: 1 }, () => ({ id: 2, all: [{ ...eve, id: 1 }] }))).toMatch(unclear);
  });

  it("stay in an unchanged part of the same object, but not of its replacement", async () => {
    const stored = { all: [ada], lead: bob };
    expect(await updated(team, stored, structuredClone)).toEqual(stored);
    expect(await updated(team, stored, (old) => ({ ...old, all: [], lead: structuredClone(old.lead) }))).toEqual({
      ...stored,
      all: [],
    });
    expect(await updated(team, stored, (old) => ({ all: [], lead: structuredClone(old.lead) }))).toMatch(unclear);
  });

  it("are removed with it, also beside a new object with another id", async () => {
    expect(await updated(users, [ada, bob], (all) => all.slice(1).map(set({ role: "y" })))).toEqual([
      { ...bob, role: "y" },
    ]);
    expect(await updated(users, numbered, () => [{ ...eve, id: 2 }])).toEqual([{ ...eve, id: 2 }]);
    expect(await updated(users, [ada, bob], (all) => [all[1], eve])).toMatch(unclear);
    expect(await updated(user, numbered[0], () => ({ ...eve, id: 2 }))).toMatch(unclear);
  });

  it("are not duplicated by a copy, or mixed by a merge", async () => {
    expect(await updated(users, [ada], (all) => [...all, { ...all[0], name: "eve" }])).toMatch(duplicated);
    expect(await updated(users, [ada, bob], (all) => [{ ...all[0], ...all[1] }])).toMatch("spread of several");
    const reference = { id: 0, name: "ada" };
    expect(await updated(team, { all: numbered }, set({ lead: reference }))).toEqual({
      all: numbered,
      lead: reference,
    });
  });

  it("move to another key, and are not copied to one", async () => {
    const write = (isMove: boolean) =>
      transacted(user, { a: ada }, async (all) => {
        all.put("b", { ...(await all.get("a"))!, role: "y" });
        if (isMove) all.delete("a");
      });
    expect(await write(true)).toEqual({ b: { ...ada, role: "y" } });
    expect(await write(false)).toMatch(duplicated);
    const rebuilt = await transacted(user, { a: ada }, async (all) => {
      all.put("b", { name: (await all.get("a"))!.name });
      all.delete("a");
    });
    expect(rebuilt).toMatch(unclear);
  });

  it("do not hinder an edit of another key while it is deleted", async () => {
    const result = await transacted(user, { a: ada, b: eve }, async (all) => {
      all.put("b", { ...(await all.get("b"))!, role: (await all.get("a"))!.name });
      all.delete("a");
    });
    expect(result).toEqual({ b: { ...eve, role: "ada" } });
  });

  it("of a frozen object follow only the object or its id", async () => {
    expect(await updated(z.array(user.readonly()), [ada, bob], (all) => all.toReversed())).toEqual([bob, ada]);
    expect(await updated(user.readonly(), ada, set({ role: "y" }))).toMatch(unclear);
    expect(await updated(user.readonly(), numbered[0], set({ role: "y" }))).toEqual({ ...numbered[0], role: "y" });
  });

  it("leave no mark on the objects afterwards", async () => {
    const seen: object[] = [];
    await updated(user, ada, (old) => seen.push(old, { ...old, role: "y" }) && seen[1]);
    expect(seen.map(Object.getOwnPropertySymbols)).toEqual([[], []]);
  });

  it("stay with their owner in any mix of moves, edits, copies and new objects, unless the write is refused", async () => {
    const owners = ["a", "b", "c"];
    const stored = owners.map((name) => ({ name, role: "x", token: name }));
    const makers = [
      (one: object) => one,
      set({ role: "y" }),
      (one: object) => structuredClone(one),
      () => ({ name: "new", role: "x" }),
    ];
    const picks = fc.array(fc.tuple(fc.nat(2), fc.nat(3)), { maxLength: 4 });
    let written = 0;
    const property = fc.asyncProperty(picks, async (chosen) => {
      const result = await updated(users, stored, (all) => chosen.map(([at, how]) => makers[how]!(all[at]!)));
      if (typeof result === "string") return;
      written += 1;
      const items = result as { name: string; token?: string }[];
      expect(items.map(({ name }) => name)).toEqual(chosen.map(([at, how]) => (how === 3 ? "new" : owners[at])));
      for (const { name, token } of items) expect([name, undefined]).toContain(token);
      for (const { name } of items) expect(name === "new" || items.some(({ token }) => token === name)).toBe(true);
    });
    await fc.assert(property, { numRuns: 200 });
    expect(written).toBeGreaterThan(20);
  });
});

describe("an STM transaction", () => {
  const task = z.object({ name: z.string(), state: z.string(), timeout: seconds.optional() });
  const stored = { name: "a", state: "queued", x: 1 };

  it("replaces an item with a similar one in two writes", async () => {
    const next = { name: "b", state: "queued" };
    const result = await transacted(z.array(task), { a: [stored] }, async (lists) => {
      await lists.get("a");
      lists.put("a", []);
      lists.put("a", [...(await lists.get("a"))!, next]);
    });
    expect(result).toEqual({ a: [next] });
  });

  const start = (item: object, removes: boolean) =>
    transacted(z.array(task), { a: [item] }, async (lists) => {
      lists.as(json(task)).put("b", Object.assign((await lists.get("a"))![0]!, { state: "running" }));
      if (removes) lists.put("a", []);
    });

  it("neither loses nor discloses anything when an object goes to another schema", async () => {
    const running = { name: "a", state: "running" };
    expect(await start(stored, true)).toMatch(unclear);
    expect(await start(stored, false)).toEqual({ a: [stored], b: running });
    expect(await start({ ...running, timeout: 5 }, true)).toMatch("would transform");
    expect(await start({ state: "queued", name: "a" }, true)).toEqual({ a: [], b: running });
  });

  const copy = (deleted: string[]) =>
    transacted(task, { a: { ...stored, x: 0.1 + 0.2 } }, async (tasks) => {
      const old = (await tasks.get("a"))!;
      await tasks.as(json()).get("a");
      expect(() => tasks.as(json()).put("a", Number.NaN)).toThrow("NaN");
      for (const key of ["a", "b"]) tasks.put(key, { ...old, state: key });
      for (const key of deleted) tasks.delete(key);
    });

  it("counts only the writes that remain", async () => {
    expect(await copy([])).toMatch(duplicated);
    expect(await copy(["a"])).toEqual({ b: { ...stored, state: "b", x: 0.1 + 0.2 } });
    expect(await copy(["a", "b"])).toEqual({});
  });

  it("does not give a key's unknown fields to an object from another key and schema", async () => {
    const state = task.pick({ state: true });
    const result = await transacted(state, { a: stored, b: { state: "done", x: 2 } }, async (tasks) => {
      await tasks.get("b");
      tasks.put("b", (await tasks.as(json(state.extend({}))).get("a"))!);
    });
    expect(result).toMatch(unclear);
  });

  it("stores a literal that only shares a default with a read", async () => {
    const literal = { name: "z", timeout: 7, tries: 3 };
    const result = await transacted(zodJob, { a }, async (jobs) => {
      await jobs.get("a");
      jobs.put("b", literal);
    });
    expect(result).toEqual({ a, b: literal });
  });

  it("accepts a rebuilt schema, and a wider one", async () => {
    const rebuilt = await transacted(task, { a: { ...stored, timeout: 5 } }, async (tasks) =>
      tasks.as(json(task.extend({}))).put("a", { ...(await tasks.get("a"))!, state: "done" }),
    );
    expect(rebuilt).toEqual({ a: { ...stored, timeout: 5, state: "done" } });
    const widened = await transacted(task, { a: stored }, async (tasks) =>
      tasks.as(json(task.extend({ x: z.number() }))).put("a", { ...(await tasks.get("a"))!, x: 2 }),
    );
    expect(widened).toEqual({ a: { ...stored, x: 2 } });
  });

  it.each<Codec<object>>([json(), { ...json<object>(), encode: (value) => json().encode(value) }])(
    "does not undo the write of another codec (%#)",
    async (codec) => {
      const result = await transacted(task, { a: stored }, async (tasks) => {
        const old = (await tasks.get("a"))!;
        await tasks.get("a");
        tasks.as(codec).put("a", { ...stored, x: 2 });
        expect(() => tasks.put("a", old)).toThrow("read it again");
        const again = (await tasks.get("a"))!;
        expect(() => tasks.put("a", old)).toThrow("read it again");
        tasks.put("a", { ...again, state: "done" });
      });
      expect(result).toEqual({ a: { ...stored, state: "done", x: 2 } });
    },
  );
});

it("refuses to change an array that the schema sorts or filters, if it hides data", async () => {
  const refused = "reorders, filters or converts its items";
  expect(await updated(newestFirst(z.coerce.date()), timed("2020-01-01", "2020-02-01"), finishFirst)).toMatch(refused);
  expect(await updated(newestFirst(seconds), timed(1, 2), finishFirst)).toMatch(refused);
  expect(await updated(newestFirst(z.number()), timed(1, 2, 2), ([x, y, last]) => [y, x, last])).toMatch(refused);
  const positive = z.array(z.number()).transform((all) => all.filter((n) => n > 0));
  expect(await updated(positive, [-1, 1], () => [1, 2])).toMatch(refused);
  const stored = { n: 1, list: timed(String(Date.now() - 1), String(Date.now())) };
  const outer = z.object({ n: z.number(), list: newestFirst(z.coerce.number()) });
  expect(await updated(outer, stored, set({ n: 2 }))).toEqual({ ...stored, n: 2 });
});

it("refuses a change that the schema's fallback would hide", async () => {
  expect(await updated(z.record(z.string(), z.number()).catch({}), { a: "x" }, set({ b: 1 }))).toMatch(
    'cannot write "b"',
  );
});

it("stores a section that was absent when one of its fields changes", async () => {
  const required = z.object({ wait: z.number(), tries: z.number() }).default({ wait: 5, tries: 1 });
  expect(await updated(z.object({ retry: required }), {}, retryTwice)).toEqual({ retry: { wait: 5, tries: 2 } });
});

it("does not bring back a field that the new value lacks", async () => {
  const headers = z.record(z.string().toLowerCase(), z.number());
  expect(await updated(headers, { A: 1, B: 2 }, set({ a: undefined }))).toMatch('"a": the schema does not read');
});

it("keeps renamed fields, and refuses to change them", async () => {
  const schema = z
    .object({ on: z.boolean(), user_name: z.string().optional(), user_id: z.number().optional() })
    .transform(({ on, user_name, user_id }) => ({ on, name: user_name, id: user_id }));
  const stored = { on: true, user_name: "a", user_id: 1, other: 1 };
  expect(await updated(schema, stored, set({ on: false }))).toEqual({ ...stored, on: false });
  for (const name of ["b", undefined])
    expect(await updated(schema, stored, set({ name }))).toMatch('cannot write "name"');
  expect(await updated(schema, { on: true }, set({ name: "b" }))).toMatch('"name"');
});

it("lets computed fields follow a change", async () => {
  const schema = z.object({ n: z.number() }).transform(({ n }) => ({ n, double: 2 * n }));
  expect(await updated(schema, { n: 1, x: 1 }, set({ n: 2 }))).toEqual({ n: 2, x: 1 });
  expect(await updated(schema, undefined, () => ({ n: 2, double: 4 }))).toMatchObject({ n: 2 });
  expect(await updated(schema, undefined, () => ({ n: 2, double: 0 }))).toMatch('"double"');
});

it("refuses a change that an old layout would override, and stores another variant of a union", async () => {
  const schema = z.union([z.object({ s: seconds }).transform(({ s }) => ({ ms: s })), z.object({ ms: z.number() })]);
  expect(await updated(schema, { s: 5, x: 1 }, set({ ms: 7 }))).toMatch('"ms"');
  const union = z.union([variant("http", 80), variant("https", 443)]);
  expect(await updated(union, { kind: "http" }, () => ({ kind: "https", port: 80 }))).toEqual({
    kind: "https",
    port: 80,
  });
});

it("stores generated defaults, so that they stop changing", async () => {
  const schema = z.object({ id: z.string().default(randomUUID), tries: z.number().default(3) });
  const stamped = z.object({ n: z.number() }).transform((old) => ({ ...old, readId: randomUUID() }));
  expect(await updated(stamped, { n: 1, x: 1 }, set({ n: 2 }))).toEqual({ n: 2, x: 1 });
  let id: string | undefined;
  expect(await updated(schema, {}, (old) => (id = old.id) && old)).toEqual({ id });
});

it.each<[StandardSchema<unknown>, unknown, unknown]>([
  [z.number().transform((n) => Math.min(n, 9)), 9, 10],
  [seconds.transform((ms) => Math.min(ms, 60_000)), 5, 7000],
  [z.unknown().transform((on) => on === "yes"), "no", true],
  [z.enum(["a"]).catch("a"), "a", "b"],
  [z.array(z.number()).transform((all) => all.toReversed()), [1, 2], [2, 1, 3]],
])("refuses a value that would read back as another (%#)", async (schema, stored, next) => {
  expect(await updated(schema, stored, () => next)).toMatch("would transform");
});

it("does not depend on whether a default looks like a time", async () => {
  const schema = z.object({ n: z.number(), maxBytes: z.number().default(Math.floor(Date.now() / 1000)) });
  expect(await updated(schema, { n: 1 }, set({ n: 2 }))).toEqual({ n: 2 });
});

it("keeps outputs that JSON cannot represent, and notices changes to them", async () => {
  const schema = z.object({
    n: z.number(),
    id: z.coerce.bigint(),
    tags: z.array(z.string()).transform((tags) => new Set(tags)),
  });
  const stored = { n: 1, id: "7", tags: ["a"] };
  expect(await updated(schema, stored, set({ n: 2 }))).toEqual({ ...stored, n: 2 });
  expect(await updated(schema, stored, (old) => ({ ...old, tags: old.tags.add("b") }))).toMatch("Set");
});

it("refuses an asynchronous schema before it writes", async () => {
  for (const schema of [z.number().refine(async () => true), v.pipeAsync(v.number())])
    expect(await updated(schema, undefined, () => 1)).toMatch("synchronously");
});

it("keeps large numbers and __proto__, with and without a schema", async () => {
  const rest = String.raw`"id":12345678901234567891,"__proto__":{"x":1e99},"\"]":[0.10000000000000000001, "\\"]}`;
  for (const codec of [json<object>(), json<object>(z.object({ n: z.number(), id: z.bigint() }))]) {
    await client.put("key", `{"n":1,${rest}`);
    await client.as(codec).update("key", (old) => ({ ...old, n: 2 }));
    expect(await text()).toBe(`{"n":2,${rest}`);
  }
  expect({}).not.toHaveProperty("x");
});

it("uses the encoder of a codec that is derived from json()", async () => {
  const inner = json(z.number());
  const codec: Codec<number> = {
    ...inner,
    encode: (ms) => inner.encode(ms / 1000),
    decode: (bytes) => toMs(inner.decode(bytes)),
  };
  await client.put("key", "5");
  await client.as(codec).update("key", () => 7000);
  expect(await text()).toBe("7");
});

it("decodes a large value only a few times", async () => {
  let runs = 0;
  const schema = z.record(z.string(), zodJob).refine(() => ++runs);
  const jobs = Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`job${at}`, fresh]));
  expect(await updated(schema, {}, () => jobs)).toEqual(jobs);
  expect(runs).toBeLessThan(20);

  runs = 0;
  const groups = group(group(fresh));
  const nested = z.record(z.string(), z.record(z.string(), zodJob)).refine(() => ++runs);
  expect(await updated(nested, {}, () => groups)).toEqual(groups);
  expect(runs).toBeLessThan(20);
});
