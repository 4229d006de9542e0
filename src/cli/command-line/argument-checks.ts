/** Validation of arguments and flag values that several commands share: keys and ranges, IDs, peer URLs and versions. */

import * as Flags from "@oclif/core/flags";
import { byteTextToBytes, goQuote, parseInteger } from "../../base/go/go-formats.js";
import { prefixEnd } from "../../base/keys/keys.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import type { FlagValues } from "./flags.js";

/** Returns a command's only argument. Throws Failure (exit code 128) with `message` unless there is exactly one. */
export function singleArgument(args: readonly string[], message: string): string {
  const [text] = args;
  if (text === undefined || args.length !== 1) throw badArguments(message);
  return text;
}

/** A key range as given on the command line. */
interface RangeSelection {
  readonly key: string;
  readonly end?: string | undefined;
  readonly prefix?: boolean;
  readonly fromKey?: boolean;
}

/** Returns the `key` and `rangeEnd` of a request. An empty key with `prefix` or `fromKey` selects all keys. */
export function keyRange({ key, end, prefix, fromKey }: RangeSelection): { key: Uint8Array; rangeEnd: Uint8Array } {
  if (prefix !== true && fromKey !== true) {
    return { key: byteTextToBytes(key), rangeEnd: end === undefined ? new Uint8Array() : byteTextToBytes(end) };
  }
  if (key === "") return { key: zeroByte, rangeEnd: zeroByte };
  return { key: byteTextToBytes(key), rangeEnd: fromKey === true ? zeroByte : prefixEnd(byteTextToBytes(key)) };
}

/** A single zero byte. As a key it is the smallest possible key; as a range end it means "no upper bound". */
const zeroByte = Uint8Array.of(0);

type PermissionFlags = FlagValues<typeof permissionFlags>;

/** The flags of `role grant-permission` and `role revoke-permission`. */
export const permissionFlags = {
  "from-key": Flags.boolean({ summary: "all keys greater than or equal to this key" }),
  prefix: Flags.boolean({ summary: "all keys with this prefix" }),
};

/**
 * Returns the key range of a permission from the arguments `[key, end]` and the flags. Without `--prefix` or `--from-key`, an empty key
 * means the single key `\x00`. Throws Failure (exit code 128) if the arguments and flags conflict.
 */
export function permissionRange(args: readonly string[], flags: PermissionFlags) {
  const [key = "", end] = args;
  const { prefix, "from-key": fromKey } = flags;
  if (args.length > 2) throw badArguments("too many arguments: a permission has one key and an optional endkey");
  if (key === "" && (end ?? "") !== "") throw badArguments("an endkey needs a key that is not empty");
  if (end !== undefined && key !== "") {
    if (prefix) throw badArguments("unexpected endkey argument with --prefix flag");
    if (fromKey) throw badArguments("unexpected endkey argument with --from-key flag");
    return { key: byteTextToBytes(key), rangeEnd: byteTextToBytes(end) };
  }
  if (prefix && fromKey) throw badArguments("--from-key and --prefix flags are mutually exclusive");
  return keyRange({ key: key === "" ? (prefix || fromKey ? "" : "\0") : key, prefix, fromKey });
}

/** Parses a hexadecimal lease ID. Throws Failure (exit code 128) with etcdctl's message. */
export function leaseIdArgument(text: string): bigint {
  return hexArgument(text, "signed", (problem) => `bad lease ID arg (${problem}), expecting ID in Hex`);
}

/**
 * Returns the command's only argument, which identifies a member. Throws Failure (exit code 128) with etcdctl's message unless there is
 * exactly one argument.
 */
export function singleMember(args: readonly string[]): string {
  return singleArgument(args, "member ID is not provided");
}

/** Parses a hexadecimal member ID. Throws Failure (exit code 128) with etcdctl's message. */
export function memberIdArgument(text: string): bigint {
  return hexArgument(text, "unsigned", (problem) => `bad member ID arg (${problem}), expecting ID in Hex`);
}

/**
 * Parses the member ID of `move-leader`. Throws Failure (exit code 128) with the integer parser's message, without a "bad member ID"
 * prefix.
 */
export function transfereeArgument(text: string): bigint {
  return hexArgument(text, "unsigned", String);
}

function hexArgument(text: string, sign: "signed" | "unsigned", formatError: (problem: string) => string): bigint {
  return parseInteger(text, { base: 16, sign }, (problem) => badArguments(formatError(problem)));
}

