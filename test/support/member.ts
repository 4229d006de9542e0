/**
 * One litecd or real etcd member that a test can start, stop and restart on the same data directory and ports. It runs as a separate
 * process that can be killed or, for litecd, inside a shared host process (see resident-litecd.ts). The test that starts a member must stop
 * it. If the test process dies first, the member dies with it.
 */
import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { freePorts } from "./free-ports.js";
import { type ServerProcess, startResident } from "./resident-litecd.js";
import { isProxied, ownBinaryDirectory, prefersBinary, programsDirectory } from "./settings.js";

/** A program to run: its command and the arguments that precede the flags. */
export interface Program {
  readonly name: string;
  readonly command: string;
  readonly args: readonly string[];
  /** Whether the member runs inside the shared host process. */
  readonly resident?: true;
  /** A log line that a start waits for in addition to the ready line. */
  readonly settledLine?: string | undefined;
}

/** Whether the tests run the standalone binary, which is built with Bun. docs/reference/cluster.md lists the differences. */
export const isStandalone: boolean = programsDirectory !== undefined;

function litecdProgram(name: "litecd" | "litectl", directory = programsDirectory): Program {
  if (directory !== undefined) return { name, command: join(directory, name), args: [] };
  return onNode(name);
}

/** The package's program, for tests of behaviour that depends on Node. */
export function onNode(name: "litecd" | "litectl"): Program {
  const file = fileURLToPath(new URL(`../../bin/${name}.js`, import.meta.url));
  return { name, command: process.execPath, args: [file] };
}

/**
 * The programs under test: the package's `bin` scripts, which need `dist`, or the standalone binaries that `npm run standalone` builds, if
 * LITECD_TEST_PROGRAMS names their folder.
 */
export const litecd: Program = litecdProgram("litecd");
export const litectl: Program = litecdProgram("litectl");

/** The standalone binary, in a suite that test/suites.ts marks `partlyOnBinary`. For frequent starts whose runtime is not under test. */
export function cheapest(name: "litecd" | "litectl"): Program {
  return litecdProgram(name, programsDirectory ?? (prefersBinary ? ownBinaryDirectory : undefined));
}

/** Puts the program behind a gRPC proxy if LITECD_TEST_PROXY is set. */
export function withProxyIfEnabled(program: Program): Program {
  if (!isProxied) return program;
  const wrapper = fileURLToPath(new URL("behind-proxy.py", import.meta.url));
  const args = [wrapper, litecd.command, ...litecd.args, "--", program.command, ...program.args];
  return { name: program.name, command: "python3", args };
}

/** litecd in the shared host process, where it starts ten times faster. For tests that neither kill nor measure it. */
export const residentLitecd: Program = programsDirectory === undefined ? { ...litecd, resident: true } : litecd;

/** Returns the quoted shell command that runs a program. */
export function inShell({ command, args }: Program): string {
  return [command, ...args].map((word) => `'${word}'`).join(" ");
}

/** Starts a server with these flags. */
export function launch(program: Program, flags: readonly string[], mayBeProxied = true): ServerProcess {
  const { command, args, resident } = mayBeProxied ? withProxyIfEnabled(program) : program;
  return resident === true
    ? startResident(flags)
    : spawn(command, [...args, ...flags, ...againstStaleUsers(program, flags)], {
        stdio: ["ignore", "ignore", "pipe"],
      });
}

/**
 * After a change to one user, etcd 3.5.30 can find an outdated copy of another in its buffer of uncommitted writes, and then denies that
 * user's calls. Committing every write prevents that. A test that gives etcd several users sets --bcrypt-cost, which also saves time.
 */
function againstStaleUsers({ name }: Program, flags: readonly string[]): readonly string[] {
  return name === "etcd" && flags.some((flag) => flag.startsWith("--bcrypt-cost=")) ? ["--backend-batch-limit=1"] : [];
}

/**
 * Returns the real etcd program in a directory. etcd can report that it is ready up to 4 s before it sets the cluster version. Until then,
 * Downgrade fails and /version says "not_decided".
 */
export function etcdIn(directory: string): Program {
  return { name: "etcd", command: join(directory, "etcd"), args: [], settledLine: "enabled capabilities for version" };
}

const readyLine = "ready to serve client requests";
const readyMsMax = 20_000;
const logBytesMax = 64 * 1024;

/** The directory, URLs and flags of a member. */
export interface MemberConfig {
  readonly name: string;
  /** Contains the data directory. Deleted when the member is disposed of. */
  readonly directory: string;
  readonly clientPort: number;
  /** Scheme of the client URL. `https` also needs certificate flags. */
  readonly scheme?: "http" | "https";
  readonly listenPeerUrl: string;
  /** The advertised peer URL. It equals `listenPeerUrl` unless there is a proxy in between. */
  readonly peerUrl: string;
  /** Additional etcd-style flags, including the initial cluster. */
  readonly flags: readonly string[];
}

/** A member with a temporary directory and two ports that stay the same across restarts. */
export class Member {
  /** The program that the next start runs. */
  program: Program;
  readonly name: string;
  readonly directory: string;
  /** "host:port" of gRPC and HTTP. */
  readonly endpoint: string;
  /** The advertised peer URL. */
  readonly peerUrl: string;
  readonly #flags: readonly string[];
  #running: Running | undefined;

