/** The parts of the `litectl` build that oclif needs: the files that it imports by path, and its manifest. */
import { writeFile } from "node:fs/promises";
import { Plugin } from "@oclif/core/config";
import { settings } from "@oclif/core/settings";

/** The entry points that the `oclif` section of package.json refers to. */
export const oclifEntryPoints = ["src/cli/commands/**/*.ts", "src/cli/hooks/*.ts", "src/cli/help.ts"];

/** Writes oclif.manifest.json, which lets oclif list the commands in dist/cli without importing them. */
export async function writeManifest() {
  settings.enableAutoTranspile = false;
  const plugin = new Plugin({ root: process.cwd(), isRoot: true, ignoreManifest: true, errorOnManifestCreate: true });
  await plugin.load();
  await writeFile("oclif.manifest.json", JSON.stringify(plugin.manifest, withoutGlobalFlags));
}

/** Every run parses the manifest. Repeating the global flags for each command would make it several times as large. */
function withoutGlobalFlags(_, value) {
  return value?.helpGroup === "GLOBAL" ? undefined : value;
}
