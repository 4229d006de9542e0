/** A TCP proxy for fault injection. Also implements the test server's `Faults` interface by putting one proxy in front of each member. */
import { connect, createServer, type Socket } from "node:net";
import type { Faults, Flow, TcpProxy } from "./types.js";

interface Pair {
  readonly client: Socket;
  readonly server: Socket;
  /** Bytes held back in each direction. */
  readonly held: { readonly requests: Buffer[]; readonly replies: Buffer[] };
  readonly delayed: { readonly requests: DelayedBytes; readonly replies: DelayedBytes };
}

/** Delays the data of one direction, preserving its order when the delay changes. */
class DelayedBytes {
  private readonly waiting: { readonly dueMs: number; readonly deliver: () => void }[] = [];
  private timer: NodeJS.Timeout | undefined;

  push(delayMs: number, deliver: () => void): void {
    if (delayMs === 0 && this.waiting.length === 0) return deliver();
    this.waiting.push({ dueMs: performance.now() + delayMs, deliver });
    if (this.timer === undefined) this.arm();
  }

  private arm(): void {
    const [next] = this.waiting;
    if (next === undefined) return;
    this.timer = setTimeout(() => this.onTimer(), Math.max(0, next.dueMs - performance.now()));
    this.timer.unref();
  }

  private onTimer(): void {
    this.timer = undefined;
    this.waiting.shift()?.deliver();
    this.arm();
  }
}

/** Starts a proxy on a free port. The proxy forwards to `target`, a URL with a host and a port. The caller must stop the proxy. */
export function startTcpProxy(target?: string): Promise<TcpProxy> {
  return startProxy(target);
}

/** The proxy in front of a test server's member. */
export interface MemberProxy extends TcpProxy {
  /** Whether no call can get a response through the proxy. */
  readonly isBlocked: boolean;
}

async function startProxy(target?: string): Promise<MemberProxy> {
  const proxy = new BreakableProxy();
  if (target !== undefined) proxy.forwardTo(target);
  await proxy.listen();
  return proxy;
}

class BreakableProxy implements MemberProxy {
  endpoint = "";
  repliedBytes = 0;
  private readonly pairs = new Set<Pair>();
  private readonly server = createServer((client) => this.accept(client));
  private target: { readonly host: string; readonly port: number } | undefined;
  private admission: "all" | "refuse" | "silent" = "all";
  private readonly flows: { requests: Flow; replies: Flow } = { requests: "pass", replies: "pass" };
  private delayMs = 0;
  private limit: { readonly bytes: number; readonly reached: () => void } | undefined;

  get connectionCount(): number {
    return this.pairs.size;
  }

  get swallows(): boolean {
    const { requests, replies } = this.flows;
    return requests === "swallow" || replies === "swallow" || this.admission === "silent";
  }

  get isBlocked(): boolean {
    const { requests, replies } = this.flows;
    if (requests !== "pass" || replies !== "pass") return true;
    return this.admission !== "all" && this.pairs.size === 0;
  }

  forwardTo(target: string): void {
    const { hostname, port } = new URL(target);
    this.target = { host: hostname.replace(/^\[(.*)\]$/, "$1"), port: Number(port) };
  }

