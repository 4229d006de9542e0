/** Wraps the built litectl in an executable, for tests with shells, terminals and signals. */
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../..", import.meta.url));

export interface Bundled extends AsyncDisposable {
  /** A directory for PATH in which `litectl` is the only program. */
  readonly directory: string;
  /** Path of the executable. */
  readonly litectl: string;
  /** Path of the script that the executable runs with Node. */
  readonly main: string;
}

export async function bundledLitectl(): Promise<Bundled> {
  const directory = await mkdtemp(join(tmpdir(), "litectl-"));
  const [litectl, main] = [join(directory, "litectl"), join(root, "bin/litectl.js")];
  await writeFile(litectl, `#!/bin/sh\nexec '${process.execPath}' '${main}' "$@"\n`);
  await chmod(litectl, 0o755);
  return {
    directory,
    litectl,
    main,
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }),
  };
}
