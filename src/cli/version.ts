/**
 * Formats the output of `version`. The reported version is the etcdctl release that litectl is compatible with. litectl's own version
 * follows after a "+", as semver build metadata.
 */
import { litecdCommit, litecdVersion } from "../base/versions.js";

/** The etcdctl version whose command line, output and exit codes litectl matches. */
const etcdctlLevel = "3.7.0";

/** Returns the output of `version`. `program` is the etcd tool that litectl replaces. */
export function versionText(program: "etcdctl" | "etcdutl" = "etcdctl"): string {
  const apiVersion = etcdctlLevel.split(".").slice(0, 2).join(".");
  return `${program} version: ${etcdctlLevel}+litectl.${litecdVersion}\nAPI version: ${apiVersion}\n`;
}

/** Returns the output of `--version`, which etcdctl lacks. No script expects etcdctl's two lines, so the build follows in two more. */
export function buildText(program?: "etcdctl" | "etcdutl"): string {
  return `${versionText(program)}litecd Version: ${litecdVersion}\nGit SHA: ${litecdCommit}\n`;
}
