/**
 * Reads and updates the contexts file. A context is a named set of connection settings: endpoints, certificates and a user. The file never
 * contains a password.
 */
import { OperationError } from "../operation-error.js";
import { privateFilePath, readPrivateFile, updatePrivateFile } from "./private-files.js";

/** The connection settings of one cluster. */
export interface Context {
  readonly endpoints: readonly string[];
  readonly cacert?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly user?: string;
  /** A command that prints the password on the first line of its output, given as a program and its arguments. No shell is used. */
  readonly passwordCommand?: readonly string[];
  /** Whether the user must type the context's name before anything is deleted or overwritten. */
  readonly protected?: boolean;
}

export interface NamedContext extends Context {
  readonly name: string;
}

export interface Contexts {
  /** The name of the default context. */
  readonly current?: string;
  readonly contexts: Readonly<Record<string, Context>>;
}

/** Returns the path of the contexts file. Throws OperationError if there is no home directory. */
export function contextsFile(): string {
  const path = privateFilePath("config", "contexts.json");
  if (path !== undefined) return path;
  throw new OperationError("connection", "cannot locate the contexts file: set HOME or XDG_CONFIG_HOME");
}

/**
 * Reads the contexts file. A missing file counts as empty. Throws OperationError if the file is invalid or writable by other users.
 */
export function readContexts(): Contexts {
  const path = contextsFile();
  return parseOrEmpty(readPrivateFile(path), path);
}

/**
 * Replaces the contexts with the result of `change`. A file lock protects against concurrent updates by other processes. If `change`
 * throws, nothing is written. `change` may be called more than once.
 */
export async function changeContexts(change: (known: Contexts) => Contexts): Promise<void> {
  change(readContexts()); // fail early, before creating the directory or waiting for the lock
  const path = contextsFile();
  await updatePrivateFile(path, (text) => `${JSON.stringify(change(parseOrEmpty(text, path)), undefined, 2)}\n`);
}

function parseOrEmpty(text: string | undefined, path: string): Contexts {
  return text === undefined ? { contexts: {} } : parseContexts(text, path);
}

export function findContext(name: string, { contexts }: Contexts): Context | undefined {
  return Object.hasOwn(contexts, name) ? contexts[name] : undefined;
}

/** Returns the named context. If it does not exist, throws an OperationError that lists the existing contexts. */
export function getContext(name: string, { contexts }: Contexts): Context {
  const found = findContext(name, { contexts });
  if (found !== undefined) return found;
  const names = Object.keys(contexts).toSorted();
  const known =
    names.length === 0
      ? "no contexts are defined; see 'litectl help context add'"
      : `available contexts: ${names.join(", ")}`;
  throw new OperationError("connection", `context ${JSON.stringify(name)} not found: ${known}`);
}

/**
 * Parses the contexts file. Throws OperationError if it is invalid. The message names the invalid field but never shows its value.
 */
export function parseContexts(text: string, path: string): Contexts {
  const invalidFile = (what: string): OperationError => new OperationError("connection", `${path}: ${what}`);
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    throw invalidFile("invalid JSON");
  }
  const top = asObject(parsed);
  const contexts = asObject(top?.["contexts"]);
  if (top === undefined || contexts === undefined) throw invalidFile('expected an object with a "contexts" field');
  for (const [name, context] of Object.entries(contexts)) {
    const problem = validateContext(context);
    if (problem !== undefined) throw invalidFile(`context ${JSON.stringify(name)}: ${problem}`);
  }
  const { current } = top;
  if (current !== undefined && typeof current !== "string") throw invalidFile('"current" must be a string');
  return { contexts: contexts as Contexts["contexts"], ...(current === undefined ? {} : { current }) };
}

type JsonFields = Readonly<Record<string, unknown>>;

function asObject(value: unknown): JsonFields | undefined {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as JsonFields) : undefined;
}

const isText = (value: unknown): boolean => typeof value === "string" && value !== "";
const isTexts = (value: unknown): boolean => Array.isArray(value) && value.length > 0 && value.every(isText);

/** The validator and expected type of each field of a context. */
const fieldValidators: Readonly<Record<keyof Context, readonly [is: (value: unknown) => boolean, what: string]>> = {
  endpoints: [isTexts, "a list of endpoints"],
  cacert: [isText, "a file path"],
  cert: [isText, "a file path"],
  key: [isText, "a file path"],
  user: [isText, "a user name"],
  passwordCommand: [isTexts, "a list of strings"],
  protected: [(value) => typeof value === "boolean", "true or false"],
};

function validateContext(context: unknown): string | undefined {
  const found = asObject(context);
  if (found?.["endpoints"] === undefined) return '"endpoints" is missing';
  for (const [name, value] of Object.entries(found)) {
    if (!Object.hasOwn(fieldValidators, name)) return `unknown field ${JSON.stringify(name)}`;
    const [is, what] = fieldValidators[name as keyof Context];
    if (!is(value)) return `${JSON.stringify(name)} must be ${what}`;
  }
  return undefined;
}

/**
 * Merges a context with explicit flags, which take precedence. If `--cert` or `--key` is given, the context's certificate and key are both
 * ignored, since they only work as a pair. If `--user`, `--password` or `--auth-jwt-token` is given, the context's password command is
 * dropped. This prevents sending the context's password for a different user.
 */
export function mergeContext<Value>(
  context: NamedContext,
  given: ReadonlyMap<string, Value>,
): { readonly given: ReadonlyMap<string, Value | string | readonly string[]>; readonly context: NamedContext } {
  const { passwordCommand: _, ...withoutPasswordCommand } = context;
  const { endpoints, cacert, cert, key, user } = context;
  const isGiven = (...names: readonly string[]): boolean => names.some((name) => given.has(name));
  const flags = new Map<string, Value | string | readonly string[]>([["endpoints", endpoints]]);
  if (cacert !== undefined && !isGiven("cacert")) flags.set("cacert", cacert);
  if (cert !== undefined && key !== undefined && !isGiven("cert", "key")) flags.set("cert", cert).set("key", key);
  const usesContextUser = user !== undefined && !isGiven("user", "auth-jwt-token");
  if (usesContextUser) flags.set("user", user);
  return {
    given: new Map([...flags, ...given]),
    context: usesContextUser && !isGiven("password") ? context : withoutPasswordCommand,
  };
}
