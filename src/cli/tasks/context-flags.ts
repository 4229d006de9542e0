/** Builds a context from the flags of `context add` and `context set`, and records the cluster identity of a protected context. */
import { resolve } from "node:path";
import { InputError } from "../../base/go.js";
import type { Context } from "../../explore/connection/contexts.js";
import { badArguments } from "../../explore/failure.js";
import { boolean, type FlagValue, globalFlags, text } from "../command-line/flags.js";
import { valuesOf } from "../command-line/parse.js";

export const contextOwnFlags = {
  "password-command": text("command that prints the password of --user"),
  protected: boolean("require typing the context's name before deleting or overwriting data"),
} as const;

/** The flags that a context stores. */
const kept: readonly string[] = ["endpoints", "cacert", "cert", "key", "user", ...Object.keys(contextOwnFlags)];

/** Throws Failure (128) for a name that would need shell quoting. */
export function checkContextName(name: string): void {
  if (/^\w[\w.-]*$/.test(name)) return;
  throw badArguments(`a context name may contain only letters, digits, '.', '_' and '-': ${JSON.stringify(name)}`);
}

/**
 * Builds a context from the flags, on top of `before` if given. An empty value clears a setting, and setting the user clears the previous
 * password command. Throws the Failure that connecting would throw for invalid endpoints or certificates.
 */
export async function contextOf(given: ReadonlyMap<string, FlagValue>, before?: Context): Promise<Context> {
  const idle = [...given.keys()].find((flag) => !kept.includes(flag) && flag !== "write-out");
  if (idle === "password") throw badArguments("a context cannot store a password: use --password-command");
  if (idle !== undefined) throw badArguments(`a context cannot store --${idle}`);
  const told = { ...valuesOf(globalFlags, given), ...valuesOf(contextOwnFlags, given) };
  const endpoints = given.has("endpoints") ? told.endpoints : before?.endpoints;
  if (endpoints === undefined) throw badArguments("a context needs --endpoints");
  const files = (["cacert", "cert", "key"] as const).flatMap((flag) => {
    const file = given.has(flag) ? told[flag] && resolve(told[flag]) : (before?.[flag] ?? "");
    return file === "" ? [] : [[flag, file] as const];
  });
  const user = given.has("user") ? told.user : (before?.user ?? "");
  if (user.includes(":")) throw badArguments("a context cannot store a password: give only the name in --user");
  const command = given.has("password-command")
    ? await commandWords(told["password-command"])
    : given.has("user")
      ? undefined
      : before?.passwordCommand;
  if (command !== undefined && user === "") throw badArguments("--password-command needs --user");
  const isProtected = given.has("protected") ? told.protected : before?.protected === true;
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
  const { checkEndpoints } = await import("../../explore/connection/endpoints.js");
  const { checkCertificateFiles } = await import("../../explore/connection/certificate-files.js");
  const place = placeOf(context);
  checkEndpoints(place);
  checkCertificateFiles(place, new Map([...given].filter(([, value]) => value !== "")));
}

function placeOf({ endpoints, cacert = "", cert = "", key = "" }: Context) {
  return { ...valuesOf(globalFlags, new Map()), endpoints, cacert, cert, key };
}

async function commandWords(command: string): Promise<readonly string[] | undefined> {
  if (command === "") return undefined;
  const { wordsOf } = await import("../command-line/split-line.js");
  try {
    const words = wordsOf(command, process.env["HOME"]);
    if (words.length > 0) return words;
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw badArguments(`--password-command: ${error.message}`);
  }
  throw badArguments("--password-command must name a program");
}

/** Short, because the user is waiting and the context is saved even if its cluster is down. */
const askingMsMax = 2_000;

/** Records the cluster identity of a protected context, or clears it for any other. Returns false if the cluster was unreachable. */
export async function keepCluster(name: string, context: Context | undefined): Promise<boolean> {
  const { identityOf, rememberCluster } = await import("../../explore/connection/protected-clusters.js");
  if (context?.protected !== true) {
    await rememberCluster(name, undefined);
    return true;
  }
  const { openConnection } = await import("../../explore/connection/connection.js");
  const { createClient } = await import("../../client/index.js");
  // Fetching the cluster's identity needs no login.
  const { endpoints, options, address } = await openConnection(placeOf(context), new Map());
  await using client = createClient({ ...options, endpoints: endpoints.map(address) });
  const identity = await identityOf(client, { timeoutMs: askingMsMax }).catch(() => undefined);
  await rememberCluster(name, context, identity);
  return identity !== undefined;
}

/** Shown on a terminal when a protected context was saved but its cluster was unreachable. */
export const unreached =
  "The cluster is unreachable. Until a command connects through this context, protection matches it by address only.";
