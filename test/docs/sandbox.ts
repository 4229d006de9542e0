/** The environment for a guide's console sessions: a temporary home directory, litecd and litectl on PATH, and named terminals. */
import { chmod, copyFile, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { inShell, litecd, litectl, type Program } from "../support/member.js";
import { type Step, type Substitutions, Terminal } from "./transcript.js";

export class Sandbox implements AsyncDisposable {
  /** Deleted after the terminals have closed. */
  readonly directory: string;
  private readonly home: string;
  private readonly terminals = new Map<string, Terminal>();
  private readonly variables: Record<string, string> = {};

  private constructor(directory: string) {
    this.directory = directory;
    this.home = join(directory, "home");
  }

  /** `server` is the program that the `litecd` command runs. The caller must dispose of the sandbox. */
  static async create(server: Program = litecd): Promise<Sandbox> {
    const sandbox = new Sandbox(await mkdtemp(join(tmpdir(), "litecd-transcript-")));
    await mkdir(sandbox.home);
    for (const program of [litectl, { ...server, name: "litecd" }]) await sandbox.addProgram(program);
    return sandbox;
  }

  /** Puts a program on PATH. */
  async addProgram(program: Program): Promise<void> {
    const file = join(this.directory, program.name);
    await writeFile(file, `#!/bin/sh\nexec ${inShell(program)} "$@"\n`);
    await chmod(file, 0o755);
  }

  /** Copies a file into the home directory, where the terminals start. */
  async addFile(path: string): Promise<void> {
    await copyFile(path, join(this.home, basename(path)));
  }

  /** Sets a variable in the terminals that open after this call. */
  setVariable(name: string, value: string): void {
    this.variables[name] = value;
  }

  /**
   * Runs each step in its terminal, and rejects if the output differs from the guide's. At the end, the main terminal's command must
   * finish by itself; servers and watches that still run in named terminals are interrupted. `before` does what the guide describes
   * only in words.
   */
  async run(
    steps: readonly Step[],
    substitutions: Substitutions,
    before?: (step: Step) => Promise<void>,
  ): Promise<void> {
    for (const step of steps) {
      await before?.(step);
      await this.terminal(step.terminal).run(step, substitutions);
    }
    await this.terminals.get("")?.waitForExit(substitutions);
    for (const terminal of this.terminals.values()) await terminal.interrupt();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.terminals.values()].map((terminal) => terminal.close()));
    await rm(this.directory, { recursive: true, force: true });
  }

  private terminal(name: string): Terminal {
    // On Node 22 and later the programs keep a compile cache. Keep it out of the directory that the guides list.
    const cache = join(this.directory, "cache");
    const env = { PATH: `${this.directory}:${process.env["PATH"]}`, HOME: this.home, XDG_CACHE_HOME: cache };
    const terminal = this.terminals.get(name) ?? new Terminal(this.home, { ...env, ...this.variables });
    this.terminals.set(name, terminal);
    return terminal;
  }
}
