/** Lists the commands and topics under a topic, from oclif's manifest and the topics in package.json. */
import type { Config } from "@oclif/core/interfaces";

/** The headings of the root help, by the `category` of a command or topic. */
export const categories = {
  keyValue: "Key-value commands",
  transfer: "Import and export commands",
  cluster: "Cluster maintenance commands",
  backup: "Backup commands",
  concurrency: "Concurrency commands",
  auth: "Authentication commands",
  utility: "Utility commands",
} as const;

export interface Subcommand {
  readonly name: string;
  readonly summary: string;
  readonly category: string;
}

/** Returns the visible subcommands of the topic at `path`, sorted by name. A command has none. */
export function subcommands(config: Config, path: readonly string[]): readonly Subcommand[] {
  const prefix = path.map((word) => `${word}:`).join("");
  // oclif also lists each visible command as a topic, with its summary as the description.
  return config.topics
    .filter(({ name }) => name.startsWith(prefix) && !name.includes(":", prefix.length))
    .map((topic) => {
      const { category = "utility" } = (config.findCommand(topic.name) ?? topic) as { category?: string };
      return { name: topic.name.slice(prefix.length), summary: topic.description ?? "", category };
    })
    .toSorted((left, right) => (left.name < right.name ? -1 : 1));
}
