/** gRPC load generators: at maximum throughput, for a fixed list of calls, or at a fixed rate. Every call has its own message. */
import { setTimeout as delay } from "node:timers/promises";
import { type Answer, type Call, Connection } from "./connection.js";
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
export async function load({ endpoint, next, inFlight, warmUpSeconds, seconds, ...on }: Load): Promise<Summary> {
  const latenciesMs: number[] = [];
  let isWarm = false;
  let writes = 0;
  const group = await Group.open(endpoint, inFlight.connections, ({ latencyMs, writes: hasWritten }, connection) => {
    if (hasWritten) writes += 1;
    if (isWarm) latenciesMs.push(latencyMs);
    connection.ask(next());
  });
  try {
    group.each(inFlight.streams, (connection) => connection.ask(next()));
    await group.while(delay(warmUpSeconds * 1000));
    on.onWarm?.();
    isWarm = true;
    const startedMs = performance.now();
    await group.while(delay(seconds * 1000));
    const tookMs = performance.now() - startedMs;
    on.onEnd?.();
    const calls = latenciesMs.length;
    if (calls === 0) throw new Error(`${endpoint} completed no calls in ${seconds} s`);
    const [medianMs, percentile99Ms] = [percentile(latenciesMs, 50), percentile(latenciesMs, 99)];
    return { calls, callsPerSecond: (calls / tookMs) * 1000, medianMs, percentile99Ms, writes };
  } finally {
    group.close();
  }
}

type All = Pick<Load, "endpoint" | "inFlight"> & {
  /** Returns undefined when no calls are left. */
  readonly next: () => Call | undefined;
};

/** Sends all calls from `next`, and resolves to the elapsed time in ms. */
export async function sendAll(all: All): Promise<number> {
  const { group, tookMs } = await answerAll(all);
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
  const groups: Group[] = [];
  const close = (): void => {
    for (const group of groups) group.close();
  };
  try {
    for (let left = count; left > 0; left -= openedTogether) {
      const connections = Math.min(left, openedTogether);
      const calls = Array.from({ length: connections }, next);
      const inFlight = { connections, streams: 1 };
      groups.push((await answerAll({ endpoint, inFlight, next: () => calls.pop() })).group);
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
async function answerAll({ endpoint, next, inFlight }: All): Promise<{ group: Group; tookMs: number }> {
  const done = new Later();
  let underWay = 0;
  const askNext = (connection: Connection): void => {
    const call = next();
    if (call !== undefined) {
      underWay += 1;
      connection.ask(call);
    } else if (underWay === 0) done.resolve();
  };
  const group = await Group.open(endpoint, inFlight.connections, (_, connection) => {
    underWay -= 1;
    askNext(connection);
  });
  try {
    const startedMs = performance.now();
    group.each(inFlight.streams, askNext);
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
  private readonly group: Group;
  /** Calls completed since the current measurement began. */
  private readonly answers: Answer[];
  private readonly perSecond: number;
  private readonly startedMs = performance.now();
  private readonly timer: NodeJS.Timeout;
  private asked = 0;

  private constructor(group: Group, answers: Answer[], { next, perSecond }: Pick<Steady, "next" | "perSecond">) {
    this.group = group;
    this.answers = answers;
    this.perSecond = perSecond;
    this.timer = setInterval(() => {
      const nowMs = performance.now();
      for (let dueMs = this.nextMs; dueMs <= nowMs; dueMs = this.nextMs) {
        group.inTurn(this.asked).ask(next(), dueMs);
        this.asked += 1;
      }
    }, tickMs);
  }

  /** Starts immediately. The caller must call `stop`. */
  static async start({ endpoint, ...rest }: Steady): Promise<SteadyLoad> {
    const answers: Answer[] = [];
    const group = await Group.open(endpoint, steadyConnections, (answer) => answers.push(answer));
    return new SteadyLoad(group, answers, rest);
  }

  /** Returns the latencies of the calls scheduled while `work` ran. Rejects on the first failed or incomplete response. */
  async latenciesDuring(work: Promise<unknown>): Promise<number[]> {
    this.answers.length = 0;
    const first = this.asked;
    const fromMs = this.nextMs;
    await this.group.while(work);
    const calls = this.asked - first;
    const toMs = this.nextMs;
    const found = (): Answer[] => this.answers.filter(({ dueMs }) => dueMs >= fromMs && dueMs < toMs);
    while (found().length < calls) await this.group.while(delay(10));
    return found().map(({ latencyMs }) => latencyMs);
  }

  stop(): void {
    clearInterval(this.timer);
    this.group.close();
  }

  private get nextMs(): number {
    return this.startedMs + (this.asked / this.perSecond) * 1000;
  }
}

/** A promise with exposed `resolve` and `reject` functions. */
class Later {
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
class Group {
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
    onAnswer: (answer: Answer, connection: Connection) => void,
  ): Promise<Group> {
    const failure = new Later();
    // Avoid an unhandled rejection: between two calls of `while`, nothing awaits this promise.
    failure.promise.catch(() => undefined);
    const onFailure = (error: Error): void => failure.reject(error);
    const connections = Array.from({ length: count }, () => new Connection({ endpoint, onAnswer, onFailure }));
    const group = new Group(connections, failure.promise);
    try {
      await Promise.all(connections.map((connection) => connection.greet()));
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

  inTurn(n: number): Connection {
    const connection = this.connections[n % this.connections.length];
    if (connection === undefined) throw new Error("the load has no connections");
    return connection;
  }

  close(): void {
    for (const connection of this.connections) connection.close();
  }
}
