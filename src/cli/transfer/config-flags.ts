/** The flags that `apply`, `import` and `export` share for configuration files. */
import * as Flags from "@oclif/core/flags";
import { byteText, goQuote } from "../../base/go/go-formats.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { badArguments, badFeature } from "../failure.js";
import { endsInName } from "./destination.js";

export const inputFormatFlag = Flags.string({
  summary: "yaml, json, toml, env, csv, dir, or jsonl for an export; by default, detected from name and content",
  default: "",
});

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
