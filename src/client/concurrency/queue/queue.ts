/** A work queue: adding jobs, starting workers, and managing dead jobs. `store.ts` describes its keys. */
import { isDate } from "node:util/types";
import { optionNames } from "../../../base/option-names.js";
import { bytes, type Codec, cmp, json, type Kv, type Op, op } from "../../index.js";
import { knownWaitOptions, type Patience } from "../wait-scope.js";
import { countJobs, listDead } from "./inspect.js";
import { Producer } from "./producer.js";
import { runSchedule, type Schedule } from "./schedule.js";
import { QueueStore } from "./store.js";
import type { AddedJob, AddOptions, DeadJob, Queue, QueueOptions, ScheduleOptions, WorkOptions } from "./types.js";
import { runWorkers } from "./worker.js";

const known = {
  create: optionNames<QueueOptions<unknown, unknown>>()("createQueue()", [
    "schema",
    "codec",
    "maxAttempts",
    "retryDelaySeconds",
    "keepIdsSeconds",
  ]),
  add: optionNames<AddOptions>()("queue.add()", ["id", "if", "delaySeconds", "at", "signal", "timeoutMs"]),
  work: optionNames<WorkOptions>()("queue.work()", ["concurrency", "ttl", "graceSeconds", "signal", "onError"]),
  schedule: optionNames<ScheduleOptions>()("queue.schedule()", ["everySeconds", "next", "signal", "onError"]),
};

const addMsDefault = 30_000;
const secondsMax = 100 * 365 * 86_400;

const doubling = (attempt: number): number => Math.min(2 ** attempt, 300);

/** Returns the work queue whose keys are below `name/`. Each job is delivered at least once, and completed once. */
export function createQueue<T = unknown, Input = never>(
  client: Kv<unknown>,
  name: string,
  options: QueueOptions<T, Input> = {},
): Queue<T, Input> {
  known.create.check(options);
  const { schema, maxAttempts = 5, retryDelaySeconds: delay = doubling, keepIdsSeconds = 3_600 } = options;
  checkText("the name of a queue", name);
  if (schema !== undefined && options.codec !== undefined)
    throw new TypeError("createQueue() takes a schema or a codec, not both");
  if (maxAttempts !== Number.POSITIVE_INFINITY) checkInteger("maxAttempts", maxAttempts, 1);
  checkInteger("keepIdsSeconds", keepIdsSeconds, 60);
  const delaySeconds = (attempt: number): number =>
    checkSeconds("retryDelaySeconds", typeof delay === "function" ? delay(attempt) : delay);
  delaySeconds(1);
  const codec: Codec<T, Input> =
    options.codec ?? (schema === undefined ? json() : json(schema, { validateWrites: true }));
  const store = new QueueStore(client.as(bytes), name);
  const producer = new Producer(store);
  return {
    add: async (data, addOptions = {}) => await add(producer, codec.encode(data), addOptions),
    async schedule(scheduleName, data, scheduleOptions) {
      known.schedule.check(scheduleOptions);
      checkText("the name of a schedule", scheduleName);
      const fixed = typeof data === "function" ? undefined : codec.encode(data);
      const encode = async (time: Date) =>
        fixed ?? codec.encode(await (data as (time: Date) => Promise<T | Input>)(time));
      await runSchedule(store, { name: scheduleName, next: timesOf(scheduleOptions), encode }, scheduleOptions);
    },
    async work(handler, workOptions = {}) {
      known.work.check(workOptions);
      if (typeof handler !== "function") throw new TypeError("queue.work() takes a function as its first argument");
      if (checkInteger("concurrency", workOptions.concurrency ?? 1, 1) > 1_000)
        throw new RangeError("concurrency must be at most 1000");
      checkInteger("ttl", workOptions.ttl ?? 1, 1);
      if (workOptions.graceSeconds !== Number.POSITIVE_INFINITY)
        checkSeconds("graceSeconds", workOptions.graceSeconds ?? 0);
      await runWorkers({ store, codec, maxAttempts, delaySeconds, keepIdsSeconds }, handler, workOptions);
    },
    async size(call = {}) {
      knownWaitOptions.check(call);
      return await countJobs(store, call);
    },
    dead: (call = {}) => decodeDead(store, codec, call),
    retry: (id, call = {}) =>
      endDeath(store, id, call, async () => store.enqueue(store.newTicket(await store.readRevision(call), id))),
    discard: (id, call = {}) => endDeath(store, id, call, async () => op.delete(store.key("data", id))),
  };
}

