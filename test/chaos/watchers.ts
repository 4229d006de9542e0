/** Watch clients of the chaos run: one recorder of the whole keyspace per member, and short-lived watches with random options. */
import { setTimeout as delay } from "node:timers/promises";
import { type Event, Event_EventType, type KeyValue } from "../../proto/gen/etcd/kv.js";
import { WatchCreateRequest_FilterType, type WatchResponse } from "../../proto/gen/etcd/rpc.js";
import type { HistoricalChange, WatchedEvent, WatchSpec } from "../checkers/watch-validators.js";
import type { SeededRandom } from "../crash/plan.js";
import { type RawClient, rawClient, type WatchStream } from "../support/clients/raw-client.js";
import { ownPrefix, type RunState } from "./clients.js";

/** The parts of a watch response that the guarantees apply to. */
export type WatchMessage =
  | { readonly kind: "events"; readonly events: readonly WatchedEvent[]; readonly atMs: number }
  | { readonly kind: "progress"; readonly revision: number };

/** One watch from its creation to its end. */
export interface WatchSession {
  readonly member: string;
  readonly wish: WatchSpec;
  readonly createdRevision: number;
  readonly messages: WatchMessage[];
}

/** The list that collects sessions, and the run state with the stop flag. */
export interface WatchContext {
  readonly runState: RunState;
  readonly sessions: WatchSession[];
}

interface NamedEndpoint {
  readonly name: string;
  readonly endpoint: string;
}

const everything: Omit<WatchSpec, "startRevision"> = {
  key: "\0",
  rangeEnd: "\0",
  puts: true,
  deletes: true,
  previousKv: true,
};
const pollMs = 250;
const retryMs = 50;
const createdMsMax = 3_000;

/** Watches all keys on one member from revision 1, resuming after every disconnect, until the run stops. */
export class Recorder {
  readonly #target: NamedEndpoint;
  readonly #context: WatchContext;
  /** The first revision that has not been received. */
  next = 1;

  constructor(target: NamedEndpoint, context: WatchContext) {
    this.#target = target;
    this.#context = context;
  }

  /** `wanted` returns the revision that must be received before recording stops. */
  async record(wanted: () => number): Promise<void> {
    const over = (): boolean => this.#context.runState.stopped && this.next > wanted();
    while (!over()) {
      const watch = await openWatch(this.#target, { ...everything, startRevision: this.next }, this.#context);
      if (watch === undefined) {
        await delay(retryMs);
        continue;
      }
      while (!over() && (await watch.poll())) this.next = Math.max(this.next, watch.receivedThrough + 1);
      watch.close();
    }
  }
}

/** Opens short-lived watches on random members with random options until the run stops. */
export async function runRandomWatches(
  targets: readonly NamedEndpoint[],
  { dice, context, newest }: { dice: SeededRandom; context: WatchContext; newest: () => number },
): Promise<void> {
  while (!context.runState.stopped) {
    const target = targets[dice.below(targets.length)];
    if (target === undefined) throw new Error("there are no endpoints to watch");
    const watch = await openWatch(target, randomWatchSpec(dice, newest()), context);
    if (watch === undefined) {
      await delay(retryMs);
      continue;
    }
    const untilMs = performance.now() + 300 + dice.below(2_500);
    while (!context.runState.stopped && performance.now() < untilMs && (await watch.poll())) {
      if (dice.below(4) === 0) watch.requestProgress();
    }
    watch.close();
  }
}

function randomWatchSpec(dice: SeededRandom, newest: number): WatchSpec {
  const key = `${ownPrefix}k${dice.below(10)}`;
  const range = dice.below(2) === 0 ? { key, rangeEnd: "" } : { key: ownPrefix, rangeEnd: "chaos0" };
  const offset = dice.below(200) - 100;
  const filter = dice.below(6);
  return {
    ...range,
    startRevision: dice.below(4) === 0 ? 0 : Math.max(1, newest + offset),
    puts: filter !== 0,
    deletes: filter !== 1,
    previousKv: dice.below(2) === 0,
  };
}

/** Creates a watch and records its session. Returns undefined if the member does not respond or the revision is compacted. */
async function openWatch(
  target: NamedEndpoint,
  wish: WatchSpec,
  context: WatchContext,
): Promise<OpenWatch | undefined> {
  const client = rawClient(target.endpoint);
  const stream = client.watch();
  stream.send({ requestUnion: { $case: "createRequest", value: toCreateRequest(wish) } });
  try {
    const created = await stream.next(createdMsMax);
    const createdRevision = Number(created.header?.revision);
    const session = { member: target.name, wish, createdRevision, messages: [] };
    if (!created.canceled) context.sessions.push(session);
    if (!created.canceled) return new OpenWatch(client, stream, session);
  } catch {
    // The member is down or unreachable. The caller retries.
  }
  stream.cancel();
  client.close();
  return undefined;
}

class OpenWatch {
  readonly #client: RawClient;
  readonly #stream: WatchStream;
  readonly #session: WatchSession;
  /** The revision up to which all events have been received. */
  receivedThrough = 0;

