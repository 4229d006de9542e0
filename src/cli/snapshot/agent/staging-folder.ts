/** The private temporary folder in which `snapshot agent` verifies a snapshot before the upload. The snapshot is plaintext there. */
import { lstatSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { hasExited, listIfPermitted } from "../../../base/files/directories.js";
import { systemErrorMessage } from "../../../base/go/system-errors.js";
import { signalSource, terminationSignals } from "../../../base/signals.js";
import { ExitCode, Failure } from "../../failure.js";
import { hasTerminal } from "../../terminal/streams.js";

const namePattern = /^litectl-agent-(\d{1,9})-\w{6}$/;
/** A folder of this age is a leftover even if its process ID is in use again. */
const ageMsMax = 24 * 60 * 60 * 1000;
/** The agent has no other handler for these signals. */
const fatalSignals: readonly NodeJS.Signals[] = hasTerminal ? ["SIGHUP", "SIGQUIT"] : ["SIGQUIT"];

/** Is removed when it is disposed, when the process exits, and on a signal. The next agent removes a folder that SIGKILL left behind. */
export class StagingFolder implements Disposable {
  readonly path: string;
  readonly #signals = signalSource();

  /** Throws Failure (exit code 1) if `parent` is not writable. */
  constructor(parent: string) {
    try {
      removeLeftovers(parent);
      this.path = mkdtempSync(join(parent, `litectl-agent-${process.pid}-`));
    } catch (error) {
      const problem = `cannot create a temporary folder in ${parent}: ${systemErrorMessage(error)}; choose another with --temp-dir`;
      throw new Failure(ExitCode.Error, problem, { cause: error });
    }
    // After SIGINT or SIGTERM the agent stops by itself, but a second signal would kill it first.
    for (const name of terminationSignals) this.#signals.on(name, this.remove);
    for (const name of fatalSignals) process.on(name, this.#removeAndRaise);
    process.on("exit", this.remove);
  }

  readonly remove = (): void => {
    for (const name of terminationSignals) this.#signals.off(name, this.remove);
    for (const name of fatalSignals) process.off(name, this.#removeAndRaise);
    process.off("exit", this.remove);
    rmSync(this.path, { recursive: true, force: true, maxRetries: 3 });
  };

  readonly #removeAndRaise = (name: NodeJS.Signals): void => {
    this.remove();
    if (process.listenerCount(name) === 0) process.kill(process.pid, name);
  };

  [Symbol.dispose](): void {
    this.remove();
  }
}

function removeLeftovers(parent: string): void {
  for (const name of listIfPermitted(parent)) {
    const pid = namePattern.exec(name)?.[1];
    const path = join(parent, name);
    const stats = pid === undefined ? undefined : lstatSync(path, { throwIfNoEntry: false });
    if (stats === undefined || stats.uid !== (process.getuid?.() ?? stats.uid)) continue;
    // An agent has one folder at a time. In a restarted container, it has the process ID of its predecessor.
    const isAbandoned = Number(pid) === process.pid || hasExited(Number(pid)) || Date.now() - stats.mtimeMs > ageMsMax;
    if (isAbandoned) rmSync(path, { recursive: true, force: true });
  }
}
