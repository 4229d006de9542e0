/** Reads the keys of an export of litectl, etcd or Consul as configuration. */
import { type KeyText, keyText } from "../../../base/keys/keys.js";
import { formatCount } from "../../../base/text/format-numbers.js";
import { type Findings, readExport } from "../../transfer/import-reader.js";
import { type ConfigEntry, ConfigError, type EntryList, quoteName } from "../entries.js";
import type { ReadOptions } from "../read-options.js";

/**
 * An export has complete keys, which must be below the prefix. Consul's keys are relative to the prefix if none is there already. Throws
 * ConfigError or OperationError.
 */
export async function readExportedKeys(
  chunks: AsyncIterable<Uint8Array>,
  { prefix, skipsHash, prunes }: ReadOptions & { readonly prefix: KeyText },
  list: EntryList,
): Promise<{ readonly entries: readonly ConfigEntry[]; readonly isRelative: boolean }> {
  let findings: Findings | undefined;
  const skipped = { leased: 0, auth: 0 };
  const hash = skipsHash === true ? "skip" : "check";
  for await (const records of readExport(chunks, { hash, onEnd: (found) => (findings = found) })) {
    for (const { record, line } of records) {
      if (record.kind === "user" || record.kind === "role") skipped.auth++;
      else if (record.kind !== "key") continue;
      else if (record.lease !== 0n) skipped.leased++;
      else list.add({ name: keyText(record.key), value: record.value, origin: line });
    }
  }
  const exported = keyText(findings?.prefix ?? new Uint8Array());
  if (prunes === true && !prefix.startsWith(exported))
    throw new ConfigError(
      undefined,
      `the export covers only ${quoteName(exported)}, so --prune would delete other keys: use that prefix`,
    );
  const warn = (text: string): void => list.problems.warn(undefined, text);
  if (skipped.leased > 0)
    warn(`skipped ${formatCount(skipped.leased, "key")} with a lease, which only 'import' can restore`);
  if (skipped.auth > 0) warn("skipped the users and roles, which only 'import --auth' can restore");
  const entries = list.sorted();
  const outside = entries.filter(({ name }) => !name.startsWith(prefix));
  const [first] = outside;
  if (first === undefined) return { entries, isRelative: false };
  if (findings?.isConsul === true && outside.length === entries.length) return { entries, isRelative: true };
  throw new ConfigError(
    first.origin,
    `${quoteName(first.name)} is outside the prefix ${quoteName(prefix)}. An export has complete keys: ` +
      "to apply keys below another prefix, export them with --format yaml",
  );
}