async function add(producer: Producer, data: Uint8Array, options: AddOptions): Promise<AddedJob> {
  known.add.check(options);
  const { id = crypto.randomUUID(), if: conditions = [], delaySeconds, at, signal, timeoutMs = addMsDefault } = options;
  checkText("a job's ID", id);
  if (delaySeconds !== undefined && at !== undefined)
    throw new TypeError("queue.add() takes delaySeconds or at, not both");
  const delayMs = delaySeconds === undefined ? undefined : checkSeconds("delaySeconds", delaySeconds) * 1000;
  const dueMs = delayMs === undefined ? (at === undefined ? undefined : checkTime("at", at)) : Date.now() + delayMs;
  return await producer.add({ id, data, dueMs, conditions }, signal, timeoutMs);
}

/** Returns the function that gives a schedule's next time. */
function timesOf({ everySeconds, next }: ScheduleOptions): Schedule["next"] {
  if ((everySeconds === undefined) === (typeof next !== "function"))
    throw new TypeError("queue.schedule() takes either everySeconds or a function as next");
  if (everySeconds !== undefined) {
    const periodMs = Math.round(checkSeconds("everySeconds", everySeconds) * 1000);
    if (periodMs === 0) throw new RangeError("everySeconds must be at least 0.001");
    return (afterMs) => (Math.floor(afterMs / periodMs) + 1) * periodMs;
  }
  return (afterMs) => {
    const time = next?.(new Date(afterMs)) ?? undefined;
    if (time === undefined || checkTime("the result of next", time) > afterMs) return time?.getTime();
    throw new RangeError(`next must return a time after its argument, but returned ${time.toISOString()}`);
  };
}

async function* decodeDead<T>(
  store: QueueStore,
  codec: Pick<Codec<T>, "decode">,
  call: Patience,
): AsyncGenerator<DeadJob<T>> {
  knownWaitOptions.check(call);
  for await (const job of listDead(store, call)) {
    const stored = await store.kv.get(store.key("data", job.id), call);
    yield {
      ...job,
      get data() {
        if (stored === undefined) throw new Error(`the data of job ${JSON.stringify(job.id)} was deleted`);
        return codec.decode(stored.value);
      },
    };
  }
}

/** Removes a job from the dead ones, together with a further operation. */
async function endDeath(store: QueueStore, id: string, call: Patience, further: () => Promise<Op>): Promise<boolean> {
  knownWaitOptions.check(call);
  checkText("a job's ID", id);
  const key = store.key("dead", id);
  return (await store.kv.txn({ if: [cmp.exists(key)], then: [op.delete(key), await further()] }, call)).succeeded;
}

function checkText(what: string, text: unknown): void {
  if (typeof text !== "string" || text === "") throw new TypeError(`${what} must be a string that is not empty`);
  if (!text.isWellFormed()) throw new TypeError(`${what} has half of a surrogate pair`);
}

function checkSeconds(name: string, value: number): number {
  if (typeof value === "number" && value >= 0 && value <= secondsMax) return value;
  throw new RangeError(`${name} must be a number of seconds from 0 to 100 years, not ${String(value)}`);
}

function checkTime(name: string, time: Date): number {
  if (isDate(time) && !Number.isNaN(time.getTime())) return time.getTime();
  throw new TypeError(`${name} must be a valid Date, not ${String(time)}`);
}

function checkInteger(name: string, value: number, least: number): number {
  if (Number.isSafeInteger(value) && value >= least) return value;
  throw new RangeError(`${name} must be a whole number of ${least} or more, not ${String(value)}`);
}
