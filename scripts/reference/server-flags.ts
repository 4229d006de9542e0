/** The reference page for the flags of the server, the gateway and the gRPC proxy. */
import { programs } from "../../src/proxy/flags.js";
import { chapters, documentedFlags } from "../../src/server/config/help.js";
import type { FlagTable } from "../../src/serving/flags.js";
import { litecdDescription } from "../man/texts.js";
import { blocks, code, page, paragraphs, table, termTable, text } from "./markdown.js";

export function serverFlagsPage(): string {
  const sections = Object.entries(documentedFlags).map(([title, flags]) => blocks(`## ${title}`, flagTable(flags)));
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

function flagTable(flags: FlagTable): string {
  const rows = Object.entries(flags).map(([name, { argument, defaultText, meaning, isIgnored }]) => [
    code(argument === undefined ? `--${name}` : `--${name} <${argument}>`),
    code(defaultText),
    text(isIgnored ? `${meaning} (ignored)` : meaning),
  ]);
  return table(["flag", "default", "description"], rows);
}
