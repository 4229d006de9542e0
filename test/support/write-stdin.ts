/** Writes a child process's standard input. */
import type { ChildProcess } from "node:child_process";

/** Writes `input` and closes stdin. Ignores write errors, since the process may exit before reading everything. */
export function writeStdin({ stdin }: ChildProcess, input: string | Uint8Array): void {
  stdin?.on("error", () => undefined);
  stdin?.end(input);
}
