/** litectl's oclif configuration, changed to load commands from src/ so that tests share their modules. Needs the build's manifest. */
import type { Command } from "@oclif/core/command";
import { loadHelpClass } from "@oclif/core/help";
import { loadConfig } from "../../src/cli/program.js";

export const config = await loadConfig();
// The help class and the hooks come from dist/. Its copy of oclif reads the terminal size on import, so load it before a test fakes a
// terminal.
await loadHelpClass(config);

for (const command of config.commands) {
  command.load = async () => {
    const file = new URL(`../../src/cli/commands/${command.id.replaceAll(":", "/")}.ts`, import.meta.url);
    const { default: loaded } = (await import(file.href)) as { default: Command.Class };
    return Object.assign(loaded, { id: command.id });
  };
}

/** The visible commands except `help`, in the order of their words. */
export const commands = config.commands
  .filter(({ id, hidden }) => !hidden && !/^(?:utl:)?help$/.test(id))
  .map((command) => ({ path: command.id.split(":"), load: () => command.load() }))
  .toSorted((left, right) => (left.path.join(" ") < right.path.join(" ") ? -1 : 1));
