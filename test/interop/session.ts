/** Runs a CLI against one endpoint and records a transcript, masking the values that differ between runs. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { litectl as litectlHere } from "../cli/captured.js";
import { litectl, type Program } from "../support/member.js";

/** Returns the real etcdctl in `directory`. */
export function etcdctlIn(directory: string): Program {
  return { name: "etcdctl", command: join(directory, "etcdctl"), args: [] };
}

/** One command and its results. */
export interface Exchange {
  readonly command: string;
  readonly stdout: string;
  /** The distinct stderr lines that report why a command or watch failed. Log lines are dropped. */
  readonly errors: readonly string[];
  readonly exit: number | NodeJS.Signals | null;
}

const waitMsMax = 15_000;

/** litectl commands that are long-running, start a program or write a file. All others run in-process to avoid the startup cost. */
const needsOwnProcess = /^(?:elect|lock|snapshot|watch)$/;

/** Runs the commands of a scenario and appends each to the transcript. */
export class Session {
  readonly #tool: Program;
  readonly #endpoint: string;
  /** Working directory of the commands. */
  readonly #directory: string;
  readonly #mask = new Mask();
  #environment: Readonly<Record<string, string>> = {};
  readonly #background = new Set<Background>();
  readonly transcript: Exchange[] = [];

  constructor(tool: Program, { endpoint, directory }: { endpoint: string; directory: string }) {
    this.#tool = tool;
    this.#endpoint = endpoint;
    this.#directory = directory;
  }

  /** The server's endpoint, for commands that take it as an argument. */
  get endpoint(): string {
    return this.#endpoint;
  }

  /** Sets the extra environment variables for subsequent commands. */
  setEnvironment(environment: Readonly<Record<string, string>>): void {
    this.#environment = environment;
  }

  /** Runs a command and returns its unmasked stdout, for use in later commands. */
  async run(args: readonly string[], stdin = ""): Promise<string> {
    if (this.#tool === litectl && stdin === "" && !args.some((word) => needsOwnProcess.test(word))) {
      const { exitCode, ...output } = await litectlHere(args, this.#variables);
      this.#record({ args, exit: exitCode, ...output });
      return output.stdout;
    }
    const background = this.#spawn(args);
    background.child.stdin.end(stdin);
    await background.exited;
    this.#record(background);
    return background.stdout;
  }

  /** Starts a long-running command. Finish it with {@link end}. */
  start(args: readonly string[]): Background {
    return this.#spawn(args);
  }

  /** Sends `signal`, if given, waits for the command to exit, and adds it to the transcript. */
  async end(background: Background, signal?: NodeJS.Signals): Promise<void> {
    if (signal !== undefined) background.child.kill(signal);
    await background.exited;
    this.#record(background);
  }

  /** Kills the commands that a failed scenario left running. */
  close(): void {
    for (const { child } of this.#background) child.kill("SIGKILL");
  }

  get #variables(): Readonly<Record<string, string>> {
    return { ETCDCTL_ENDPOINTS: this.#endpoint, TZ: "UTC", ...this.#environment };
  }

  #spawn(args: readonly string[]): Background {
    const child = spawn(this.#tool.command, [...this.#tool.args, ...args], {
      cwd: this.#directory,
      env: { ...process.env, ...this.#variables },
    });
    const background = new Background(child, args);
    this.#background.add(background);
    // If the test times out, the scenario's commands would otherwise outlive this process.
    const killOnExit = (): void => void child.kill("SIGKILL");
    process.once("exit", killOnExit);
    void background.exited.then(() => {
      process.off("exit", killOnExit);
      this.#background.delete(background);
    });
    return background;
  }

  #record({ args, exit, stdout, stderr }: Pick<Background, "args" | "exit" | "stdout" | "stderr">): void {
    const errors = stderr.split("\n").filter((line) => /^(Error: |watch was canceled )|GoAway/.test(line));
    const mask = (text: string): string => this.#mask.apply(text.replaceAll(this.#endpoint, "<ENDPOINT>"));
    this.transcript.push({
      command: mask(args.join(" ")),
      stdout: mask(stdout),
      errors: [...new Set(errors.map(mask))],
      exit,
    });
  }
}

/** A running command. */
export class Background {
  readonly child: ChildProcessWithoutNullStreams;
  readonly args: readonly string[];
  readonly exited: Promise<unknown>;
  stdout = "";
  stderr = "";

  constructor(child: ChildProcessWithoutNullStreams, args: readonly string[]) {
    this.child = child;
    this.args = args;
    this.exited = once(child, "close");
    child.stdout.on("data", (chunk: Buffer) => {
      this.stdout += chunk.toString();
    });
    child.stderr.on("data", (chunk: Buffer) => {
      this.stderr += chunk.toString();
    });
    // A tool can exit before it has read all of its stdin.
    child.stdin.on("error", () => undefined);
  }

  get exit(): number | NodeJS.Signals | null {
    return this.child.exitCode ?? this.child.signalCode;
  }

  /** Resolves when stdout contains `text`. Rejects if the command exits first or the wait times out. */
  async waitForOutput(text: string): Promise<void> {
    const deadline = AbortSignal.timeout(waitMsMax);
    while (!this.stdout.includes(text)) {
      const more = once(this.child.stdout, "data", { signal: deadline }).then(() => true);
      const hasMoreOutput = await Promise.race([more, this.exited.then(() => false)]).catch(() => false);
      if (!hasMoreOutput && !this.stdout.includes(text)) {
        throw new Error(
          `${this.args.join(" ")} never printed ${JSON.stringify(text)}:\n${this.stdout}\n${this.stderr}`,
        );
      }
    }
  }
}

/**
 * Masks the values that differ between runs: random IDs, terms and durations. Equal lease IDs get the same placeholder. The patterns allow
 * short IDs because, in unpadded hex, one lease ID in 256 loses a leading zero byte and one in 65 536 loses two.
 */
class Mask {
  readonly #leases = new Map<string, string>();

  apply(text: string): string {
    return text
      .replace(/"(cluster_id|member_id|raft_term)":\d+/g, '"$1":<$1>')
      .replace(/"(ClusterID|MemberID|RaftTerm)" : \d+/g, '"$1" : <$1>')
      .replace(/took = [\d.]+\wms?|took = [\d.]+\w*s/g, "took = <DURATION>")
      .replace(/(?<=" ?: ?)\d{13,19}\b/g, (id) => this.#leaseName(BigInt(id)))
      .replace(/\b[0-9a-f]{11,16}\b/g, (id) => this.#leaseName(BigInt(`0x${id}`)));
  }

  #leaseName(id: bigint): string {
    const name = this.#leases.get(String(id)) ?? `<LEASE-${this.#leases.size + 1}>`;
    this.#leases.set(String(id), name);
    return name;
  }
}
