/** gRPC load generators: at maximum throughput, for a fixed list of calls, or at a given rate. Every call has its own message. */
import { setTimeout as delay } from "node:timers/promises";
import { type Call, type CompletedCall, Connection } from "./connection.js";
import { percentile } from "./report.js";

/** Concurrency of a load: the number of calls in flight is `connections` times `streams`. */
export interface InFlight {
  readonly connections: number;
  readonly streams: number;
}

export interface Load {
  /** "host:port". */
  readonly endpoint: string;
  readonly next: () => Call;
  readonly inFlight: InFlight;
  readonly warmUpSeconds: number;
  readonly seconds: number;
  /** Ends the measured period early, once this many calls have completed in it. */
  readonly callsMax?: number;
  /** Called when the measured period starts, and when it ends. */
  readonly onWarm?: () => void;
  readonly onEnd?: () => void;
}

/** Results of the period after the warm-up. */
export interface Summary {
  readonly calls: number;
  readonly callsPerSecond: number;
  readonly medianMs: number;
  readonly percentile99Ms: number;
  /** Completed calls that created a revision, including those of the warm-up. */
  readonly writes: number;
}

/** Runs one load. Rejects on the first failed or incomplete response. */
export async function load(options: Load): Promise<Summary> {
  const { endpoint, next, inFlight, warmUpSeconds, seconds, callsMax, ...on } = options;
  const ended = new Deferred();
  let timer: NodeJS.Timeout | undefined;
  const latenciesMs: number[] = [];
  let isWarm = false;
  let writes = 0;
  const group = await ConnectionGroup.open(
    endpoint,
    inFlight.connections,
    ({ latencyMs, writes: hasWritten }, connection) => {
      if (hasWritten) writes += 1;
      if (isWarm) latenciesMs.push(latencyMs);
      if (latenciesMs.length === callsMax) ended.resolve();
      connection.send(next());
    },
  );
  try {
    group.each(inFlight.streams, (connection) => connection.send(next()));
    await group.while(delay(warmUpSeconds * 1000));
    on.onWarm?.();
    isWarm = true;
    const startedMs = performance.now();
    timer = setTimeout(ended.resolve, seconds * 1000);
    await group.while(ended.promise);
    const tookMs = performance.now() - startedMs;
    on.onEnd?.();
    const calls = latenciesMs.length;
    if (calls === 0) throw new Error(`${endpoint} completed no calls in ${seconds} s`);
    const [medianMs, percentile99Ms] = [percentile(latenciesMs, 50), percentile(latenciesMs, 99)];
    return { calls, callsPerSecond: (calls / tookMs) * 1000, medianMs, percentile99Ms, writes };
  } finally {
    clearTimeout(timer);
    group.close();
  }
}

type All = Pick<Load, "endpoint" | "inFlight"> & {
  /** Returns undefined when no calls are left. */
  readonly next: () => Call | undefined;
};

/** Sends all calls from `next`, and resolves to the elapsed time in ms. */
export async function sendAll(all: All): Promise<number> {
  const { group, tookMs } = await completeAll(all);
  group.close();
  return tookMs;
}

/** Connections opened at a time, few enough for the server's listen backlog. */
const openedTogether = 250;

/** Opens long-lived connections and makes one call on each. The caller closes them. */
export async function openConnections(
  endpoint: string,
  { count, next }: { readonly count: number; readonly next: () => Call },
): Promise<{ close: () => void }> {
  const groups: ConnectionGroup[] = [];
  const close = (): void => {
    for (const group of groups) group.close();
  };
  try {
    for (let left = count; left > 0; left -= openedTogether) {
      const connections = Math.min(left, openedTogether);
      const calls = Array.from({ length: connections }, next);
      const inFlight = { connections, streams: 1 };
      groups.push((await completeAll({ endpoint, inFlight, next: () => calls.pop() })).group);
    }
    // Fail if the server has closed any of the connections in the meantime.
    await Promise.all(groups.map((group) => group.while(Promise.resolve())));
    return { close };
  } catch (error) {
    close();
    throw error;
  }
}

/** Completes all calls and leaves the connections open. */
async function completeAll({ endpoint, next, inFlight }: All): Promise<{ group: ConnectionGroup; tookMs: number }> {
  const done = new Deferred();
  let pending = 0;
  const sendNext = (connection: Connection): void => {
    const call = next();
    if (call !== undefined) {
      pending += 1;
      connection.send(call);
    } else if (pending === 0) done.resolve();
  };
  const group = await ConnectionGroup.open(endpoint, inFlight.connections, (_, connection) => {
    pending -= 1;
    sendNext(connection);
  });
  try {
    const startedMs = performance.now();
    group.each(inFlight.streams, sendNext);
    await group.while(done.promise);
    return { group, tookMs: performance.now() - startedMs };
  } catch (error) {
    group.close();
    throw error;
  }
}

export interface Steady extends Pick<Load, "endpoint" | "next"> {
  readonly perSecond: number;
}

/** Interval between checks for due calls. Timers have no finer resolution. */
const tickMs = 1;
const steadyConnections = 8;

