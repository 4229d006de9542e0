/**
 * A mixed workload of reads, writes, transactions, leases and watches at a steady rate, with occasional compactions. It records errors and
 * latencies, and checks that each watcher receives exactly its events.
 */
import { cmp, createClient, type EtcdClient, op } from "../../src/client/index.js";

/** Number of distinct keys; the state stops growing once all exist. It is prime, so that every kind of operation reaches every key. */
const keyCount = 19_997;
const watcherCount = 30;
const callerCount = 32;
const valueBytes = [64, 256, 256, 1024, 4096];

export interface WorkloadReport {
  operations: number;
  /** Latency of each operation since the last sample, in ms. */
  latenciesMs: number[];
  /** Errors, each prefixed with its operation. */
  readonly errors: string[];
  /** Total events that all watchers received. */
  watched: number;
}

export class Workload implements AsyncDisposable {
  readonly report: WorkloadReport = { operations: 0, latenciesMs: [], errors: [], watched: 0 };
  private readonly clients: readonly EtcdClient[];
  private readonly ending = new AbortController();
  private readonly callers: Promise<void>[] = [];
  private readonly watchers: Promise<void>[] = [];
  private readonly pauseMs: number;
  /** For each watcher, the revisions of the writes that it must receive. */
  private readonly expected = Array.from({ length: watcherCount }, () => [] as bigint[]);
  private readonly seen = Array.from({ length: watcherCount }, () => [] as bigint[]);
  private sequence = 0;

  /** `perSecond` is the total operation rate of all callers, if the cluster keeps up. */
  constructor(endpoints: readonly string[], perSecond: number) {
    this.clients = endpoints.map((_, first) =>
      createClient({ endpoints: [...endpoints.slice(first), ...endpoints.slice(0, first)] }),
    );
    this.pauseMs = (callerCount * 1000) / perSecond;
  }

  async start(): Promise<void> {
    for (let number = 0; number < watcherCount; number += 1) {
      const watch = this.client(number).watch({ prefix: `watched/${number}/` });
      await watch.started;
      this.watchers.push(this.follow(number, watch));
    }
    for (let caller = 0; caller < callerCount; caller += 1) this.callers.push(this.call(caller));
  }

  /** Compacts all but the newest `keep` revisions. */
  async compact(keep: bigint): Promise<void> {
    await this.measured("compact", async () => {
      const { revision } = (await this.client(0).put("soak/compacted", String(Date.now()))).header;
      if (revision > keep) await this.client(0).compact(revision - keep);
    });
  }

  /** Stops the callers, and returns a message for each watcher that received the wrong events. */
  async finish(): Promise<readonly string[]> {
    this.ending.abort();
    await Promise.all(this.callers);
    const caughtUp = (): boolean => this.expected.every(({ length }, number) => this.seen[number]?.length === length);
    for (let waits = 0; waits < 100 && !caughtUp(); waits += 1) await pause(100);
    await Promise.all(this.clients.map((client) => client.close()));
    await Promise.all(this.watchers);
    return this.expected.flatMap((revisions, number) => {
      // Callers record a revision when the response arrives, which may differ from the order of the writes.
      const due = revisions.toSorted((a, b) => Number(a - b)).join();
      const received = this.seen[number]?.join();
      return received === due
        ? []
        : [`watcher ${number} received ${this.seen[number]?.length} of ${revisions.length} events`];
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.ending.abort();
    await Promise.all(this.clients.map((client) => client.close()));
  }

  private client(number: number): EtcdClient {
    const client = this.clients[number % this.clients.length];
    if (client === undefined) throw new Error("a workload needs an endpoint");
    return client;
  }

  private async follow(number: number, watch: ReturnType<EtcdClient["watch"]>): Promise<void> {
    for await (const event of watch.events()) {
      this.seen[number]?.push(event.type === "put" ? event.kv.modRevision : event.modRevision);
      this.report.watched += 1;
    }
  }

  private async call(caller: number): Promise<void> {
    while (!this.ending.signal.aborted) {
      const startedMs = performance.now();
      const client = this.client(caller);
      const sequence = this.sequence++;
      await this.measured(`operation ${sequence % 20}`, () => this.operation(client, sequence));
      await pause(Math.max(0, this.pauseMs - (performance.now() - startedMs)));
    }
  }

  private async measured(name: string, work: () => Promise<unknown>): Promise<void> {
    const startedMs = performance.now();
    try {
      await work();
      this.report.operations += 1;
      this.report.latenciesMs.push(performance.now() - startedMs);
    } catch (error) {
      this.report.errors.push(`${name}: ${String(error)}`);
    }
  }

  private async operation(client: EtcdClient, sequence: number): Promise<unknown> {
    const key = `soak/${(sequence * 7919) % keyCount}`;
    switch (sequence % 20) {
      case 0:
        return client.delete(key);
      case 1:
        return this.count(client, sequence);
      case 2:
        return this.lease(client, sequence);
      case 3:
        return client.list({ prefix: `soak/${sequence % 100}` });
      case 4:
      case 5:
        return this.writeWatched(client, sequence % watcherCount);
      case 6:
      case 7:
      case 8:
      case 9:
      case 10:
      case 11:
        return client.put(key, "v".repeat(valueBytes[sequence % valueBytes.length] ?? 0));
      case 12:
        return client.get(key, { consistency: "serializable" });
      default:
        return client.get(key);
    }
  }

  private async writeWatched(client: EtcdClient, number: number): Promise<void> {
    const { header } = await client.put(`watched/${number}/key`, "v");
    this.expected[number]?.push(header.revision);
  }

  /** Increments a counter with compare-and-swap. Does nothing if another caller wrote first. */
  private async count(client: EtcdClient, sequence: number): Promise<void> {
    const key = `counter/${sequence % 10}`;
    const now = await client.get(key);
    const compare = now === undefined ? cmp.createRevision(key).equal(0n) : cmp.modRevision(key).equal(now.modRevision);
    await client.txn({
      if: [compare],
      then: [op.put(key, String(Number(now?.value ?? "0") + 1))],
      else: [op.get(key)],
    });
  }

  /** Grants a lease with one key. Every second lease is revoked, and the others expire. */
  private async lease(client: EtcdClient, sequence: number): Promise<void> {
    const lease = await client.leases.grant(5, { keepAlive: false });
    await client.put(`leased/${sequence}`, "v", { lease });
    if (sequence % 40 === 2) await lease.revoke();
  }
}

function pause(delayMs: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, delayMs));
}
