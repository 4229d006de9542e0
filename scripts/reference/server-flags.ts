/** The reference page for the flags of the server, the gateway and the gRPC proxy. */
import { programs } from "../../src/proxy/flags.js";
import type { Flag } from "../../src/server/config/flag-types.js";
import { flagSections } from "../../src/server/config/flags.js";
import { chapters } from "../../src/server/config/help.js";
import { effectNotes } from "../man/litecd.js";
import { litecdDescription } from "../man/texts.js";
import { flagTable } from "./cli.js";
import { blocks, code, page, paragraphs, table, termTable, text } from "./markdown.js";

export function serverFlagsPage(): string {
  const sections = Object.entries(flagSections).map(([title, flags]) =>
    blocks(`## ${title}`, table(["flag", "default", "description"], Object.entries<Flag<unknown>>(flags).map(flagRow))),
  );
  const proxies = Object.entries(programs).map(([name, { flags }]) =>
    blocks(`## litecd ${name} start`, "See [proxies](../guides/proxies.md).", flagTable(flags)),
  );
  return page(
    "Server flags",
    paragraphs(litecdDescription),
    ...sections,
    ...chapters.map(({ title, text: opening, terms }) =>
      blocks(`## ${title}`, text(opening), termTable("name", terms)),
    ),
    ...proxies,
  );
}

function flagRow([name, flag]: readonly [string, Flag<unknown>]): readonly string[] {
  const term = flag.argument === undefined ? `--${name}` : `--${name} <${flag.argument}>`;
  return [code(term), code(flag.defaultText), text(flag.meaning + effectNotes[flag.effect])];
}
