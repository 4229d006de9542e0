/** Counts and lists the jobs of a queue, for the SDK and for `litectl queue`. */
import { json, type ReadOptions, utf8 } from "../../index.js";
import { parseHistory, type QueueStore } from "./store.js";
import type { DeadJob, QueueSize } from "./types.js";

export type JobState = Exclude<keyof QueueSize, "pending">;

export interface ListedJob {
  readonly id: string;
  readonly state: JobState;
  /** The number of attempts that have begun. */
  readonly attempts: number;
  readonly worker?: string | undefined;
  readonly dueMs?: number;
  readonly error?: string;
}

const pageSize = 4_096;

/** Job and claim keys share a prefix, so only a scan distinguishes waiting from running jobs. */
export async function countJobs(store: QueueStore, call: ReadOptions): Promise<QueueSize> {
  const { kv, index, delays } = store;
  let [jobs, running, revision] = [0, 0, 0n];
  for await (const page of kv.scan({ prefix: index }, { ...call, keysOnly: true, pageSize }).pages()) {
    const entries = page.kvs.flatMap(({ key }) => store.parse(key) ?? []);
    const claims = entries.filter(({ isClaim }) => isClaim).length;
    [jobs, running, revision] = [jobs + entries.length - claims, running + claims, page.revision];
  }
  const count = (prefix: string): Promise<number> => kv.count({ prefix }, { ...call, revision });
  const [delayed, dead] = await Promise.all([count(delays), count(store.key("dead", ""))]);
  return { pending: jobs + delayed, waiting: jobs - running, delayed, running, dead };
}

/** Yields the waiting and running jobs in their order. */
export async function* listActive(store: QueueStore, call: ReadOptions): AsyncGenerator<ListedJob> {
  let claim: { readonly ticket: string; readonly worker: string } | undefined;
  for await (const { key, value, version } of store.kv.scan({ prefix: store.index }, { ...call, pageSize })) {
    const { ticket, isClaim } = store.parse(key) ?? {};
    if (ticket === undefined) continue;
    // A claim sorts directly before its job.
    if (isClaim) claim = { ticket, worker: utf8.decode(value) };
    else {
      const worker = claim?.ticket === ticket ? claim.worker : undefined;
      const attempts = parseHistory(value).attempts + version - 1;
      yield { id: store.keysOf(ticket).id, state: worker === undefined ? "waiting" : "running", attempts, worker };
    }
  }
}

/** Yields the delayed jobs, the earliest first. */
export async function* listDelayed(store: QueueStore, call: ReadOptions): AsyncGenerator<ListedJob> {
  for await (const { key, value } of store.kv.scan({ prefix: store.delays }, call)) {
    const { ticket, dueMs } = store.parseDelayed(key);
    yield { id: store.keysOf(ticket).id, state: "delayed", attempts: parseHistory(value).attempts, dueMs };
  }
}

/** Yields the dead jobs, ordered by ID. */
export async function* listDead(store: QueueStore, call: ReadOptions): AsyncGenerator<Omit<DeadJob<never>, "data">> {
  const prefix = store.key("dead", "");
  const records = store.kv.as(json<Pick<DeadJob<never>, "attempts" | "error">>());
  for await (const { key, value } of records.scan({ prefix }, call)) yield { id: key.slice(prefix.length), ...value };
}
