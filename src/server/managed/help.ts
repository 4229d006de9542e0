/** Output of `litecd init --help` and `litecd join --help`. */
import { formatFlags, formatParagraph, helpEntry } from "../../serving/flags.js";
import { flags } from "../config/flags.js";
import { type Command, ownFlags } from "./arguments.js";

const introductions: Readonly<Record<Command, readonly [usage: string, description: string]>> = {
  init: [
    "litecd init --advertise HOST --data-dir DIR [flags]",
    "Creates a cluster with TLS and authentication, and runs its first member. Writes join-token and admin.json into the data " +
      "directory. Run this command once, never in a service: litecd join starts the member again.",
  ],
  join: [
    "litecd join MEMBER... --token-file FILE --advertise HOST --data-dir DIR [flags]",
    "Runs a member of a cluster that was created with litecd init. If the data directory is empty, first asks the members to add " +
      "this one, or to replace its former self. MEMBER is the HOST or HOST:PEER-PORT of a member; list all of them.",
  ],
};

/** Ordinary flags whose defaults differ for these commands. */
const changedFlags = {
  "data-dir": { ...flags["data-dir"], meaning: "Path of the data directory. Required.", defaultText: "" },
  name: { ...flags.name, meaning: "Name of this member.", defaultText: "HOST, or HOST:PEER-PORT with another port" },
  "auto-maintenance": { ...flags["auto-maintenance"], defaultText: "true" },
};

export function commandHelp(command: Command): string {
  const [usage, description] = introductions[command];
  const others = 'The flags in "litecd --help" apply too, except those for bootstrapping and certificates.';
  const entries = formatFlags({ ...ownFlags[command], ...changedFlags }) + helpEntry;
  return [`Usage: ${usage}\n`, formatParagraph(description, 0), `Flags:\n${entries}`, formatParagraph(others, 0)].join(
    "\n",
  );
}