/**
 * Sends calls at a fixed rate, regardless of response times. Latency is measured from each call's scheduled time, which avoids coordinated
 * omission: a one-second stall affects every call scheduled in that second.
 */
export class SteadyLoad {
  private readonly group: ConnectionGroup;
  /** Calls completed since the current measurement began. */
  private readonly responses: CompletedCall[];
  private readonly perSecond: number;
  private readonly startedMs = performance.now();
  private readonly timer: NodeJS.Timeout;
  private sent = 0;

  private constructor(
    group: ConnectionGroup,
    responses: CompletedCall[],
    { next, perSecond }: Pick<Steady, "next" | "perSecond">,
  ) {
    this.group = group;
    this.responses = responses;
    this.perSecond = perSecond;
    this.timer = setInterval(() => {
      const nowMs = performance.now();
      for (let dueMs = this.nextMs; dueMs <= nowMs; dueMs = this.nextMs) {
        group.roundRobin(this.sent).send(next(), dueMs);
        this.sent += 1;
      }
    }, tickMs);
  }

  /** Starts immediately. The caller must call `stop`. */
  static async start({ endpoint, ...rest }: Steady): Promise<SteadyLoad> {
    const responses: CompletedCall[] = [];
    const group = await ConnectionGroup.open(endpoint, steadyConnections, (response) => responses.push(response));
    return new SteadyLoad(group, responses, rest);
  }

  /** Returns the latencies of the calls scheduled while `work` ran. Rejects on the first failed or incomplete response. */
  async latenciesDuring(work: Promise<unknown>): Promise<number[]> {
    this.responses.length = 0;
    const first = this.sent;
    const fromMs = this.nextMs;
    await this.group.while(work);
    const calls = this.sent - first;
    const toMs = this.nextMs;
    const found = (): CompletedCall[] => this.responses.filter(({ dueMs }) => dueMs >= fromMs && dueMs < toMs);
    while (found().length < calls) await this.group.while(delay(10));
    return found().map(({ latencyMs }) => latencyMs);
  }

  stop(): void {
    clearInterval(this.timer);
    this.group.close();
  }

  private get nextMs(): number {
    return this.startedMs + (this.sent / this.perSecond) * 1000;
  }
}

export interface RandomLoad extends Steady {
  readonly seconds: number;
  readonly random: (below: number) => number;
}

/**
 * Sends calls on one connection at random times, regardless of responses, and resolves to their latencies in ms. These are measured from
 * the actual send time, because a timer's error is as large as a put's latency.
 */
export async function sendAtRandom({ endpoint, next, perSecond, seconds, random }: RandomLoad): Promise<number[]> {
  const count = Math.ceil(perSecond * seconds);
  const timesMs = Array.from({ length: count }, () => random(seconds * 1000)).toSorted((a, b) => a - b);
  const latenciesMs: number[] = [];
  const done = new Deferred();
  const group = await ConnectionGroup.open(endpoint, 1, ({ latencyMs }) => {
    if (latenciesMs.push(latencyMs) === count) done.resolve();
  });
  try {
    const startedMs = performance.now();
    for (const atMs of timesMs) {
      await group.while(delay(Math.max(0, startedMs + atMs - performance.now())));
      group.roundRobin(0).send(next());
    }
    await group.while(done.promise);
    return latenciesMs;
  } finally {
    group.close();
  }
}

/** A promise with exposed `resolve` and `reject` functions. */
export class Deferred {
  readonly promise: Promise<void>;
  resolve: () => void = () => undefined;
  reject: (error: Error) => void = () => undefined;

  constructor() {
    this.promise = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
  }
}

/** A group of connections that fails as soon as one of them does. */
export class ConnectionGroup {
  private readonly connections: readonly Connection[];
  /** Never resolves. */
  private readonly failure: Promise<void>;

  private constructor(connections: readonly Connection[], failure: Promise<void>) {
    this.connections = connections;
    this.failure = failure;
  }

  static async open(
    endpoint: string,
    count: number,
    onResponse: (response: CompletedCall, connection: Connection) => void,
  ): Promise<ConnectionGroup> {
    const failure = new Deferred();
    // Avoid an unhandled rejection: between two calls of `while`, nothing awaits this promise.
    failure.promise.catch(() => undefined);
    const onFailure = (error: Error): void => failure.reject(error);
    const connections = Array.from({ length: count }, () => new Connection({ endpoint, onResponse, onFailure }));
    const group = new ConnectionGroup(connections, failure.promise);
    try {
      await Promise.all(connections.map((connection) => connection.handshake()));
      return group;
    } catch (error) {
      group.close();
      throw error;
    }
  }

  /** Resolves when `work` does, or rejects as soon as a connection fails. */
  async while(work: Promise<unknown>): Promise<void> {
    await Promise.race([this.failure, work]);
  }

  /** Calls `begin` the given number of times for each connection. */
  each(times: number, begin: (connection: Connection) => void): void {
    for (let time = 0; time < times; time++) for (const connection of this.connections) begin(connection);
  }

  roundRobin(n: number): Connection {
    const connection = this.connections[n % this.connections.length];
    if (connection === undefined) throw new Error("the load has no connections");
    return connection;
  }

  close(): void {
    for (const connection of this.connections) connection.close();
  }
}
