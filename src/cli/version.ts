/**
 * Formats the output of `version`. The reported version is the etcdctl release that litectl is compatible with. litectl's own version
 * follows after a "+", as semver build metadata.
 */
import { litecdVersion } from "../base/versions.js";

/** The etcdctl version whose command line, output and exit codes litectl matches. */
const etcdctlLevel = "3.7.0";

/** Returns the output of `version`. `program` is the etcd tool that litectl replaces. */
export function versionText(program: "etcdctl" | "etcdutl" = "etcdctl"): string {
  const apiVersion = etcdctlLevel.split(".").slice(0, 2).join(".");
  return `${program} version: ${etcdctlLevel}+litectl.${litecdVersion}\nAPI version: ${apiVersion}\n`;
}
