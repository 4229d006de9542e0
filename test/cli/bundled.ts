/** Bundles the current source into a litectl executable, for tests with shells, terminals and signals. */
import { chmod, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { bundleQuickStart } from "../../scripts/bundle/quick-start.mjs";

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
  const dist = join(directory, "dist");
  await bundleQuickStart(dist, { main: join(root, "src/cli/main.ts") });
  await writeFile(join(directory, "package.json"), '{ "type": "module", "version": "0.0.0" }');
  const [litectl, main] = [join(directory, "litectl"), join(dist, "main.cjs")];
  await writeFile(litectl, `#!/bin/sh\nexec '${process.execPath}' '${main}' "$@"\n`);
  await chmod(litectl, 0o755);
  return {
    directory,
    litectl,
    main,
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }),
  };
}
