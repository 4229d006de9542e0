/** For tests of rolling upgrades: clients that write and watch all the while, and how a member is replaced. */
import { readdirSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { expect, vi } from "vitest";
import { type CallOptions, type ClientOptions, createClient, type EtcdClient } from "../../src/client/index.js";
import type { Member, Program } from "../support/member.js";

/** Between two writes: members that start need the processor, too. */
const pauseMs = 10;
const writeMsMax = 60_000;

/** How long anything may take that has to happen. */
export const polling = { timeout: 60_000, interval: 50 };

/**
 * Log entries that members keep for others. Many enough that one which starts on a busy machine needs no snapshot, and few enough
 * to be away for them on purpose: see {@link outrun}.
 */
const keptEntriesMax = 500;
export const shortLog: readonly string[] = [`--snapshot-count=${keptEntriesMax}`, "--snapshot-catchup-entries=5"];

/** Writes key after key through any member that serves, and watches all keys through each member. */
export class Load implements AsyncDisposable {
  private readonly written: string[] = [];
  /** What each watch has seen. */
  private readonly seen: readonly string[][];
  private readonly client: EtcdClient;
  private readonly retry: NonNullable<CallOptions["retry"]>;
  private readonly writing: Promise<void>;
  private running = true;

  /** Members that are killed take answers with them: then `retry` has to be "idempotent", and each key is still written once. */
  constructor(options: ClientOptions, retry: NonNullable<CallOptions["retry"]> = "safe") {
    this.client = createClient(options);
    this.retry = retry;
    const targets = ["any" as const, ...this.client.endpoints.map((endpoint) => ({ endpoint }))];
    this.seen = targets.map((target) => {
      const seen: string[] = [];
      const watch = this.client.watch({ prefix: "load/" }, { from: 1n, target });
      void read(watch.events(), seen);
      return seen;
    });
    this.writing = this.write();
    // The failure reaches the caller that waits for the load.
    this.writing.catch(() => undefined);
  }

  /** Resolves when so many more writes are done. Rejects as soon as one fails. */
  async more(count: number): Promise<void> {
    const goal = this.written.length + count;
    while (this.written.length < goal) await Promise.race([this.writing, pause(pauseMs)]);
  }

  /** Makes many changes at once, which no client watches. */
  async rush(count: number): Promise<void> {
    const keys = Array.from({ length: count }, (_, number) => `rush/${number}`);
    await Promise.all(keys.map((key) => this.client.put(key, "x", { retry: "idempotent", timeoutMs: writeMsMax })));
  }

  /** Resolves when each watch has seen all that is written by now. */
  async watched(): Promise<void> {
    const count = this.written.length;
    await vi.waitFor(() => {
      for (const { length } of this.seen) expect(length).toBeGreaterThanOrEqual(count);
    }, polling);
  }

  /** Ends the load. Each write succeeded, is there, and was seen once, in order. */
  async end(): Promise<void> {
    this.running = false;
    await this.writing;
    const { kvs } = await this.client.list({ prefix: "load/" });
    expect(kvs.map(({ key }) => key)).toEqual(this.written);
    await this.watched();
    for (const seen of this.seen) expect(seen).toEqual(this.written);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.running = false;
    await this.client.close();
  }

  private async write(): Promise<void> {
    const options = { ifAbsent: true, retry: this.retry, timeoutMs: writeMsMax };
    while (this.running) {
      const key = `load/${String(this.written.length).padStart(8, "0")}`;
      await this.client.put(key, "x", options);
      this.written.push(key);
      await pause(pauseMs);
    }
  }
}

type Events = AsyncIterable<{ readonly type: string; readonly kv?: { readonly key: string } }>;

async function read(events: Events, seen: string[]): Promise<void> {
  for await (const { kv } of events) if (kv !== undefined) seen.push(kv.key);
}

/** Starts a member and resolves when it serves, however busy the machine is with the others. */
export async function start(member: Member): Promise<void> {
  member.launch();
  await member.ready(polling.timeout);
}

/** Replaces the program of a member, as an operator does: a clean stop, then the other version on the same data. */
export async function replace(member: Member, program: Program): Promise<void> {
  expect(await member.end("SIGTERM")).toBe(0);
  member.program = program;
  await start(member);
}

/** Members go on, with {@link shortLog}, until the missing member needs a snapshot from one of them. */
export async function outrun(members: readonly Member[], load: Load): Promise<void> {
  // A released member keeps its copy for a minute after a transfer, and the log that follows it.
  await vi.waitFor(() => expect(members.flatMap(copies)).toEqual([]), { ...polling, timeout: 2 * polling.timeout });
  await load.rush(keptEntriesMax + 100);
}

function copies({ dataDir }: Member): readonly string[] {
  return readdirSync(dataDir).filter((name) => name.startsWith("outgoing-"));
}
