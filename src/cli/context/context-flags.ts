/**
 * Builds a context (a saved connection) from the flags of `context add` and `context set`. For a protected context, also records the
 * cluster's identity. This lets litectl recognize the protected cluster even when a command uses `--endpoints` instead of the context.
 */

import { resolve } from "node:path";
import * as Flags from "@oclif/core/flags";
import type { Context } from "../../admin/connection/contexts.js";
import { InputError } from "../../base/go/go-formats.js";
import { type FlagValue, flagValues, globalFlags } from "../command-line/flags.js";
import { badArguments } from "../failure.js";

export const contextOwnFlags = {
  from: Flags.string({
    summary: "bundle with the endpoints and certificates, such as admin.json; - is stdin",
    default: "",
  }),
  "password-command": Flags.string({ summary: "command that prints the password of --user", default: "" }),
  protected: Flags.boolean({ summary: "require typing the context's name before deleting or overwriting data" }),
};

/** The flags that a context stores. */
const storedFlags: readonly string[] = ["endpoints", "cacert", "cert", "key", "user", ...Object.keys(contextOwnFlags)];

/** Throws Failure (exit code 128) for a name that would need shell quoting. */
export function checkContextName(name: string): void {
  if (/^\w[\w.-]*$/.test(name)) return;
  throw badArguments(`a context name may contain only letters, digits, '.', '_' and '-': ${JSON.stringify(name)}`);
}

/**
 * Builds a context from the flags. A setting whose flag is absent keeps its value from `before`. An empty flag value clears the setting.
 * `--user` also clears the previous password command. Throws the same Failure for invalid endpoints or certificates as connecting would.
 */
export async function buildContext(given: ReadonlyMap<string, FlagValue>, before?: Context): Promise<Context> {
  const unsupported = [...given.keys()].find((flag) => !storedFlags.includes(flag) && flag !== "write-out");
  if (unsupported === "password") throw badArguments("a context cannot store a password: use --password-command");
  if (unsupported !== undefined) throw badArguments(`a context cannot store --${unsupported}`);
  const values = { ...flagValues(globalFlags, given), ...flagValues(contextOwnFlags, given) };
  const endpoints = given.has("endpoints") ? values.endpoints : before?.endpoints;
  if (endpoints === undefined) throw badArguments("a context needs --endpoints");
  const files = (["cacert", "cert", "key"] as const).flatMap((flag) => {
    const file = given.has(flag) ? values[flag] && resolve(values[flag]) : (before?.[flag] ?? "");
    return file === "" ? [] : [[flag, file] as const];
  });
  const user = given.has("user") ? values.user : (before?.user ?? "");
  if (user.includes(":"))
    throw badArguments("a context cannot store a password: use --user NAME instead of --user NAME:PASSWORD");
  const command = given.has("password-command")
    ? await commandWords(values["password-command"])
    : given.has("user")
      ? undefined
      : before?.passwordCommand;
  if (command !== undefined && user === "") throw badArguments("--password-command needs --user");
  const isProtected = given.has("protected") ? values.protected : before?.protected === true;
  const context: Context = {
    endpoints,
    ...Object.fromEntries(files),
    ...(user === "" ? {} : { user }),
    ...(command === undefined ? {} : { passwordCommand: command }),
    ...(isProtected ? { protected: true } : {}),
  };
  await check(context, given);
  return context;
}

async function check(context: Context, given: ReadonlyMap<string, FlagValue>): Promise<void> {
  const { checkEndpoints } = await import("../../admin/connection/endpoints.js");
  const { checkCertificateFiles } = await import("../../admin/connection/certificate-files.js");
  const target = connectionValues(context);
  checkEndpoints(target);
  checkCertificateFiles(target, new Map([...given].filter(([, value]) => value !== "")));
}

export function connectionValues({ endpoints, cacert = "", cert = "", key = "" }: Context) {
  return { ...flagValues(globalFlags, new Map()), endpoints, cacert, cert, key };
}

async function commandWords(command: string): Promise<readonly string[] | undefined> {
  if (command === "") return undefined;
  const { splitShellWords } = await import("../command-line/split-shell-line.js");
  try {
    const words = splitShellWords(command, process.env["HOME"]);
    if (words.length > 0) return words;
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw badArguments(`--password-command: ${error.message}`);
  }
  throw badArguments("--password-command must name a program");
}

/**
 * Timeout for fetching the cluster's identity. It is short because the user is waiting, and the context is saved even if the cluster is
 * down.
 */
const identityTimeoutMs = 2_000;

/**
 * Records the cluster identity of a protected context. If the context is unprotected or was removed, clears the record instead. Returns
 * false if the cluster was unreachable.
 */
export async function recordClusterIdentity(name: string, context: Context | undefined): Promise<boolean> {
  const { fetchIdentity, rememberCluster } = await import("../../admin/connection/protected-clusters.js");
  if (context?.protected !== true) {
    await rememberCluster(name, undefined);
    return true;
  }
  const { createClientFor, openConnection } = await import("../../admin/connection/connection.js");
  // Fetching the cluster's identity needs no login.
  const connection = await openConnection(connectionValues(context), new Map());
  await using client = createClientFor(connection);
  const { withLookupTime } = await import("../../admin/members/host-lookup.js");
  const timeoutMs = await withLookupTime(identityTimeoutMs, connection.endpoints.map(connection.address));
  const identity = await fetchIdentity(client, { timeoutMs }).catch(() => undefined);
  await rememberCluster(name, context, identity);
  return identity !== undefined;
}

/** Shown on a terminal when a protected context was saved but its cluster was unreachable. */
export const unreachableNotice =
  "The cluster is unreachable, so its ID was not recorded. Until a command connects through this context, " +
  "litectl recognizes the protected cluster only by its addresses.";
