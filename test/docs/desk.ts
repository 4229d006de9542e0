/** Where console sessions are typed: a home directory, the programs as they are installed, and terminals that stay open. */
import { chmod, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inShell, litecd, litectl, type Program } from "../support/member.js";
import { type Names, type Step, Terminal } from "./transcript.js";

export class Desk implements AsyncDisposable {
  private readonly directory: string;
  private readonly home: string;
  private readonly terminals = new Map<string, Terminal>();
  private readonly variables: Record<string, string> = {};

  private constructor(directory: string) {
    this.directory = directory;
    this.home = join(directory, "home");
  }

  /** With another program in litecd's place, if one is named with its first arguments. The caller disposes of it. */
  static async create(server: Program = litecd): Promise<Desk> {
    const desk = new Desk(await mkdtemp(join(tmpdir(), "litecd-transcript-")));
    await mkdir(desk.home);
    for (const program of [litectl, { ...server, name: "litecd" }]) {
      const file = join(desk.directory, program.name);
      await writeFile(file, `#!/bin/sh\nexec ${inShell(program)} "$@"\n`);
      await chmod(file, 0o755);
    }
    return desk;
  }

  /** Sets a variable in the terminals that open after this call. */
  setVariable(name: string, value: string): void {
    this.variables[name] = value;
  }

  /**
   * Runs each step in its terminal, and rejects if the output differs from the guide's. At the end, the main terminal's command must
   * finish by itself; servers and watches that still run in named terminals are interrupted.
   */
  async play(steps: readonly Step[], names: Names): Promise<void> {
    for (const step of steps) await this.terminal(step.terminal).play(step, names);
    await this.terminals.get("")?.ended(names);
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
    const found = this.terminals.get(name) ?? new Terminal(this.home, { ...env, ...this.variables });
    this.terminals.set(name, found);
    return found;
  }
}
