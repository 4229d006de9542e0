/** A work queue: adding jobs, starting workers, and managing dead jobs. `store.ts` describes its keys. */
import { optionNames } from "../../../base/option-names.js";
import { bytes, type Codec, ConflictError, cmp, json, type Kv, type Op, op } from "../../index.js";
import { knownWaitOptions, type Patience } from "../wait-scope.js";
import { commitMsDefault, QueueStore } from "./store.js";
import type { AddedJob, AddOptions, DeadJob, Queue, QueueOptions, QueueSize, WorkOptions } from "./types.js";
import { runWorkers } from "./worker.js";

const known = {
  create: optionNames<QueueOptions<unknown, unknown>>()("createQueue()", [
    "schema",
    "codec",
    "maxAttempts",
    "retryDelaySeconds",
    "keepIdsSeconds",
  ]),
  add: optionNames<AddOptions>()("queue.add()", ["id", "if", "signal", "timeoutMs"]),
  work: optionNames<WorkOptions>()("queue.work()", ["concurrency", "ttl", "signal", "onError"]),
};

const doubling = (attempt: number): number => Math.min(2 ** attempt, 300);

/** Returns the work queue whose keys are below `name/`. Each job is delivered at least once, in order of arrival, and completed once. */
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
    checkInteger("retryDelaySeconds", Math.ceil(typeof delay === "function" ? delay(attempt) : delay), 0);
  delaySeconds(1);
  const codec: Codec<T, Input> =
    options.codec ?? (schema === undefined ? json() : json(schema, { validateWrites: true }));
  const store = new QueueStore(client.as(bytes), name);
  return {
    add: async (data, addOptions = {}) => await add(store, codec.encode(data), addOptions),
    async work(handler, workOptions = {}) {
      known.work.check(workOptions);
      if (typeof handler !== "function") throw new TypeError("queue.work() takes a function as its first argument");
      if (checkInteger("concurrency", workOptions.concurrency ?? 1, 1) > 1_000)
        throw new RangeError("concurrency must be at most 1000");
      checkInteger("ttl", workOptions.ttl ?? 1, 1);
      await runWorkers({ store, codec, maxAttempts, delaySeconds, keepIdsSeconds }, handler, workOptions);
    },
    size: (call = {}) => countJobs(store, call),
    dead: (call = {}) => listDead(store, codec, call),
    retry: (id, call = {}) => endDeath(store, id, call, async () => op.put(await store.newJobKey(id, call), "")),
    discard: (id, call = {}) => endDeath(store, id, call, async () => op.delete(store.key("data", id))),
  };
}

async function add(store: QueueStore, data: Uint8Array, options: AddOptions): Promise<AddedJob> {
  known.add.check(options);
  const { id = crypto.randomUUID(), if: conditions = [], signal, timeoutMs = commitMsDefault } = options;
  checkText("a job's ID", id);
  const endMs = performance.now() + timeoutMs;
  const [dataKey, doneKey] = [store.key("data", id), store.key("done", id)];
  const result = await store.commit(
    {
      if: [cmp.absent(dataKey), cmp.absent(doneKey), ...conditions],
      then: [op.put(dataKey, data), op.put(await store.newJobKey(id, { signal, timeoutMs }), "")],
      else: [op.get(dataKey, { keysOnly: true }), op.get(doneKey)],
    },
    { signal, timeoutMs: endMs - performance.now() },
  );
  if (!result.succeeded && result.results.every(({ count }) => count === 0))
    throw new ConflictError("a condition of queue.add() is false", undefined);
  return { id, isDuplicate: !result.succeeded && !result.wasResent };
}

async function countJobs(store: QueueStore, call: Patience): Promise<QueueSize> {
  knownWaitOptions.check(call);
  const { count, header } = await store.kv.list(
    { prefix: store.key("data", "") },
    { ...call, limit: 1, keysOnly: true },
  );
  const dead = await store.kv.count({ prefix: store.key("dead", "") }, { ...call, revision: header.revision });
  return { pending: count - dead, dead };
}

async function* listDead<T>(
  store: QueueStore,
  codec: Pick<Codec<T>, "decode">,
  call: Patience,
): AsyncGenerator<DeadJob<T>> {
  knownWaitOptions.check(call);
  const prefix = store.key("dead", "");
  for await (const { key, value } of store.kv
    .as(json<Pick<DeadJob<T>, "attempts" | "error">>())
    .scan({ prefix }, call)) {
    const id = key.slice(prefix.length);
    const stored = await store.kv.get(store.key("data", id), call);
    yield {
      id,
      ...value,
      get data() {
        if (stored === undefined) throw new Error(`the data of job ${JSON.stringify(id)} was deleted`);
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
}

function checkInteger(name: string, value: number, least: number): number {
  if (Number.isSafeInteger(value) && value >= least) return value;
  throw new RangeError(`${name} must be a whole number of ${least} or more, not ${String(value)}`);
}
