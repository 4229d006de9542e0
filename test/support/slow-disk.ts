/**
 * Slows down the disk of a running member by preloading a small library, compiled on demand, that delays fsync. This works for programs
 * that call fsync through libc, as litecd does and a real etcd does not.
 */
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { Program } from "./member.js";

// The package root is two levels above both this file and the benchmark bundle.
const source = fileURLToPath(new URL("../../test/support/slow-fsync.c", import.meta.url));

/** The conventional name of the C compiler on POSIX systems. */
export const compiler = "cc";

/** The creator must dispose of it after the last member has exited. */
export class SlowDisk {
  readonly #directory: string;

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Compiles the library. Rejects if there is no C compiler. */
  static async create(): Promise<SlowDisk> {
    const directory = await mkdtemp(join(tmpdir(), "litecd-slow-disk-"));
    await promisify(execFile)(compiler, ["-shared", "-fPIC", "-O1", "-o", join(directory, "slow.so"), source, "-ldl"]);
    return new SlowDisk(directory);
  }

  /** Returns the program with the library preloaded. `env` execs the program, so the process ID does not change. */
  wrap(program: Program): Program {
    const variables = [`LD_PRELOAD=${join(this.#directory, "slow.so")}`, `SLOW_FSYNC_DIR=${this.#directory}`];
    return { ...program, command: "env", args: [...variables, program.command, ...program.args] };
  }

  /** Delays every subsequent fsync of the process by `delayMs`. Pass 0 to remove the delay. */
  async delay(pid: number, delayMs: number, threads: "all" | "main" = "all"): Promise<void> {
    await writeFile(join(this.#directory, `${pid}`), `${delayMs} ${threads}`);
  }

  async dispose(): Promise<void> {
    await rm(this.#directory, { recursive: true, force: true });
  }
}
