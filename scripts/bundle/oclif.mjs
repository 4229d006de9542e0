/** The parts of the `litectl` build that oclif needs: the files that it imports by path, and its manifest. */
import { writeFile } from "node:fs/promises";
import { Plugin } from "@oclif/core/config";
import { settings } from "@oclif/core/settings";

/** The entry points that the `oclif` section of package.json refers to. */
export const oclifEntryPoints = ["src/cli/commands/**/*.ts", "src/cli/hooks/*.ts", "src/cli/help.ts"];

/**
 * Every run parses the manifest, so it omits the flags and these fields. Help and completion read the texts from the command's class, and
 * oclif sets the plugin's alias and type when it loads the manifest. With `hasDynamicHelp`, oclif would update the defaults of the flags.
 */
const omittedFields = ["description", "examples", "hasDynamicHelp", "enableJsonFlag", "pluginAlias", "pluginType"];

/** Writes oclif.manifest.json, which lets oclif list the commands in dist/cli without importing them. */
export async function writeManifest() {
  settings.enableAutoTranspile = false;
  const plugin = new Plugin({ root: process.cwd(), isRoot: true, ignoreManifest: true, errorOnManifestCreate: true });
  await plugin.load();
  for (const command of Object.values(plugin.manifest.commands)) {
    command.flags = {};
    for (const field of omittedFields) delete command[field];
  }
  // oclif lists the commands in the order in which it finds and loads their files, which varies between builds.
  const commands = Object.entries(plugin.manifest.commands).toSorted(([left], [right]) => (left < right ? -1 : 1));
  await writeFile(
    "oclif.manifest.json",
    JSON.stringify({ ...plugin.manifest, commands: Object.fromEntries(commands) }),
  );
}
