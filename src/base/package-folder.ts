/** Locates the files that ship with this package: man pages and the console's web page. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";

/** Returns the directory of the nearest package.json above this file. The depth varies, because bundling moves this file. */
export function packageFolder(): string {
  let folder = import.meta.dirname;
  while (!existsSync(join(folder, "package.json")) && folder !== dirname(folder)) folder = dirname(folder);
  return folder;
}
