/** Writers that put keys sequentially on a member, and record which writes were acknowledged and when. */
import { setTimeout as delay } from "node:timers/promises";
import { type RawClient, rawClient } from "../../test/support/clients/raw-client.js";

/** An acknowledged write. Times are from `performance.now()`. */
export interface Ack {
  readonly key: string;
  readonly calledMs: number;
  readonly ackedMs: number;
}

const encoder = new TextEncoder();
/** etcd times a request out after at most 7 s. */
const callMsMax = 10_000;
const valueBytes = 256;
const value = new Uint8Array(valueBytes).fill("v".charCodeAt(0));
export const writtenPrefix = "failover/";

/** Keeps `count` writes in flight to one endpoint until stopped. Counts failures and continues with the next write. */
export class Writers {
  readonly acks: Ack[] = [];
  failed = 0;
  readonly #endpoint: string;
  readonly #name: string;
  readonly #done: Promise<unknown>;
  #client: RawClient;
  #sequence = 0;
  #stopped = false;

  constructor(name: string, endpoint: string, count: number) {
    this.#name = name;
    this.#endpoint = endpoint;
    this.#client = rawClient(endpoint);
    this.#done = Promise.all(Array.from({ length: count }, () => this.#write()));
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#done;
    this.#client.close();
  }

  async #write(): Promise<void> {
    while (!this.#stopped) {
      const key = `${writtenPrefix}${this.#name}/${++this.#sequence}`;
      const calledMs = performance.now();
      const client = this.#client;
      try {
        await client.put({ key: encoder.encode(key), value }, { timeoutMs: callMsMax });
        this.acks.push({ key, calledMs, ackedMs: performance.now() });
      } catch {
        this.failed++;
        this.#reconnect(client);
        await delay(10);
      }
    }
  }

  /** Reconnects to avoid the old connection's backoff, once for all the calls that failed on it. */
  #reconnect(failed: RawClient): void {
    if (this.#client !== failed) return;
    failed.close();
    this.#client = rawClient(this.#endpoint);
  }
}

/** Resolves when each of the writers has `count` more acknowledgements. */
export async function acknowledged(writers: readonly Writers[], count: number): Promise<void> {
  const goals = writers.map((writer) => ({ writer, acks: writer.acks.length + count }));
  while (!goals.every(({ writer, acks }) => writer.acks.length >= acks)) await delay(5);
}

/** Sends a new write at a fixed interval, without waiting for earlier ones, to find when writes first succeed. */
export class Prober {
  readonly acks: Ack[] = [];
  readonly #client: RawClient;
  readonly #name: string;
  readonly #timer: NodeJS.Timeout;
  #sequence = 0;
  readonly #first: Promise<number>;

  /** Starts immediately. The caller must call `stop`. */
  constructor(name: string, endpoint: string, everyMs = 5) {
    this.#name = name;
    this.#client = rawClient(endpoint);
    let found: (ackedMs: number) => void;
    this.#first = new Promise((resolve) => {
      found = resolve;
    });
    this.#timer = setInterval(() => void this.#probe().then((ack) => ack !== undefined && found(ack.ackedMs)), everyMs);
  }

  /** Resolves to the time at which the first of the prober's writes was acknowledged. */
  get first(): Promise<number> {
    return this.#first;
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#client.close();
  }

  async #probe(): Promise<Ack | undefined> {
    const key = `${writtenPrefix}${this.#name}/${++this.#sequence}`;
    const calledMs = performance.now();
    try {
      await this.#client.put({ key: encoder.encode(key), value }, { timeoutMs: callMsMax });
    } catch {
      // No leader yet.
      return undefined;
    }
    const ack = { key, calledMs, ackedMs: performance.now() };
    this.acks.push(ack);
    return ack;
  }
}

/** Returns all keys of writers and probers that a linearizable read finds at the endpoint. */
export async function keysFound(endpoint: string): Promise<Set<string>> {
  const client = rawClient(endpoint);
  const decoder = new TextDecoder();
  const found = new Set<string>();
  try {
    let key = encoder.encode(writtenPrefix);
    const rangeEnd = encoder.encode("failover0");
    for (;;) {
      const { kvs, more } = await client.range(
        { key, rangeEnd, limit: 20_000n, keysOnly: true },
        { timeoutMs: 60_000 },
      );
      for (const kv of kvs) found.add(decoder.decode(kv.key));
      const last = kvs.at(-1)?.key;
      if (!more || last === undefined) return found;
      key = new Uint8Array([...last, 0]);
    }
  } finally {
    client.close();
  }
}
