/** Support for rolling-upgrade tests: a continuous write and watch load, and functions that replace members. */
import { setTimeout as pause } from "node:timers/promises";
import { expect, vi } from "vitest";
import { type CallOptions, type ClientOptions, createClient, type EtcdClient } from "../../src/client/index.js";
import type { Member, Program } from "../support/member.js";

/** Pause between writes, which leaves CPU time for members that are starting. */
const pauseMs = 10;
const writeMsMax = 60_000;

/** Polling options for conditions that must eventually hold. */
export const polling = { timeout: 60_000, interval: 50 };

/**
 * Log entries that members retain for their followers. Large enough that a restart on a busy machine needs no snapshot, and small enough to
 * exceed on purpose with {@link writePastLogRetention}.
 */
const retainedEntriesMax = 500;
export const shortLog: readonly string[] = [`--snapshot-count=${retainedEntriesMax}`, "--snapshot-catchup-entries=5"];

/** Writes one key after another through any available member, and watches all keys through each member. */
export class Load implements AsyncDisposable {
  private readonly written: string[] = [];
  /** The keys that each watch has received. */
  private readonly seen: readonly string[][];
  private readonly client: EtcdClient;
  private readonly retry: NonNullable<CallOptions["retry"]>;
  private readonly writing: Promise<void>;
  private running = true;

  /**
   * If members are killed, responses get lost, so `retry` must be "idempotent". Each key is still written only once. Writes then also wait
   * for the election, which a split vote can prolong beyond the time for which the client retries "no leader".
   */
  constructor(options: ClientOptions, retry: NonNullable<CallOptions["retry"]> = "safe") {
    this.client = createClient({ ...options, requireLeader: retry !== "idempotent" });
    this.retry = retry;
    const targets = ["any" as const, ...this.client.endpoints.map((endpoint) => ({ endpoint }))];
    this.seen = targets.map((target) => {
      const seen: string[] = [];
      const watch = this.client.watch({ prefix: "load/" }, { from: 1n, target });
      void read(watch.events(), seen);
      return seen;
    });
    this.writing = this.startWriting();
  }

  /** Resolves after `count` more writes. Rejects as soon as a write fails. */
  async more(count: number): Promise<void> {
    const goal = this.written.length + count;
    while (this.written.length < goal) await Promise.race([this.writing, pause(pauseMs)]);
  }

  /** Writes `count` unwatched keys concurrently. */
  async burst(count: number): Promise<void> {
    const keys = Array.from({ length: count }, (_, number) => `rush/${number}`);
    await Promise.all(keys.map((key) => this.client.put(key, "x", { retry: "idempotent", timeoutMs: writeMsMax })));
  }

  /** Resolves when every watch has received all keys written so far. */
  async watched(): Promise<void> {
    const count = this.written.length;
    await vi.waitFor(() => {
      for (const { length } of this.seen) expect(length).toBeGreaterThanOrEqual(count);
    }, polling);
  }

  /** Stops the load and checks that every write succeeded, is stored, and reached each watch once and in order. */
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

  private startWriting(): Promise<void> {
    const writing = this.write();
    // `more` and `end` report the failure.
    writing.catch(() => undefined);
    return writing;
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

/** Starts a member and waits until it is ready, with a timeout that allows for a busy machine. */
export async function start(member: Member): Promise<void> {
  member.launch();
  await member.ready(polling.timeout);
}

/** Upgrades or downgrades a member as an operator would: stops it cleanly and starts `program` on the same data. */
export async function replace(member: Member, program: Program): Promise<void> {
  expect(await member.end("SIGTERM")).toBe(0);
  member.program = program;
  await start(member);
}

/** Writes to members that run with {@link shortLog} until a stopped member can only catch up from a snapshot. */
export async function writePastLogRetention(load: Load): Promise<void> {
  await load.burst(retainedEntriesMax + 100);
}
