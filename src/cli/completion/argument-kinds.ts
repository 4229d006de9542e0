/** Defines how each command argument and flag value is completed: with fixed words, file names, or names fetched from the cluster. */
import { exportFormats, inputFormats } from "../../admin/config/detect-format.js";
import { decodings } from "../output/decode-flag.js";
import { formats } from "../output/formats.js";

/** A completion candidate. */
export interface Candidate {
  readonly word: string;
  /** One-line description. May be empty. */
  readonly note: string;
}

/** The kinds of candidates that are fetched from the cluster. */
export type Source = "certificates" | "keys" | "leases" | "members" | "roles" | "tokens" | "users";

/** How to complete an argument or a flag value. */
export type WordKind =
  | { readonly kind: "words"; readonly words: readonly string[] }
  | { readonly kind: "cluster"; readonly source: Source }
  | { readonly kind: "files" }
  | { readonly kind: "directories" }
  | { readonly kind: "contexts" }
  /** Has no candidates. Used for new names and free text. */
  | { readonly kind: "nothing" };

const nothing: WordKind = { kind: "nothing" };
const files: WordKind = { kind: "files" };
const directories: WordKind = { kind: "directories" };

/** The shells that `completion` has a script for. */
export const shells = ["bash", "zsh", "fish", "powershell"] as const;

function words(...list: readonly string[]): WordKind {
  return { kind: "words", words: list };
}

function cluster(source: Source): WordKind {
  return { kind: "cluster", source };
}

/** How to complete each argument, keyed by its name in `static args`. */
const argumentKinds: Readonly<Record<string, WordKind>> = {
  directory: directories,
  "election-name": cluster("keys"),
  endkey: cluster("keys"),
  "exec-command": files,
  filename: files,
  "data-dir": directories,
  from: cluster("keys"),
  key: cluster("keys"),
  leaseID: cluster("leases"),
  lockname: cluster("keys"),
  memberID: cluster("members"),
  context: { kind: "contexts" },
  output: files,
  pattern: cluster("keys"),
  "permission type": words("read", "readwrite", "write"),
  prefix: cluster("keys"),
  range_end: cluster("keys"),
  "role name": cluster("roles"),
  "serial or file": cluster("certificates"),
  shell: words(...shells),
  to: cluster("keys"),
  "token ID": cluster("tokens"),
  "transferee-member-id": cluster("members"),
  "user name": cluster("users"),
};

/** Returns the kind of the argument with this name. */
export function argumentKind(name = ""): WordKind {
  return argumentKinds[name] ?? nothing;
}

const valueKinds: Readonly<Record<string, WordKind>> = {
  bundle: files,
  "confirm-context": { kind: "contexts" },
  context: { kind: "contexts" },
  consistency: words("l", "s"),
  "data-dir": directories,
  "dest-context": { kind: "contexts" },
  decode: words(...decodings),
  existing: words("refuse", "skip", "overwrite"),
  file: files,
  for: words("changed", "deleted", "exists", "value="),
  "from-snapshot": files,
  identity: files,
  lease: cluster("leases"),
  member: cluster("members"),
  load: words("s", "m", "l", "xl"),
  order: words("ASCEND", "DESCEND"),
  output: files,
  "output-dir": directories,
  sort: words("name", "count", "size", "history", "changes"),
  "sort-by": words("CREATE", "KEY", "MODIFY", "VALUE", "VERSION"),
  "temp-dir": directories,
  "wal-dir": directories,
  "write-out": words(...formats),
};

/** Returns the kind of a flag's value. Flags that end in `cert`, `key` or `cacert` take files. */
export function valueKind(command: string, flag: string, isBoolean: boolean): WordKind {
  if (isBoolean) return words("true", "false");
  if (/(?:^|-)(?:cert|key|cacert)$/u.test(flag)) return files;
  if (flag === "from" && command.startsWith("context ")) return files;
  // `check` needs a prefix without keys.
  if (/^(?:dest-)?prefix$/u.test(flag) && !command.startsWith("check ")) return cluster("keys");
  if (flag === "format") return words(...(command === "export" ? exportFormats : inputFormats));
  return valueKinds[flag] ?? nothing;
}
