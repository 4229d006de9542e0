/** Wraps the built litectl in an executable, for tests with shells, terminals and signals. */
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inShell, type Program, litectl as underTest } from "../support/member.js";

export interface Bundled extends AsyncDisposable {
  /** A directory for PATH in which `litectl` is the only program. */
  readonly directory: string;
  /** Path of the executable. */
  readonly litectl: string;
}

export async function bundledLitectl(program: Program = underTest): Promise<Bundled> {
  const directory = await mkdtemp(join(tmpdir(), "litectl-"));
  const litectl = join(directory, "litectl");
  await writeFile(litectl, `#!/bin/sh\nexec ${inShell(program)} "$@"\n`);
  await chmod(litectl, 0o755);
  return {
    directory,
    litectl,
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }),
  };
}