/** Parses `--peer-urls`. Throws Failure with exit code 128 if it is empty, or 1 if a URL is invalid. */
export function peerUrls(flag: string): string[] {
  if (flag === "") throw badArguments("member peer urls not provided");
  const urls = flag.split(",");
  for (const url of urls) {
    const problem = peerUrlProblem(url.trim());
    if (problem !== undefined) throw new Failure(ExitCode.Error, problem);
  }
  return urls;
}

/** Returns the error that Go's URL parser or etcd's validation reports for a peer URL, or undefined if the URL is valid. */
export function peerUrlProblem(url: string): string | undefined {
  const syntax = syntaxProblem(url);
  if (syntax !== undefined) return `parse ${goQuote(url)}: ${syntax}`;
  const { scheme, host, path } = splitUrl(url);
  if (scheme === "unix" || scheme === "unixs") return undefined;
  if (scheme !== "http" && scheme !== "https") return `URL scheme must be http, https, unix, or unixs: ${url}`;
  if (!/^(?:\[[^\]]*\]|[^:[\]]*):\d*$/.test(host)) return `URL address does not have the form "host:port": ${url}`;
  return path === "" ? undefined : `URL must not contain a path: ${url}`;
}

function syntaxProblem(url: string): string | undefined {
  if (/\p{Cc}/u.test(url)) return "net/url: invalid control character in URL";
  if (url.startsWith(":")) return "missing protocol scheme";
  const { scheme, rest, host } = splitUrl(url);
  if (scheme === "" && rest.split("/")[0]?.includes(":")) return "first path segment in URL cannot contain colon";
  const escape = /%(?![0-9a-fA-F]{2}).{0,2}/su.exec(rest)?.[0];
  if (escape !== undefined) return `invalid URL escape ${goQuote(escape)}`;
  const character = /[ "<>\\^`{|}]/.exec(host)?.[0];
  if (character !== undefined) return `invalid character ${goQuote(character)} in host name`;
  const port = /^(?:\[.*\]|[^[]*?)(:.*)?$/su.exec(host)?.[1] ?? "";
  const lastPort = host.startsWith("[") ? port : port.slice(Math.max(0, port.lastIndexOf(":")));
  return /^(?::\d*)?$/.test(lastPort) ? undefined : `invalid port ${goQuote(lastPort)} after host`;
}

/** Splits a URL into its lowercase scheme, host and path. `rest` is the text after the scheme, without the query and fragment. */
function splitUrl(url: string): { scheme: string; rest: string; host: string; path: string } {
  const [, scheme = "", rest = ""] = /^(?:([a-zA-Z][a-zA-Z0-9+.-]*):)?([^?#]*)/s.exec(url) ?? [];
  const [, authority = "", path = ""] = /^\/\/([^/]*)(.*)$/s.exec(rest) ?? [];
  return { scheme: scheme.toLowerCase(), rest, host: authority.slice(authority.lastIndexOf("@") + 1), path };
}

/**
 * Returns the version argument of `downgrade validate` and `downgrade enable`. The server validates the version. Throws Failure (exit code
 * 128) if the argument is missing.
 */
export function downgradeTarget(args: readonly string[]): string {
  const [version] = args;
  if (version === undefined) throw badArguments("TARGET_VERSION not provided");
  if (args.length > 1) throw badArguments("too many arguments");
  if (version === "") throw badArguments("target version not provided");
  return version;
}

/** Validates the target version of `utl migrate`: X.Y without leading zeros. Throws Failure (exit code 128) with etcdutl's message. */
export function targetVersion(text: string): string {
  const parts = text.split(".");
  if (parts.length !== 2) {
    throw badArguments(`wrong target version format, expected "X.Y", got ${goQuote(text)}`);
  }
  if (!parts.every((part) => /^(?:0|[1-9]\d*)$/.test(part))) {
    throw badArguments("failed to parse target version: invalid semantic version");
  }
  const [major = 0, minor = 0] = parts.map(Number);
  if (major < oldest.major || (major === oldest.major && minor < oldest.minor)) {
    throw badArguments(`target version ${goQuote(text)} not supported. Minimal "${oldest.major}.${oldest.minor}"`);
  }
  return text;
}

/** The oldest version that `utl migrate` accepts. */
const oldest = { major: 3, minor: 5 } as const;
