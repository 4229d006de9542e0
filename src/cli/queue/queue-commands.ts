/** The work of `litectl queue`. The SDK's queue defines the keys and the transactions. */
import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { isQueueKey } from "../../base/keys/recipe-keys.js";
import { formatCount } from "../../base/text/format-numbers.js";
import {
  countJobs,
  type JobState,
  type ListedJob,
  listActive,
  listDead,
  listDelayed,
} from "../../client/concurrency/queue/inspect.js";
import { createQueue } from "../../client/concurrency/queue/queue.js";
import { QueueStore, type ScheduleRecord } from "../../client/concurrency/queue/store.js";
import { bytes, json } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import { listReport, shown } from "../output/list-report.js";
import { findNames } from "../session/find-names.js";
import type { Session } from "../session/session.js";

/** The order in which jobs are listed. */
export const jobStates: readonly JobState[] = ["dead", "running", "waiting", "delayed"];

/** The name of a queue is the part of one of its keys before the first of these. */
const queueKey = /^(.+?)\/_(?:queue\/[\da-f]{32}\/|delay\/[\da-f]{14}\/|dead\/|done\/|schedule\/)/s;
const dataWidth = 60;

export async function printQueues(session: Session, prefix: string): Promise<void> {
  const names = await findNames(session, prefix, (key) => queueKey.exec(key)?.[1]);
  const queues = await mapConcurrently(names.filter(isQueueName), async (name) => {
    const store = new QueueStore(session.client.as(bytes), name);
    const start = store.key("schedule", "");
    const { kvs } = await session.client.as(json<ScheduleRecord>()).list({ prefix: start }, session.deadline());
    const schedules = kvs.map(({ key, value }) => ({
      name: key.slice(start.length),
      until: value.until,
      next: value.next,
    }));
    return { name, ...(await countJobs(store, session.longDeadline())), schedules };
  });
  const rows = queues.map(({ name, waiting, delayed, running, dead, schedules }) => [
    shown(name),
    ...[waiting, delayed, running, dead].map(String),
    shown(schedules.map((schedule) => `${schedule.name} (${schedule.next ?? "ended"})`).join(", ")),
  ]);
  await session.print(listReport(["QUEUE", "WAITING", "DELAYED", "RUNNING", "DEAD", "SCHEDULES"], rows, { queues }));
}

export async function printJobs(
  session: Session,
  name: string,
  states: readonly JobState[],
  limit: number,
): Promise<void> {
  const store = await openQueue(session, name);
  const found: ListedJob[] = [];
  for await (const job of listJobs(session, store, states)) if (found.push(job) > limit) break;
  const jobs = await mapConcurrently(found.slice(0, limit), async ({ dueMs, ...job }) => {
    const data = (await store.kv.get(store.key("data", job.id), session.deadline()))?.value;
    return { ...job, due: dueMs === undefined ? undefined : new Date(dueMs).toISOString(), data };
  });
  const rows = jobs.map(({ id, state, attempts, worker, due, error, data = new Uint8Array() }) => [
    shown(id),
    state,
    String(attempts),
    shown(worker ?? due ?? error),
    shown(data.subarray(0, dataWidth)) + (data.length > dataWidth ? "..." : ""),
  ]);
  const more = found.length > limit;
  const report = listReport(["ID", "STATE", "ATTEMPTS", "WORKER, TIME OR ERROR", "DATA"], rows, { jobs, more });
  await session.print(
    more ? { ...report, text: `${String(report.text)}There are more jobs: raise --limit.\n` } : report,
  );
}

async function* listJobs(session: Session, store: QueueStore, states: readonly JobState[]): AsyncGenerator<ListedJob> {
  const options = session.longDeadline();
  for (const state of states) {
    if (state === "dead") for await (const job of listDead(store, options)) yield { ...job, state };
    else if (state === "delayed") yield* listDelayed(store, options);
    else for await (const job of listActive(store, options)) if (job.state === state) yield job;
  }
}

/** Retries or discards the jobs with these IDs, or all dead ones if there are no IDs. Throws Failure if one of the IDs is not dead. */
export async function endDeadJobs(
  session: Session,
  action: "retry" | "discard",
  [name = "", ...given]: readonly string[],
): Promise<void> {
  const store = await openQueue(session, name);
  const ids = [...new Set(given)];
  if (given.length === 0) for await (const { id } of listDead(store, session.longDeadline())) ids.push(id);
  const queue = createQueue(session.client, store.name);
  const results = await mapConcurrently(
    ids,
    async (id) => id !== "" && id.isWellFormed() && queue[action](id, session.deadline()),
  );
  const [done, missing] = [ids.filter((_, at) => results[at]), ids.filter((_, at) => !results[at])];
  const text = `${action === "retry" ? "Queued again" : "Discarded"}: ${formatCount(done.length, "job")}\n`;
  await session.print({ kind: "report", text, data: { jobs: done } });
  if (given.length > 0 && missing.length > 0)
    throw new Failure(ExitCode.Error, `no dead job has the ID ${missing.map((id) => shown(id)).join(", ")}`);
}

/** Throws Failure if the queue has no keys, so that a misspelled name does not pass for an empty queue. */
async function openQueue(session: Session, name: string): Promise<QueueStore> {
  if (isQueueName(name) && (await session.client.count({ prefix: `${name}/_` }, session.deadline())) > 0)
    return new QueueStore(session.client.as(bytes), name);
  throw new Failure(ExitCode.Error, `queue ${shown(name)} has no keys: run 'litectl queue list' for the names`);
}

function isQueueName(name: string): boolean {
  return name !== "" && name.isWellFormed() && !isQueueKey(`${name}/`, "");
}
