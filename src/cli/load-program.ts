/** Loads program.ts and oclif's configuration, and hides the parts of the environment that oclif would trip over. */
import os from "node:os";
import type { Config } from "@oclif/core/config";
import type { runCommandLine } from "./program.js";

/** Variables that are set only while oclif loads, unless the user has set them. They must not reach child processes. */
const variables: Readonly<Record<string, string>> = {
  // Without SHELL, oclif starts PowerShell on Windows, and fails for a user who is not in the passwd file, as in many containers.
  SHELL: "sh",
  // litectl has no themes, so a theme.json in its configuration directory must not be parsed.
  LITECTL_DISABLE_THEME: "1",
};

export async function loadProgram(): Promise<{ config: Config; runCommandLine: typeof runCommandLine }> {
  const missing = Object.entries(variables).filter(([name]) => process.env[name] === undefined);
  for (const [name, value] of missing) process.env[name] = value;
  // oclif asks for the home directory on import, which fails for that same user if HOME is not set. Bun ignores a change of HOME.
  const { homedir } = os;
  if ((process.env["HOME"] ?? "") === "") os.homedir = () => os.devNull;
  const program = await import("./program.js");
  const config = await program.loadConfig();
  os.homedir = homedir;
  for (const [name] of missing) delete process.env[name];
  return { config, runCommandLine: program.runCommandLine };
}