  constructor(client: RawClient, stream: WatchStream, session: WatchSession) {
    this.#client = client;
    this.#stream = stream;
    this.#session = session;
  }

  /** Waits up to `pollMs` for the next message. Returns false once the watch has ended. */
  async poll(): Promise<boolean> {
    let response: WatchResponse;
    try {
      response = await this.#stream.next(pollMs);
    } catch {
      // The wait timed out or the stream ended.
      return this.#stream.isOpen;
    }
    if (response.canceled) return false;
    const revision = Number(response.header?.revision);
    if (response.events.length > 0) {
      const events = response.events.map(watchedEvent);
      this.#session.messages.push({ kind: "events", events, atMs: performance.now() });
      this.receivedThrough = Math.max(this.receivedThrough, events.at(-1)?.revision ?? 0);
    } else {
      this.#session.messages.push({ kind: "progress", revision });
      this.receivedThrough = Math.max(this.receivedThrough, revision);
    }
    return true;
  }

  requestProgress(): void {
    this.#stream.send({ requestUnion: { $case: "progressRequest", value: {} } });
  }

  close(): void {
    this.#stream.cancel();
    this.#client.close();
  }
}

function toCreateRequest({ key, rangeEnd, startRevision, puts, deletes, previousKv }: WatchSpec) {
  const filters: WatchCreateRequest_FilterType[] = [];
  if (!puts) filters.push(WatchCreateRequest_FilterType.NOPUT);
  if (!deletes) filters.push(WatchCreateRequest_FilterType.NODELETE);
  return {
    key: Buffer.from(key, "latin1"),
    rangeEnd: Buffer.from(rangeEnd, "latin1"),
    startRevision: BigInt(startRevision),
    filters,
    prevKv: previousKv,
  };
}

function latin1(data: Uint8Array): string {
  return Buffer.from(data).toString("latin1");
}

function watchedEvent({ type, kv, prevKv }: Event): WatchedEvent {
  if (kv === undefined) throw new Error("event has no kv");
  return {
    kind: type === Event_EventType.DELETE ? "delete" : "put",
    key: latin1(kv.key),
    revision: Number(kv.modRevision),
    createRevision: Number(kv.createRevision),
    version: Number(kv.version),
    value: latin1(kv.value),
    lease: kv.lease,
    previous: prevKv && formatKeyValue(prevKv),
  };
}

function formatKeyValue({ value, createRevision, modRevision, version, lease }: KeyValue): string {
  return `${latin1(value)} ${createRevision} ${modRevision} ${version} ${lease}`;
}

/** Formats a change in the same way as {@link WatchedEvent.previous}. */
export function formatChange({ value, createRevision, revision, version, lease }: HistoricalChange): string {
  return `${value} ${createRevision} ${revision} ${version} ${lease}`;
}
