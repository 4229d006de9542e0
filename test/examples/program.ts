/** Runs an example as a child process and collects its output. */
import { type ChildProcess, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

const waitMsMax = 15_000;

/** A running example. The caller must stop it. */
export class Program {
  readonly lines: string[] = [];
  private readonly process: ChildProcess;
  private readonly exited: Promise<number | NodeJS.Signals | null>;
  private listeners: (() => void)[] = [];

  constructor(name: string, args: readonly string[], endpoints: readonly string[]) {
    const file = fileURLToPath(new URL(`../../examples/${name}.mjs`, import.meta.url));
    this.process = spawn(process.execPath, [file, ...args], {
      env: { ...process.env, ETCDCTL_ENDPOINTS: endpoints.join(",") },
      stdio: ["ignore", "pipe", "pipe"],
    });
    for (const output of [this.process.stdout, this.process.stderr]) {
      if (output) createInterface(output).on("line", (line) => this.onLine(line));
    }
    this.exited = new Promise((resolve) => this.process.once("close", (status, signal) => resolve(status ?? signal)));
  }

  /** Resolves with the first matching line at or after index `from`. On timeout, rejects with the whole output. */
  async logs(pattern: RegExp, from = 0): Promise<string> {
    const deadline = performance.now() + waitMsMax;
    for (;;) {
      const line = this.lines.slice(from).find((text) => pattern.test(text));
      if (line !== undefined) return line;
      const leftMs = deadline - performance.now();
      if (leftMs <= 0) throw new Error(`no output matched ${String(pattern)}:\n${this.lines.join("\n")}`);
      await this.waitForLine(leftMs);
    }
  }

  /** Waits for the program to exit, and resolves with its exit code. */
  ended(): Promise<number | NodeJS.Signals | null> {
    return this.exited;
  }

  /** Suspends or resumes the process. */
  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    this.process.kill(signal);
  }

  /** Sends SIGTERM and resolves with the exit code. */
  stop(): Promise<number | NodeJS.Signals | null> {
    this.process.kill("SIGTERM");
    return this.exited;
  }

  kill(): Promise<unknown> {
    this.process.kill("SIGKILL");
    return this.exited;
  }

  private onLine(line: string): void {
    this.lines.push(line);
    for (const listener of this.listeners.splice(0)) listener();
  }

  private waitForLine(timeoutMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, timeoutMs);
      this.listeners.push(() => {
        clearTimeout(timer);
        resolve();
      });
    });
  }
}
