/** Resident members: litecd members that share one long-lived host process next to the test process. See litecd-host.mjs. */
import { type ChildProcess, fork } from "node:child_process";
import { EventEmitter } from "node:events";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

/** The subset of `ChildProcess` that tests use, which resident members implement too. */
export interface ServerProcess {
  readonly pid?: number | undefined;
  readonly exitCode: number | null;
  readonly signalCode: NodeJS.Signals | null;
  readonly stderr: Pick<EventEmitter, "on" | "off"> | null;
  kill(signal: NodeJS.Signals): boolean;
  once(event: "close", listener: () => void): unknown;
  once(event: "error", listener: (error: Error) => void): unknown;
}

/** A message from the host about a member: a chunk of its log, or its exit code. */
interface HostMessage {
  readonly number: number;
  readonly text?: string;
  readonly exitCode?: number;
}

const program = fileURLToPath(new URL("./litecd-host.mjs", import.meta.url));
const residents = new Map<number, Resident>();
let count = 0;
let host: ChildProcess | undefined;

/** A handle to a member that runs in the host process. */
class Resident extends EventEmitter implements ServerProcess {
  exitCode: number | null = null;
  readonly signalCode = null;
  readonly stderr = new EventEmitter();
  readonly #number: number;
  #isStopping = false;

  constructor(number: number) {
    super();
    this.#number = number;
  }

  /** Shuts the member down as on SIGTERM, whatever the signal, since it has no process to kill or pause. */
  kill(): boolean {
    if (this.#isStopping || host === undefined) return false;
    this.#isStopping = true;
    return host.send({ number: this.#number, signal: "SIGTERM" });
  }

  end(exitCode: number): void {
    residents.delete(this.#number);
    this.exitCode = exitCode;
    this.emit("close");
  }
}

/** Starts a resident member. It neither outlives the test process nor keeps it alive. */
export function startResident(flags: readonly string[]): ServerProcess {
  count += 1;
  const resident = new Resident(count);
  residents.set(count, resident);
  host ??= startHost();
  host.send({ number: count, run: { argv: flags, env: process.env } });
  return resident;
}

function startHost(): ChildProcess {
  const child = fork(program, { cwd: dirname(program), execArgv: [], stdio: ["ignore", "inherit", "inherit", "ipc"] });
  child.unref();
  child.channel?.unref();
  child.on("message", (message) => {
    const { number, text, exitCode } = message as HostMessage;
    const resident = residents.get(number);
    if (text !== undefined) resident?.stderr.emit("data", Buffer.from(text));
    if (exitCode !== undefined) resident?.end(exitCode);
  });
  child.once("exit", () => {
    host = undefined;
    for (const resident of residents.values()) resident.end(1);
  });
  return child;
}