  constructor(program: Program, config: MemberConfig) {
    const { name, directory, clientPort, scheme = "http", listenPeerUrl, peerUrl, flags } = config;
    const client = `${scheme}://127.0.0.1:${clientPort}`;
    this.program = program;
    this.name = name;
    this.directory = directory;
    this.endpoint = `127.0.0.1:${clientPort}`;
    this.peerUrl = peerUrl;
    this.#flags = [
      `--name=${name}`,
      `--data-dir=${join(directory, "data")}`,
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${listenPeerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
      ...flags,
    ];
  }

  /** Allocates a single-member cluster without starting it. `extra` holds additional etcd-style flags. */
  static async create(
    program: Program,
    extra: readonly string[] = [],
    scheme: "http" | "https" = "http",
  ): Promise<Member> {
    const directory = await mkdtemp(join(tmpdir(), `litecd-${program.name}-`));
    const [clientPort = 0, peerPort] = await freePorts(2);
    const peerUrl = `http://127.0.0.1:${peerPort}`;
    const flags = [`--initial-cluster=m1=${peerUrl}`, ...extra];
    return new Member(program, { name: "m1", directory, clientPort, scheme, listenPeerUrl: peerUrl, peerUrl, flags });
  }

  get pid(): number | undefined {
    return this.#running?.child.pid;
  }

  /** The last lines that the running (or last) process wrote to stderr. */
  get log(): string {
    return this.#running?.log ?? "";
  }

  get dataDir(): string {
    return join(this.directory, "data");
  }

  /** Starts the process and waits until it is ready. Resolves to the startup time in ms. */
  async start(extra: readonly string[] = []): Promise<number> {
    const startedMs = performance.now();
    this.launch(extra);
    await this.ready();
    return performance.now() - startedMs;
  }

  /** Starts the process without waiting. The `extra` flags apply to this run only and override earlier flags. */
  launch(extra: readonly string[] = []): void {
    if (this.#running?.exited === false) throw new Error("the member is already running");
    this.#running = run(this.program, [...this.#flags, ...extra]);
  }

  /** Resolves when the process logs that it is ready. Rejects if it exits first or takes longer than `msMax`. */
  async ready(msMax: number = readyMsMax): Promise<void> {
    if (this.#running === undefined) throw new Error("the member has not been started");
    const running = this.#running;
    const { settledLine = readyLine } = this.program;
    await Promise.all([readyLine, settledLine].map((line) => readiness(running, msMax, [line])));
    if (isProxied && this.#flags.includes(`--listen-client-urls=http://${this.endpoint}`)) {
      await readiness(this.#running, msMax, ["member is healthy", '"state":"learner"']);
      await readiness(this.#running, msMax, ["started gRPC proxy"]);
    }
  }

  /** Resolves with the exit code or the terminating signal once the process has exited. */
  async gone(): Promise<number | NodeJS.Signals | null> {
    const running = this.#running;
    if (running === undefined) return null;
    await running.gone;
    return running.child.exitCode ?? running.child.signalCode;
  }

  /** Sends a signal, such as SIGSTOP or SIGCONT, without waiting. */
  signal(signal: NodeJS.Signals): void {
    if (this.program.resident && signal !== "SIGTERM")
      throw new Error(`cannot send ${signal} to a resident member: use litecd instead of residentLitecd`);
    this.#running?.child.kill(signal);
  }

  /** Sends a signal and resolves with the exit code or the terminating signal once the process has exited. */
  async end(signal: NodeJS.Signals): Promise<number | NodeJS.Signals | null> {
    if (this.#running?.exited === false) this.signal(signal);
    return this.gone();
  }

  /** Kills the process and keeps the data. */
  async stop(): Promise<void> {
    this.#running?.child.kill("SIGKILL");
    await this.gone();
  }

  /** Kills the process and deletes the directory. */
  async dispose(): Promise<void> {
    await this.stop();
    await rm(this.directory, { recursive: true, force: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.dispose();
  }
}

export interface Running {
  readonly child: ServerProcess;
  readonly gone: Promise<void>;
  exited: boolean;
  log: string;
}

/** Starts a server, and collects the end of its log. */
export function run(program: Program, flags: readonly string[], mayBeProxied = true): Running {
  const child = launch(program, flags, mayBeProxied);
  const killOnExit = (): void => void child.kill("SIGKILL");
  process.once("exit", killOnExit);
  const gone = new Promise<void>((resolve) => {
    child.once("close", () => resolve());
    child.once("error", () => resolve());
  });
  const running: Running = { child, gone, exited: false, log: "" };
  void gone.then(() => {
    running.exited = true;
    process.off("exit", killOnExit);
  });
  child.stderr?.on("data", (chunk: Buffer) => {
    running.log = (running.log + chunk.toString()).slice(-logBytesMax);
  });
  return running;
}

/** Resolves when the log contains one of `lines`. Rejects if the process exits first. */
export function readiness(
  running: Running,
  msMax: number = readyMsMax,
  lines: readonly string[] = [readyLine],
): Promise<void> {
  return new Promise((resolve, reject) => {
    const settle = (problem?: string): void => {
      clearTimeout(timer);
      running.child.stderr?.off("data", checkLog);
      if (problem === undefined) resolve();
      else reject(new Error(`the member ${problem}; its log:\n${running.log}`));
    };
    const checkLog = (): void => {
      if (lines.some((line) => running.log.includes(line))) settle();
    };
    const timer = setTimeout(() => settle(`was not ready within ${msMax} ms`), msMax);
    running.child.stderr?.on("data", checkLog);
    checkLog();
    running.child.once("error", (error) => settle(`could not be started (${error.message})`));
    void running.gone.then(() => settle(`ended with ${running.child.exitCode ?? running.child.signalCode}`));
  });
}
