/**
 * Confirmation before destructive commands. A context is a saved connection, and `context add --protected` marks it as protected. Before
 * changing data in a protected cluster, the user must type the context's name. For an unprotected cluster, the only prompt is the yes/no
 * prompt of `del` in `litectl shell`.
 */
import { virtualProcess } from "../../base/command-process.js";
import type { EtcdClient } from "../../client/index.js";
import type { FlagValue } from "../command-line/flags.js";
import { ExitCode, Failure, quietFailure } from "../failure.js";
import { promptForLine, requireConfirmation } from "../terminal/prompts.js";
import { isStderrInteractive, writeError } from "../terminal/streams.js";
import type { Session, SessionConfig } from "./session.js";

/** The parts of a command line that determine the confirmation. */
interface CommandInvocation {
  readonly id: string;
  /** The command's own declaration, which some flags override. */
  readonly isDestructive: boolean;
  readonly args: readonly string[];
  readonly given: ReadonlyMap<string, FlagValue>;
}

/** Whether the command may delete or overwrite data. `console --write` counts as destructive. */
function isDestructive({ isDestructive: isDeclared, given }: CommandInvocation): boolean {
  // With `--dest-context`, the command writes to the destination and only reads this cluster.
  if (given.get("dry-run") === true || (given.get("dest-context") ?? "") !== "") return false;
  return isDeclared || given.get("write") === true;
}

/** Prompts for confirmation if required. Throws Failure if the command must not proceed. */
export async function confirmChange(line: CommandInvocation, { context, given }: SessionConfig): Promise<void> {
  if (!isDestructive(line)) return;
  const action = describeAction(line);
  if (context?.protected === true) return confirmContext(context.name, given, action);
  // In the interactive shell, a typo would otherwise take effect immediately.
  const isInteractiveShell = virtualProcess()?.input !== undefined;
  if (isInteractiveShell && line.id === "del")
    await requireConfirmation({ description: action, isConfirmed: line.given.get("yes") === true });
}

/** Prompts for the name of a protected context, unless `--confirm-context` names it. */
async function confirmContext(name: string, given: CommandInvocation["given"], action: string): Promise<void> {
  if (given.get("confirm-context") !== name) await promptForName({ name, action, isNamed: true });
}

/**
 * Like `confirmChange`, for a cluster selected by address instead of by context. Prompts if the cluster belongs to a protected context.
 * Throws if the command must not proceed.
 */
export async function confirmChangeByAddress(line: CommandInvocation, session: Session): Promise<void> {
  if (session.isNamed) await recordIdentity(session);
  else if (isDestructive(line)) await confirmIfProtected(session, line.given, describeAction(line));
}

/** Prompts for confirmation if a command's destination cluster is protected. The destination may be given by context or by address. */
export async function confirmDestinationChange(destination: Session, given: CommandInvocation["given"]): Promise<void> {
  const { context } = destination;
  if (context === undefined) return confirmIfProtected(destination, given, "");
  if (context.protected === true) await confirmContext(context.name, given, "");
}

/**
 * Caches the names of the protected contexts that match a client's cluster. The commands in `litectl shell` share a client, so the lookup
 * runs only once.
 */
const protectedContextCache = new WeakMap<EtcdClient, readonly string[]>();

async function confirmIfProtected(session: Session, given: CommandInvocation["given"], action: string): Promise<void> {
  if (session.endpoints.length === 0) return;
  const { fetchIdentity, findProtectedContexts } = await import("../../admin/connection/protected-clusters.js");
  const { readContexts } = await import("../../admin/connection/contexts.js");
  const getIdentity = (): ReturnType<typeof fetchIdentity> => fetchIdentity(session.client, session.deadline());
  const names =
    protectedContextCache.get(session.client) ??
    (await findProtectedContexts(session.endpoints, readContexts(), getIdentity));
  protectedContextCache.set(session.client, names);
  const [name] = names;
  if (name === undefined || names.includes(String(given.get("confirm-context")))) return;
  await promptForName({ name, action, isNamed: false });
}

const identityTimeoutMs = 1_000;

/**
 * Saves the identity (such as the cluster ID) of a protected context's cluster, unless it is already saved. The identity is missing if the
 * cluster was unreachable when the context was added.
 */
async function recordIdentity(session: Session): Promise<void> {
  const { context } = session;
  if (context?.protected !== true) return;
  const { fetchIdentity, isIdentityMissing, rememberCluster } = await import(
    "../../admin/connection/protected-clusters.js"
  );
  const { name, ...rest } = context;
  if (!isIdentityMissing(name, rest)) return;
  const { withLookupTime } = await import("../../admin/members/host-lookup.js");
  const urls = session.endpoints.map((endpoint) => session.web(endpoint).url);
  const timeoutMs = await withLookupTime(identityTimeoutMs, urls);
  // If the cluster is still unreachable, the command itself reports the error.
  const identity = await fetchIdentity(session.client, { timeoutMs }).catch(() => undefined);
  if (identity !== undefined) await rememberCluster(name, rest, identity);
}

/** The parameters of the prompt for a protected context's name. */
interface NamePrompt {
  readonly name: string;
  /** Description of the action, shown before the prompt; may be empty. */
  readonly action: string;
  /** Whether the cluster was selected by context name instead of by address. */
  readonly isNamed: boolean;
}

async function promptForName({ name, action, isNamed: wasNamed }: NamePrompt): Promise<void> {
  if (!process.stdin.isTTY || !isStderrInteractive()) {
    const quoted = JSON.stringify(name);
    const what = wasNamed
      ? `context ${quoted} is protected`
      : `this cluster belongs to the protected context ${quoted}`;
    throw new Failure(ExitCode.Error, `${what}: pass --confirm-context ${name} to allow the change`);
  }
  const what = wasNamed ? `Context ${name} is protected.` : `This cluster belongs to the protected context ${name}.`;
  const typed = await promptForLine(`${action === "" ? "" : `${action}? `}${what} Type its name to continue:`);
  if (typed === name) return;
  if (typed === undefined) {
    const hint = `use --confirm-context ${name} to skip the prompt`;
    throw new Failure(ExitCode.Error, `the prompt timed out, so nothing was changed (${hint})`);
  }
  await writeError("That is not the context's name. Nothing was changed.");
  throw quietFailure(ExitCode.Error);
}

/** Describes what `del` would delete. Returns an empty string for any other command. */
function describeAction({ id, args: [key = "", end], given }: CommandInvocation): string {
  if (id !== "del") return "";
  if (key === "" && (given.get("prefix") === true || given.get("from-key") === true)) return "Delete all keys";
  if (given.get("prefix") === true) return `Delete every key that starts with ${key}`;
  if (given.get("from-key") === true) return `Delete every key from ${key} onward`;
  return end === undefined ? `Delete ${key}` : `Delete every key from ${key} up to, but not including, ${end}`;
}
