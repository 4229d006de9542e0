/** Builds the release's software bill of materials (SBOM) in CycloneDX JSON, for vulnerability and licence scanners. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

/**
 * Returns the SBOM for the packages in `folders` and the libraries they embed. Checksums come from the lock files. `npm sbom` is
 * unsuitable: it lists everything installed and generates a new ID on each run.
 */
export function buildSbom(version, folders) {
  const packages = new Map(folders.map(component).map((found) => [found.purl, found]));
  const sqlite = folders.find((folder) => folder.endsWith("/better-sqlite3"));
  return {
    $schema: "http://cyclonedx.org/schema/bom-1.6.schema.json",
    bomFormat: "CycloneDX",
    specVersion: "1.6",
    version: 1,
    metadata: { component: { type: "application", ...described("litecd", version, "Apache-2.0") } },
    components: [...packages.values(), ...(sqlite === undefined ? [] : [sqliteIn(sqlite)]), javaScriptCore],
  };
}

const javaScriptCore = {
  type: "library",
  name: "JavaScriptCore",
  description: "Embedded in Bun, which builds it from https://github.com/oven-sh/WebKit",
  licenses: [{ license: { id: "LGPL-2.0-or-later" } }],
};

function component(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const hashes = [{ alg: "SHA-512", content: readChecksum(folder) }];
  return { type: "library", ...described(name, version, license), hashes };
}

function described(name, version, license) {
  const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
  const licenses = [/[ (]/.test(license) ? { expression: license } : { license: { id: license } }];
  return { "bom-ref": purl, name, version, purl, licenses };
}

/** Returns the checksum of the package's npm tarball, in hexadecimal. */
function readChecksum(folder) {
  const at = folder.indexOf("node_modules/");
  const { packages } = JSON.parse(readFileSync(join(folder.slice(0, at), "package-lock.json"), "utf8"));
  return Buffer.from(packages[folder.slice(at)].integrity.replace("sha512-", ""), "base64").toString("hex");
}

function sqliteIn(folder) {
  const header = readFileSync(join(folder, "deps/sqlite3/sqlite3.h"), "utf8");
  const [, version] = /^#define SQLITE_VERSION +"(.+)"/m.exec(header);
  return {
    type: "library",
    name: "sqlite",
    version,
    cpe: `cpe:2.3:a:sqlite:sqlite:${version}:*:*:*:*:*:*:*`,
    purl: `pkg:generic/sqlite@${version}`,
    licenses: [{ license: { id: "blessing" } }],
  };
}
