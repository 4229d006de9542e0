/** Generates litecd's man page from the flag table. */

import { chapters, documentedFlags, examples } from "../../src/server/config/help.js";
import { describeArgument, describeFlag, type Flag } from "../../src/serving/flags.js";
import { bold, header, italic, item, paragraphs, plain, section, seeAlso, subsection, verbatim } from "./roff.js";
import { litecdDescription } from "./texts.js";

export function litecdPage(): string {
  const options = Object.entries(documentedFlags).map(([title, rows]) =>
    subsection(title, Object.entries<Flag>(rows).map(flagItem).join("")),
  );
  const general =
    item(bold("--version"), "Print the version and exit.") +
    item(`${bold("--help")}, ${bold("-h")}`, "Print the flags and exit.");
  return [
    header("litecd", 8),
    section("name", "litecd \\- a key\\-value server with the etcd v3 API\n"),
    section(
      "synopsis",
      ["litecd", "litecd init", "litecd join MEMBER...", "litecd gateway start", "litecd grpc-proxy start"]
        .map((name) => `${bold(name)} [flags]\n`)
        .join(".br\n"),
    ),
    section("description", paragraphs(litecdDescription)),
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

function flagItem([name, flag]: readonly [string, Flag]): string {
  return item(bold(`--${name}`) + describeArgument(flag, italic), plain(describeFlag(flag)));
}
