/** The flags that `apply`, `import` and `export` share for configuration files. */
import * as Flags from "@oclif/core/flags";
import { byteText, goQuote } from "../../base/go/go-formats.js";
import { endsInName } from "../../base/keys/keys.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { badArguments, badFeature } from "../failure.js";

/** The flags that determine how `apply` and `import` read a file. */
export const readFlags = {
  depth: Flags.string({
    summary: "store each map below this many levels as one JSON value",
    helpValue: "levels",
    default: "",
  }),
  document: Flags.string({
    summary: "of a file with several documents, the one to read (2), or those to merge (1,3 or all)",
    helpValue: "numbers",
    default: "",
  }),
  expand: Flags.boolean({ summary: "in a .env file, replace $NAME and ${NAME} by the file's own variables" }),
  format: Flags.string({
    summary:
      "yaml, json, toml, env, properties, csv, dir, or jsonl for an export; by default, detected from name and content",
    default: "",
  }),
  layout: Flags.string({
    summary: "traefik stores lists and empty maps as Traefik reads them, and checks the settings",
    default: "",
  }),
  relative: Flags.boolean({ summary: "place the names below the prefix even if they begin with it, or with /" }),
  "skip-hash-check": Flags.boolean({ summary: "accept an export that was filtered or edited" }),
};

/** Returns the format that `--format` names, or undefined if the flag is empty. Throws Failure (exit code 4) for an unknown format. */
export function parseFormatFlag<Format extends string>(text: string, formats: readonly Format[]): Format | undefined {
  const format = formats.find((name) => name === text);
  if (format === undefined && text !== "")
    throw badFeature(`unknown --format ${goQuote(text)}: use ${formats.join(", ")}`);
  return format;
}

/**
 * Throws Failure (exit code 128) unless the prefix is empty or ends in a separator. With the prefix /config, the name `db` would become
 * /configdb, and pruning would delete the keys below /config2/.
 */
export function checkPrefixEnd(prefix: Uint8Array): void {
  const text = byteText(prefix);
  if (!endsInName(text)) return;
  throw badArguments(
    `the prefix of a configuration must end in a separator such as "/": use ${shellQuote(`${text}/`)}`,
  );
}
