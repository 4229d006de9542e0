/** The page of litecd, from the table of its flags. */
import type { Flag } from "../../src/server/config/flag-types.js";
import { flagSections } from "../../src/server/config/flags.js";
import { chapters, examples } from "../../src/server/config/help.js";
import { bold, header, italic, item, paragraphs, plain, section, seeAlso, subsection, verbatim } from "./roff.js";

export function litecdPage(): string {
  const options = Object.entries(flagSections).map(([title, rows]) =>
    subsection(title, Object.entries<Flag<unknown>>(rows).map(flagItem).join("")),
  );
  const general =
    item(bold("--version"), "Print the version and exit.") +
    item(`${bold("--help")}, ${bold("-h")}`, "Print the flags and exit.");
  return [
    header("litecd", 8),
    section("name", "litecd \\- a key\\-value server that speaks etcd\\(aqs API\n"),
    section(
      "synopsis",
      ["litecd", "litecd gateway start", "litecd grpc-proxy start"]
        .map((name) => `${bold(name)} [flags]\n`)
        .join(".br\n"),
    ),
    section("description", paragraphs(text)),
    section("options", options.join("") + general),
    ...chapters.map(({ title, text: opening, terms }) =>
      section(
        title,
        (opening === "" ? "" : paragraphs(opening)) + terms.map(([name, is]) => item(bold(name), plain(is))).join(""),
      ),
    ),
    section(
      "examples",
      examples.map(([what, command]) => paragraphs(`${what}:`) + verbatim(command.split("\n"))).join(".PP\n"),
    ),
    section("see also", seeAlso([["litectl", 1]])),
  ].join("");
}

const text = `
litecd starts a member of a cluster that keeps keys and their values on a majority of its members: Raft for the order, SQLite for
the storage. Clients of etcd 3.5 and later can use it, and its flags are etcd's.

A flag marked "no effect yet" is taken and has none; one marked "ignored" has none because there is nothing like it here.`;

function flagItem([name, flag]: readonly [string, Flag<unknown>]): string {
  const initial = flag.defaultText === "" ? "" : ` Default: ${flag.defaultText}`;
  return item(`${bold(`--${name}`)}${argument(flag)}`, plain(`${flag.meaning}${initial}${effect(flag)}`));
}

function argument({ argument: word, bareText }: Flag<unknown>): string {
  if (word === undefined) return "[=false]";
  return bareText === undefined ? ` ${italic(word)}` : ` [${italic(word)}]`;
}

function effect(flag: Flag<unknown>): string {
  switch (flag.effect) {
    case "now":
      return "";
    case "later":
      return " (no effect yet)";
    case "never":
      return " (ignored)";
  }
}
