/** Where console sessions are typed: a home directory, the programs as they are installed, and terminals that stay open. */
import { chmod, mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inShell, litecd, litectl, type Program } from "../support/member.js";
import { type Names, type Step, Terminal } from "./transcript.js";

export class Desk implements AsyncDisposable {
  private readonly directory: string;
  private readonly home: string;
  private readonly terminals = new Map<string, Terminal>();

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

  /**
   * Types the steps, each at its terminal, and waits until all commands have ended. Rejects with what appeared instead of what the
   * page says; the next steps then find new terminals and an empty directory.
   */
  async play(steps: readonly Step[], names: Names): Promise<void> {
    try {
      for (const step of steps) await this.terminal(step.terminal).play(step, names);
      for (const terminal of this.terminals.values()) await terminal.ended(names);
    } catch (error) {
      await this.closeTerminals();
      await rm(this.home, { recursive: true, force: true });
      await mkdir(this.home);
      throw error;
    }
  }

  /** What is still there of all that was typed: files, and the variables that litectl and litecd read. */
  async remains(): Promise<string[]> {
    const variables = await Promise.all(
      [...this.terminals.values()].map((terminal) => terminal.ask("env | grep ^ETCD")),
    );
    return [...(await readdir(this.home)), ...variables.flatMap((lines) => lines.split("\n").filter(Boolean))];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.closeTerminals();
    await rm(this.directory, { recursive: true, force: true });
  }

  private terminal(name: string): Terminal {
    // On Node 22 and later the programs keep a compile cache, which no guide has to remove.
    const cache = join(this.directory, "cache");
    const env = { PATH: `${this.directory}:${process.env["PATH"]}`, HOME: this.home, XDG_CACHE_HOME: cache };
    const found = this.terminals.get(name) ?? new Terminal(this.home, env);
    this.terminals.set(name, found);
    return found;
  }

  private async closeTerminals(): Promise<void> {
    const open = [...this.terminals.values()];
    this.terminals.clear();
    await Promise.all(open.map((terminal) => terminal.close()));
  }
}
