/** Formats the `revert` command that undoes a change, for the user to paste into a shell. */
import { shellQuote } from "../../base/text/shell-quote.js";
import { environmentName } from "../command-line/flags.js";
import type { Session } from "./session.js";

/** The connection flags that are safe to print. */
const repeatedFlags = [
  ["endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery"],
  ["cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify", "user"],
].flat();

/** Returns a command line that reverts a prefix on the session's cluster. The command never contains a password or token. */
export function revertCommand(session: Session, prefix: string, revertFlags: readonly string[]): string {
  const flags = [...revertFlags, ...connectionWords(session)];
  const words = prefix.startsWith("-") ? [...flags, "--", prefix] : [prefix, ...flags];
  return ["litectl", "revert", "--prefix", ...words].map(shellQuote).join(" ");
}

function connectionWords({ context, given, endpoints, user }: Session): readonly string[] {
  const saved: Readonly<Record<string, unknown>> = { ...context };
  const printable: Readonly<Record<string, string>> = { endpoints: endpoints.join(","), user };
  const words = repeatedFlags.flatMap((name) => {
    const value = given.get(name);
    // Setting both a flag and its variable is an error.
    if (value === undefined || value === saved[name] || process.env[environmentName(name)] !== undefined) return [];
    return typeof value === "boolean" ? [`--${name}=${value}`] : [`--${name}`, printable[name] ?? String(value)];
  });
  return [...(context !== undefined || given.has("context") ? ["--context", context?.name ?? ""] : []), ...words];
}
