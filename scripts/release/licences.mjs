/** Collects the licence texts of bundled packages. Most licences require their text to accompany every copy. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const named = /^(?:licen[cs]e|copying|notice)(?:[.-][\w.-]+)?$/i;
/** Licence files for packages that ship without one, keyed by package name prefix. */
const texts = {
  "@aws-sdk/": "aws-sdk.txt",
  "@bufbuild/protobuf": "protobuf.txt",
  "@humanwhocodes/momoa": "momoa.txt",
  "@oven/bun-": "bun.txt",
};

/** Returns the concatenated licences of the packages in `folders`. Throws if a package has no licence text. */
export function collectLicences(folders) {
  return `${folders.map((folder) => section(folder)).join(`\n${"=".repeat(80)}\n\n`)}`;
}

function section(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const found = readdirSync(folder).filter((file) => named.test(file));
  const files = found.toSorted().map((file) => join(folder, file));
  const own = Object.keys(texts).find((start) => name.startsWith(start));
  if (files.length === 0 && own !== undefined) files.push(new URL(`licences/${texts[own]}`, import.meta.url));
  if (files.length === 0) {
    throw new Error(
      `${name} has no licence text: add the text to scripts/release/licences and list the package in licences.mjs`,
    );
  }
  const read = files.map((file) => readFileSync(file, "utf8").replaceAll("\r\n", "\n").trim());
  return `${name} ${version} (${license})\n\n${read.join("\n\n")}\n`;
}