  async listen(): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.server.once("error", reject);
      this.server.listen(0, "127.0.0.1", resolve);
    });
    const address = this.server.address();
    if (address === null || typeof address === "string") throw new Error("the proxy is not bound to a TCP port");
    this.endpoint = `http://127.0.0.1:${address.port}`;
  }

  cut(): void {
    for (const { client, server } of this.pairs) {
      client.resetAndDestroy();
      server.destroy();
    }
    this.pairs.clear();
  }

  admit(mode: "all" | "refuse" | "silent"): void {
    this.admission = mode;
  }

  flow(direction: { readonly requests?: Flow; readonly replies?: Flow }): void {
    Object.assign(this.flows, direction);
    for (const { client, server, held } of this.pairs) {
      if (this.flows.requests === "pass") for (const chunk of held.requests.splice(0)) server.write(chunk);
      if (this.flows.replies === "pass") for (const chunk of held.replies.splice(0)) client.write(chunk);
    }
  }

  delay(ms: number): void {
    this.delayMs = ms;
  }

  cutAfterReplies(bytes: number): Promise<void> {
    return new Promise((resolve) => {
      this.limit = { bytes: this.repliedBytes + bytes, reached: resolve };
    });
  }

  async stop(): Promise<void> {
    this.cut();
    await new Promise((resolve) => this.server.close(resolve));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  private accept(client: Socket): void {
    client.on("error", () => client.destroy());
    if (this.admission === "refuse" || this.target === undefined) {
      client.resetAndDestroy();
      return;
    }
    const server = connect(this.target);
    const pair: Pair = {
      client,
      server,
      held: { requests: [], replies: [] },
      delayed: { requests: new DelayedBytes(), replies: new DelayedBytes() },
    };
    this.pairs.add(pair);
    server.on("error", () => client.destroy());
    const end = (): void => {
      this.pairs.delete(pair);
      client.destroy();
      server.destroy();
    };
    client.on("close", end);
    server.on("close", end);
    if (this.admission === "silent") return;
    const { held, delayed } = pair;
    client.on("data", (chunk: Buffer) =>
      delayed.requests.push(this.delayMs, () => this.pass(chunk, this.flows.requests, server, held.requests)),
    );
    server.on("data", (chunk: Buffer) => delayed.replies.push(this.delayMs, () => this.reply(chunk, pair)));
  }

  private reply(chunk: Buffer, { client, held }: Pair): void {
    if (this.flows.replies === "pass") this.repliedBytes += chunk.length;
    this.pass(chunk, this.flows.replies, client, held.replies);
    this.checkLimit();
  }

  private pass(chunk: Buffer, flow: Flow, to: Socket, held: Buffer[]): void {
    switch (flow) {
      case "pass":
        if (!to.destroyed) to.write(chunk);
        return;
      case "hold":
        held.push(chunk);
        return;
      case "swallow":
        return;
    }
  }

  private checkLimit(): void {
    if (this.limit === undefined || this.repliedBytes < this.limit.bytes) return;
    const { reached } = this.limit;
    this.limit = undefined;
    this.cut();
    reached();
  }
}

/** Injects faults between clients and members, using a proxy in front of each member. Call `close` to stop the proxies. */
export class ProxyFaults implements Faults {
  private readonly proxies: readonly MemberProxy[];

  private constructor(proxies: readonly MemberProxy[]) {
    this.proxies = proxies;
  }

  /** Starts `count` proxies. The caller must set each proxy's target with `forwardTo`. */
  static async open(count: number): Promise<ProxyFaults> {
    return new ProxyFaults(await Promise.all(Array.from({ length: count }, () => startProxy())));
  }

  cut(member?: number): void {
    for (const proxy of this.chosen(member)) proxy.cut();
  }

  refuse(member?: number): void {
    for (const proxy of this.chosen(member)) {
      proxy.admit("refuse");
      proxy.cut();
    }
  }

  blackHole(member?: number): void {
    for (const proxy of this.chosen(member)) {
      proxy.admit("silent");
      proxy.flow({ requests: "swallow", replies: "swallow" });
    }
  }

  loseReplies(member?: number): void {
    for (const proxy of this.chosen(member)) proxy.flow({ replies: "swallow" });
  }

  delay(ms: number, member?: number): void {
    for (const proxy of this.chosen(member)) proxy.delay(ms);
  }

  heal(member?: number): void {
    for (const proxy of this.chosen(member)) {
      if (proxy.swallows) proxy.cut();
      proxy.admit("all");
      proxy.flow({ requests: "pass", replies: "pass" });
      proxy.delay(0);
    }
  }

  proxy(member: number): MemberProxy {
    const proxy = this.proxies[member];
    if (proxy !== undefined) return proxy;
    throw new RangeError(
      `invalid member index ${member}: the member count is ${this.proxies.length}, and indexes start at 0`,
    );
  }

  async close(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.stop()));
  }

  private chosen(member: number | undefined): readonly TcpProxy[] {
    return member === undefined ? this.proxies : [this.proxy(member)];
  }
}

function unavailable(): never {
  throw new TypeError("fault injection is not enabled for this test server: use startTestServer({ faults: true })");
}

/** The `Faults` implementation for a server without proxies. Every method except `heal` throws. */
export const noFaults: Faults = {
  cut: unavailable,
  refuse: unavailable,
  blackHole: unavailable,
  loseReplies: unavailable,
  delay: unavailable,
  heal: () => {},
  proxy: unavailable,
};
