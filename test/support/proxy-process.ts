/** Runs a gateway or gRPC proxy of litecd or etcd as a process that a test can stop and restart on the same port. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { readPage } from "../../src/admin/members/http-pages.js";
import { freePort } from "./free-ports.js";
import { litecd, type Program } from "./member.js";

export type ProxyKind = "gateway" | "grpc-proxy";

const readyLines = { gateway: "ready to proxy client requests", "grpc-proxy": "started gRPC proxy" };
const readyMsMax = 20_000;

export class ProxyProcess {
  /** "host:port" */
  readonly endpoint: string;
  /** The tail of the process's stderr. */
  log = "";
  readonly #kind: ProxyKind;
  readonly #argv: readonly string[];
  readonly #program: Program;
  #child: ChildProcess | undefined;
  #exited: Promise<unknown> = Promise.resolve();

  private constructor(kind: ProxyKind, endpoint: string, argv: readonly string[], program: Program) {
    this.#kind = kind;
    this.endpoint = endpoint;
    this.#argv = argv;
    this.#program = program;
  }

  /** Starts a process and waits until it is ready. The caller must dispose of it. */
  static async start(kind: ProxyKind, flags: readonly string[], program: Program = litecd): Promise<ProxyProcess> {
    const endpoint = `127.0.0.1:${await freePort()}`;
    const advertise = kind === "gateway" ? [] : [`--advertise-client-url=${endpoint}`];
    const proxy = new ProxyProcess(
      kind,
      endpoint,
      [kind, "start", `--listen-addr=${endpoint}`, ...advertise, ...flags],
      program,
    );
    await proxy.start();
    return proxy;
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  async start(): Promise<void> {
    const { command, args } = this.#program;
    const child = spawn(command, [...args, ...this.#argv], { stdio: ["ignore", "ignore", "pipe"] });
    const killWithUs = (): void => void child.kill("SIGKILL");
    process.once("exit", killWithUs);
    this.#child = child;
    this.#exited = once(child, "close").finally(() => process.off("exit", killWithUs));
    this.log = "";
    child.stderr.on("data", (chunk: Buffer) => (this.log = (this.log + chunk.toString()).slice(-65_536)));
    for (const untilMs = performance.now() + readyMsMax; !this.log.includes(readyLines[this.#kind]); await delay(10)) {
      if (child.exitCode === null && performance.now() < untilMs) continue;
      await this.end("SIGKILL");
      throw new Error(`the ${this.#kind} failed to start:\n${this.log}`);
    }
  }

  /** Sends the signal and resolves with the exit code once the process has exited. */
  async end(signal: NodeJS.Signals): Promise<number | null> {
    this.#child?.kill(signal);
    await this.#exited;
    return this.#child?.exitCode ?? null;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end("SIGKILL");
  }
}

/** Returns the sum of a metric's samples whose lines contain `having`, or NaN if there are none. */
export async function metricAt(url: string, name: string, having = ""): Promise<number> {
  const lines = (await readPage({ url, tls: {} }, url, readyMsMax)).text.split("\n");
  const own = lines.filter((line) => /^\w+/.exec(line)?.[0] === name && line.includes(having));
  return own.length === 0 ? Number.NaN : own.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}
