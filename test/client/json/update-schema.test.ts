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
      { extra: 1, toLocaleString: 2 } as object,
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
    for (const one of [a, b])
      expect(await updated(job, one, set({ tries: undefined }))).toEqual({ ...one, tries: undefined });
  });

  it("refuses a value that would be transformed again, or is invalid", async () => {
    expect(await updated(job, a, set({ timeout: 7000 }))).toMatch('"timeout": the schema would transform');
    expect(await updated(job, a, set({ timeout: 5 }))).toMatch('"timeout"');
    expect(await updated(list, [a], (old) => [...old, c])).toMatch('"1.timeout"');
    expect(await updated(job, a, set({ name: 1 }))).toMatch("does not match the schema: name");
  });

  it("checks a new key in the same way", async () => {
    expect(await updated(job, undefined, () => a)).toMatch('"timeout"');
    expect(await updated(job, undefined, () => ({ ...a, timeout: 0 }))).toEqual({ ...a, timeout: 0 });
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

it("does not give the unknown fields of a removed item to a new one", async () => {
  const users = z.array(z.object({ id: z.number().optional(), name: z.string(), team: z.string() }));
  const [ada, bob, eve] = ["ada", "bob", "eve"].map((name) => ({ name, team: "x" }));
  expect(await updated(users, [{ ...ada, id: 1, admin: true }], () => [{ ...eve, id: 2 }])).toEqual([
    { ...eve, id: 2 },
  ]);
  expect(await updated(users, [{ ...ada, admin: true }, bob], (old) => [old[1], eve])).toMatch("unclear which objects");
  expect(await updated(users, [ada, bob], (old) => [old[1], eve])).toEqual([bob, eve]);
});

it("does not identify an item by a field that is equal by chance", async () => {
  for (const key of ["name", "login"]) {
    const users = z.array(z.object({ [key]: z.string(), role: z.string() }));
    const stored = ["admin", "guest"].map((role, at) => ({ [key]: `user${at}`, role, password: at }));
    const eve = { [key]: "eve", role: "admin" };
    expect(await updated(users, stored, (old) => [eve, old[1]])).toMatch("unclear which objects");
    expect(await updated(users, stored, (old) => [old[1], eve])).toMatch("unclear which objects");
    const promote = (all: object[]) => all.map(set({ role: "admin" }));
    expect(await updated(users, stored, promote)).toEqual(promote(stored));
  }
});

it("does not give the unknown fields of a nested object to its replacement", async () => {
  const schema = z.object({ owner: z.object({ id: z.number(), name: z.string() }) });
  const stored = { owner: { id: 1, name: "ada", admin: true } };
  const eve = { owner: { id: 2, name: "eve" } };
  expect(await updated(schema, stored, () => eve)).toEqual(eve);
  const renumber = ({ owner }: typeof eve) => ({ owner: { ...owner, id: 2 } });
  expect(await updated(schema, stored, renumber)).toEqual(renumber(stored));
});

const finish = ({ todo, done }: { todo: object[]; done: object[] }) => ({
  todo: todo.slice(1),
  done: [...done, { ...todo[0], done: true }],
});
const swap = ({ x, y }: Record<string, object>) => ({ x: { ...y, done: true }, y: { ...x } });
const transfer = (all: Record<string, object>) => ({ a: { ...all["a"], balance: 0 }, b: { ...all["b"], balance: 5 } });
const select = ({ all }: { all: object[] }) => ({ all, active: { ...all[0] } });
const take = (old: { all: object[] }) => ({ ...select(old), all: [] });
const rotate = (all: object[]) => [...all.slice(1), { at: 9, msg: "c" }];
const rename = (all: object[]) => all.slice(1).map(set({ name: "z" }));
const newestFirst = (at: z.ZodType<Date | number>) =>
  z.array(z.object({ at, done: z.boolean() })).transform((all) => all.toSorted((x, y) => +y.at - +x.at));
const timed = (...times: unknown[]) => times.map((at, x) => ({ at, done: false, x }));
const finishFirst = (all: object[]) => Object.assign(all[0]!, { done: true }) && all;
const retryTwice = ({ retry }: { retry: object }) => ({ retry: { ...retry, tries: 2 } });

describe("an edited copy", () => {
  const card = z.object({
    id: z.number().optional(),
    title: z.string(),
    done: z.boolean(),
    timeout: seconds.optional(),
  });
  const board = z.object({ todo: z.array(card), done: z.array(card) });
  const cards = ["a", "b", "c"].map((title, id) => ({ id, title, done: false, owner: title }));

  it("keeps its stored form in another array or field", async () => {
    const stored = { todo: cards.map(set({ timeout: 5 })), done: [] };
    expect(await updated(board, stored, finish)).toEqual(finish(stored));
    expect(await updated(board, stored, (old) => finish(structuredClone(old)))).toEqual(finish(stored));
    const pair = { x: cards[0]!, y: cards[1]! };
    expect(await updated(z.record(z.string(), card), pair, swap)).toEqual(swap(pair));
  });

  it("does not take the unknown fields of the object that it displaces", async () => {
    const job = z.object({ id: z.string().optional(), name: z.string().optional(), host: z.string() });
    const schema = z.object({ all: z.array(job), active: job });
    for (const key of ["id", "name"]) {
      const stored = { all: [{ [key]: "new", host: "h", x: 1 }], active: { [key]: "old", host: "h", x: 2 } };
      expect(await updated(schema, stored, take)).toEqual(take(stored));
      expect(await updated(schema, stored, select)).toMatch("unclear");
    }
    const queue = { all: [{ id: "new", host: "none", x: 1 }], active: { id: "old", host: "h", x: 2 } };
    const started = { all: [], active: { id: "new", host: "h" } };
    expect(await updated(schema, queue, () => started)).toEqual({ all: [], active: { ...started.active, x: 1 } });
    const twins = [1, 2].map((x) => ({ name: "twin", host: "h", x }));
    expect(await updated(schema, { all: twins, active: { host: "b" } }, take)).toMatch("unclear");
    expect(await updated(schema, { all: [{ host: "a", x: 1 }], active: { host: "b", x: 2 } }, take)).toMatch("unclear");
  });

  it("is not confused with a new object or a reference", async () => {
    const sessions = z.record(z.string(), z.object({ email: z.string(), until: z.number() }));
    const [stored, next] = [{ one: { email: "a", until: 1, mfa: true } }, { two: { email: "a", until: 2 } }];
    expect(await updated(sessions, stored, () => next)).toMatch("unclear");
    expect(await updated(sessions, stored, set(next))).toEqual({ ...stored, ...next });
    const team = z.object({ cards: z.array(card), top: card.omit({ done: true }) });
    const top = { id: 1, title: "b" };
    expect(await updated(team, { cards, top: { id: 0, title: "a" } }, set({ top }))).toEqual({ cards, top });
    const log = ["a", "b"].map((msg, at) => ({ at, msg, x: at }));
    expect(await updated(z.array(z.object({ at: z.number(), msg: z.string() })), log, rotate)).toEqual(rotate(log));
  });

  it.each(["_id", "taskId", "sku"])("is recognized by %s", async (key) => {
    const stored = ["a", "b"].map((name) => ({ [key]: name, name, x: name }));
    expect(await updated(z.array(z.object({ [key]: z.string(), name: z.string() })), stored, rename)).toEqual(
      rename(stored),
    );
  });

  it("never duplicates unknown fields", async () => {
    const user = z.object({ id: z.string(), name: z.string() });
    const schema = z.object({ users: z.array(user), author: user.optional(), editor: user.optional() });
    const author = { id: "a", name: "ada" };
    const stored = { users: [{ ...author, password: "secret" }] };
    expect(await updated(schema, stored, set({ author }))).toEqual({ ...stored, author });
    expect(await updated(schema, stored, set({ users: [], author, editor: { ...author } }))).toMatch("unclear");
    const result = await transacted(schema, { a: stored }, async (values) => {
      const [first] = [await values.get("a"), await values.get("a")];
      values.put("a", { ...first!, author });
      values.put("b", { users: [], author });
    });
    expect(result).toEqual({ a: { ...stored, author }, b: { users: [], author } });
  });

  it.each<[object, object]>([
    [{ id: 7, state: "queued" }, { state: "running" }],
    [{ jobId: "a", state: "queued" }, { state: "running" }],
    [{ id: "a", error: "e", tries: 1 }, { error: undefined }],
    [
      { state: "queued", at: 1, tries: 1, payload: "p" },
      { state: "running", at: 2, tries: 2 },
    ],
  ])("of %j cannot take its place under another key, but the object itself can", async (job, change) => {
    const schema = z.object(Object.fromEntries(Object.keys(job).map((key) => [key, z.unknown().optional()])));
    const move = (stored: object, copies: boolean, readsTarget = false) =>
      transacted(schema, { a: stored }, async (jobs) => {
        const old = (await jobs.get("a"))!;
        if (readsTarget) await jobs.get("b");
        jobs.put("b", Object.assign(copies ? { ...old } : old, change));
        jobs.delete("a");
      });
    for (const readsTarget of [false, true]) expect(await move({ ...job, x: 1 }, true, readsTarget)).toMatch("unclear");
    expect(await move({ ...job, x: 1 }, false)).toEqual({ b: { ...job, ...change, x: 1 } });
    expect(await move(job, true)).toEqual({ b: { ...job, ...change } });
  });

  it("of an item is checked in another key", async () => {
    const move = (stored: object[], copy: (item: object) => object) =>
      transacted<object[]>(z.array(card), { a: stored }, async (lists) => {
        const [first, ...rest] = (await lists.get("a"))!;
        lists.put("a", rest);
        lists.put("b", [copy(first!)]);
      });
    const timedCards = cards.map(set({ timeout: 5 }));
    expect(await move(timedCards, (item) => item)).toEqual({ a: timedCards.slice(1), b: [timedCards[0]] });
    expect(await move(timedCards, set({ id: 9, title: "z" }))).toMatch("would transform");
    expect(await move(cards, set({ done: true }))).toMatch("unclear");
    const renamed = z.object({ user_name: z.string() }).transform((old) => ({ name: old.user_name }));
    const result = await transacted(renamed, { a: { user_name: "ada" } }, async (users) =>
      users.put("b", { ...(await users.get("a"))! }),
    );
    expect(result).toMatch("does not match the schema");
  });

  it("is refused after a move if it has no key", async () => {
    expect(await updated(board, { todo: cards.map(set({ id: undefined })), done: [] }, finish)).toMatch(
      "unclear which objects",
    );
  });

  it.each<[string, (all: object[]) => object[]]>([
    ["removal", (all) => all.slice(1)],
    ["reversal", (all) => all.toReversed()],
    ["new first item", (all) => [{ title: "new", done: false }, ...all]],
  ])("is refused if it is renumbered after a %s, unless no unknown fields exist", async (_, change) => {
    const copied = (all: object[]) => change(all).map((item, id) => ({ ...item, id }));
    const inPlace = (all: object[]) => change(all).map((item, id) => Object.assign(item, { id }));
    expect(await updated(z.array(card), cards, copied)).toMatch("unclear which objects");
    expect(await updated(z.array(card), cards, inPlace)).toEqual(copied(cards));
    const plain = cards.map(({ owner: _owner, ...rest }) => ({ ...rest, timeout: 0 }));
    expect(await updated(z.array(card.extend({ n: z.number().default(1) })), plain, copied)).toMatchObject(
      copied(plain),
    );
  });

  it("stays in place if it only takes a value that another object had", async () => {
    const counters = z.record(z.string(), z.object({ n: z.number() }));
    const stored = { a: { n: 1, x: "a" }, b: { n: 2, x: "b" } };
    expect(await updated(counters, stored, () => ({ a: { n: 2 }, b: { n: 3 } }))).toEqual({
      a: { n: 2, x: "a" },
      b: { n: 3, x: "b" },
    });
    const account = z.object({ currency: z.string(), balance: z.number() });
    const accounts = { a: { currency: "EUR", balance: 5, x: "a" }, b: { currency: "EUR", balance: 0, x: "b" } };
    expect(await updated(z.record(z.string(), account), accounts, transfer)).toEqual(transfer(accounts));
    const closed = await transacted(account, accounts, async (all) => {
      all.put("b", { ...(await all.get("b"))!, balance: (await all.get("a"))!.balance });
      all.delete("a");
    });
    expect(closed).toEqual({ b: transfer(accounts).b });
  });
});

it("refuses a replacement that has nothing in common with a moved or identified object", async () => {
  const user = z.object({ userId: z.string().optional(), name: z.string() });
  const schema = z.object({ owner: user, past: user.optional() });
  const eve = { userId: "e", name: "eve" };
  expect(await updated(schema, { owner: { userId: "a", name: "ada", x: 1 } }, set({ owner: eve }))).toMatch("unclear");
  expect(await updated(schema, { owner: { name: "ada", x: 1 } }, (old) => ({ owner: eve, past: old.owner }))).toMatch(
    "unclear",
  );
});

describe("an STM transaction", () => {
  const task = z.object({ name: z.string(), state: z.string(), timeout: seconds.optional() });
  const stored = { name: "a", state: "queued", x: 1 };

  it("replaces an item with a similar one in two writes", async () => {
    const next = { name: "b", state: "queued" };
    const result = await transacted(z.array(task), { a: [stored] }, async (lists) => {
      await lists.get("a");
      expect(() => lists.put("a", [next])).toThrow("read the key again");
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
    expect(await start(stored, true)).toMatch("unclear");
    expect(await start(stored, false)).toEqual({ a: [stored], b: running });
    expect(await start({ ...running, timeout: 5 }, true)).toMatch("would transform");
    expect(await start({ state: "queued", name: "a" }, true)).toEqual({ a: [], b: running });
  });

  const copy = (deleted: string[]) =>
    transacted(task, { a: { ...stored, x: 0.1 + 0.2 } }, async (tasks) => {
      const old = (await tasks.get("a"))!;
      await tasks.as(json()).get("a");
      expect(() => tasks.as(json()).put("a", 1n)).toThrow("BigInt");
      for (const key of ["a", "b"]) tasks.put(key, { ...old, state: key });
      for (const key of deleted) tasks.delete(key);
    });

  it("counts only the writes that remain", async () => {
    expect(await copy(["a"])).toMatch("unclear");
    expect(await copy(["a", "b"])).toEqual({});
  });

  it("does not give a key's unknown fields to an object from another key and schema", async () => {
    const state = task.pick({ state: true });
    const result = await transacted(state, { a: stored, b: { state: "done", x: 2 } }, async (tasks) => {
      await tasks.get("b");
      tasks.put("b", (await tasks.as(json(state.extend({}))).get("a"))!);
    });
    expect(result).toMatch("unclear");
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

it("does not pair items by index if the schema sorts them by a converted field", async () => {
  const dated = timed("2020-01-01", "2020-02-01");
  expect(await updated(newestFirst(z.coerce.date()), dated, finishFirst)).toEqual([
    { ...dated[1], done: true },
    dated[0],
  ]);
  expect(await updated(newestFirst(z.coerce.number()), timed("1", "2"), finishFirst)).toMatch("reorders and converts");
  const stored = { n: 1, list: timed(String(Date.now() - 1), String(Date.now())) };
  const outer = z.object({ n: z.number(), list: newestFirst(z.coerce.number()) });
  expect(await updated(outer, stored, set({ n: 2 }))).toEqual({ ...stored, n: 2 });
});

it("refuses a change that the schema's fallback would hide", async () => {
  expect(await updated(z.record(z.string(), z.number()).catch({}), { a: "x" }, set({ b: 1 }))).toMatch(
    'cannot write "b"',
  );
});

it("stores only the changed field of an absent section, unless the section needs the others", async () => {
  const section = z.object({ wait: seconds.prefault(5), tries: z.number().default(1) }).prefault({});
  expect(await updated(z.object({ retry: section }), {}, retryTwice)).toEqual({ retry: { tries: 2 } });
  const required = z.object({ wait: z.number(), tries: z.number() }).default({ wait: 5, tries: 1 });
  expect(await updated(z.object({ retry: required }), {}, retryTwice)).toEqual({ retry: { wait: 5, tries: 2 } });
});

it("does not bring back a field that the new value lacks", async () => {
  const headers = z.record(z.string().toLowerCase(), z.number());
  expect(await updated(headers, { A: 1, B: 2 }, () => ({ b: 2 }))).toEqual({ b: 2 });
  const union = z.union([variant("http", 80), variant("https", 80).extend({ insecure: z.boolean().optional() })]);
  const https = { kind: "https" };
  expect(await updated(union, { kind: "http", insecure: true, x: 1 }, set(https))).toEqual({ ...https, x: 1 });
});

it("keeps renamed fields, and refuses to change them", async () => {
  const schema = z
    .object({ on: z.boolean(), user_name: z.string().optional(), user_id: z.number().optional() })
    .transform(({ on, user_name, user_id }) => ({ on, name: user_name, id: user_id }));
  const stored = { on: true, user_name: "a", user_id: 1, other: 1 };
  expect(await updated(schema, stored, set({ on: false }))).toEqual({ ...stored, on: false });
  for (const name of ["b", undefined])
    expect(await updated(schema, stored, set({ name }))).toMatch('"name": the schema does not read');
  expect(await updated(schema, { on: true }, set({ name: "b" }))).toMatch('"name"');
  expect(await updated(schema, stored, set({ user_name: "b" }))).toEqual({ ...stored, user_name: "b" });
});

it("lets computed fields follow a change", async () => {
  const schema = z.object({ n: z.number() }).transform(({ n }) => ({ n, double: 2 * n }));
  expect(await updated(schema, { n: 1, x: 1 }, set({ n: 2 }))).toEqual({ n: 2, x: 1 });
  expect(await updated(schema, undefined, () => ({ n: 2, double: 4 }))).toMatchObject({ n: 2 });
  expect(await updated(z.array(schema), [{ n: 1, double: 2 }], (old) => old.map(set({ n: 2 })))).toMatchObject([
    { n: 2 },
  ]);
  expect(await updated(z.array(schema), [{ n: 1 }], (old) => [...old, { ...old[0], n: 2 }])).toMatchObject([
    { n: 1 },
    { n: 2 },
  ]);
  expect(await updated(schema, undefined, () => ({ n: 2, double: 0 }))).toMatchObject({ n: 2 });
});

it("stores the new layout of a schema that migrates, and another variant of a union", async () => {
  const schema = z.union([z.object({ s: seconds }).transform(({ s }) => ({ ms: s })), z.object({ ms: z.number() })]);
  expect(await updated(schema, { s: 5, x: 1 }, set({ ms: 7 }))).toEqual({ ms: 7, x: 1 });
  const union = z.union([variant("http", 80), variant("https", 443)]);
  expect(await updated(union, { kind: "http" }, () => ({ kind: "https", port: 80 }))).toEqual({
    kind: "https",
    port: 80,
  });
});

it("stores generated defaults, so that they stop changing", async () => {
  const schema = z.object({
    id: z.string().default(randomUUID),
    due: z.string().default(() => new Date(Date.now() + 30 * 86_400_000).toJSON().slice(0, 10)),
    at: z.number().default(() => Math.floor(Date.now() / 1000)),
  });
  const stamped = z.object({ n: z.number() }).transform((old) => ({ ...old, readId: randomUUID() }));
  expect(await updated(stamped, { n: 1, x: 1 }, set({ n: 2 }))).toEqual({ n: 2, x: 1 });
  let seen: unknown;
  expect(await updated(schema, {}, (old) => (seen = old))).toEqual(seen);
});

it("distinguishes normalizations from other transforms", async () => {
  const numbers = z.array(z.number());
  const unique = numbers.transform((all) => [...new Set(all)]);
  expect(await updated(unique, [1, 1, 2], () => [2])).toEqual([2]);
  expect(await updated(unique, [1], () => [1, 1])).toEqual([1, 1]);
  expect(
    await updated(
      z.number().transform((n) => Math.min(n, 9)),
      9,
      () => 10,
    ),
  ).toBe(10);
  const sorted = z.array(z.object({ n: z.number() })).transform((all) => all.toSorted((x, y) => x.n - y.n));
  expect(
    await updated(
      sorted,
      [
        { n: 3, x: 3 },
        { n: 2, x: 2 },
      ],
      (old) => [old[1], { n: 1 }, old[0]],
    ),
  ).toEqual([{ n: 3, x: 3 }, { n: 1 }, { n: 2, x: 2 }]);
  expect(
    await updated(
      numbers.transform((all) => all.filter((n) => n > 0)),
      [-1, 1],
      () => [1, 2],
    ),
  ).toEqual([1, 2, -1]);
  expect(await updated(z.array(seconds), [1, 1000, 2], (old) => old.slice(1))).toEqual([1000, 2]);
  expect(
    await updated(
      numbers.transform((all) => all.toReversed()),
      [1, 2],
      (old) => [...old, 3],
    ),
  ).toMatch("cannot write");
  expect(
    await updated(
      seconds.transform((ms) => Math.min(ms, 60_000)),
      5,
      () => 7000,
    ),
  ).toMatch("cannot write the value");
  expect(
    await updated(
      z.unknown().transform((on) => on === "yes"),
      "no",
      () => true,
    ),
  ).toMatch("cannot write");
});

it("keeps outputs that JSON cannot represent, and notices changes to them", async () => {
  const schema = z.object({
    n: z.number(),
    id: z.coerce.bigint(),
    tags: z.array(z.string()).transform((tags) => new Set(tags)),
  });
  const stored = { n: 1, id: "7", tags: ["a"] };
  expect(await updated(schema, stored, set({ n: 2 }))).toEqual({ ...stored, n: 2 });
  expect(await updated(schema, stored, set({ tags: ["b"] }))).toEqual({ ...stored, tags: ["b"] });
  expect(await updated(schema, stored, (old) => ({ ...old, tags: old.tags.add("b") }))).toMatch("tags");
});

it("refuses an asynchronous schema before it writes", async () => {
  for (const schema of [z.number().refine(async () => true), v.pipeAsync(v.number())])
    expect(await updated(schema, undefined, () => 1)).toMatch("synchronously");
});

it("keeps large numbers and __proto__, with and without a schema", async () => {
  const rest = String.raw`"id":12345678901234567891,"__proto__":{"x":1e999},"\"]":[0.10000000000000000001, "\\"]}`;
  for (const codec of [json<object>(), json<object>(z.object({ n: z.number(), id: z.number() }))]) {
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
  const jobs = Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`job${at}`, { ...a, timeout: 0 }]));
  expect(await updated(schema, {}, () => jobs)).toEqual(jobs);
  expect(runs).toBeLessThan(20);

  runs = 0;
  const groups = group(group({ ...a, timeout: 0 }));
  const nested = z.record(z.string(), z.record(z.string(), zodJob)).refine(() => ++runs);
  expect(await updated(nested, {}, () => groups)).toEqual(groups);
  expect(runs).toBeLessThan(20);
});
