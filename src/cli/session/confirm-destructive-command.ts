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

/** The confirmation that a change requires. */
type Confirmation =
  /** No confirmation. */
  | { readonly kind: "none" }
  /** A yes/no prompt. Used in the interactive shell, where a typo would otherwise take effect immediately. */
  | { readonly kind: "yes" }
  /** The user must type the name of the protected context. */
  | { readonly kind: "name"; readonly name: string };

/** Returns the confirmation that a change requires. A protected context needs none if `--confirm-context` names it. */
function requiredConfirmation({ context, given }: Pick<SessionConfig, "context" | "given">): Confirmation {
  if (context?.protected === true) {
    return given.get("confirm-context") === context.name ? { kind: "none" } : { kind: "name", name: context.name };
  }
  const isInteractiveShell = virtualProcess()?.input !== undefined;
  return isInteractiveShell ? { kind: "yes" } : { kind: "none" };
}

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
  if (given.get("dry-run") === true || given.has("dest-context")) return false;
  return isDeclared || given.get("write") === true;
}

/** Prompts for confirmation if required. Throws Failure if the command must not proceed. */
export async function confirmChange(line: CommandInvocation, config: SessionConfig): Promise<void> {
  const confirmation = requiredConfirmation(config);
  const isDeletion = line.id === "del";
  if (confirmation.kind === "none" || !isDestructive(line)) return;
  const action = isDeletion ? describeDeletion(line.args, line.given) : "";
  if (confirmation.kind === "name") await promptForName({ name: confirmation.name, action, isNamed: true });
  else if (isDeletion) await requireConfirmation({ description: action, isConfirmed: line.given.get("yes") === true });
}

/**
 * Like `confirmChange`, for a cluster selected by address instead of by context. Prompts if the cluster belongs to a protected context.
 * Returns the session if the command may proceed. Otherwise closes the session and throws.
 */
export async function confirmChangeByAddress(line: CommandInvocation, session: Session): Promise<Session> {
  try {
    if (session.isNamed) await recordIdentity(session);
    else if (isDestructive(line)) {
      const action = line.id === "del" ? describeDeletion(line.args, line.given) : "";
      await confirmIfProtected(session, line.given, action);
    }
    return session;
  } catch (error) {
    await session.close();
    throw error;
  }
}

/** Prompts for confirmation if a command's destination cluster is protected. The destination may be given by context or by address. */
export async function confirmDestinationChange(destination: Session, given: CommandInvocation["given"]): Promise<void> {
  const { context } = destination;
  if (context === undefined) return confirmIfProtected(destination, given, "");
  if (context.protected !== true || given.get("confirm-context") === context.name) return;
  await promptForName({ name: context.name, action: "", isNamed: true });
}

/**
 * Caches the names of the protected contexts that match a client's cluster. The commands in `litectl shell` share a client, so the lookup
 * runs only once.
 */
const protectedContextCache = new WeakMap<EtcdClient, readonly string[]>();

async function confirmIfProtected(session: Session, given: CommandInvocation["given"], action: string): Promise<void> {
  if (session.endpoints.length === 0) return;
  const { fetchIdentity: fetchClusterIdentity, findProtectedContexts } = await import(
    "../../admin/connection/protected-clusters.js"
  );
  const { readContexts } = await import("../../admin/connection/contexts.js");
  const fetchIdentity = (): ReturnType<typeof fetchClusterIdentity> =>
    fetchClusterIdentity(session.client, session.deadline());
  const names =
    protectedContextCache.get(session.client) ??
    (await findProtectedContexts(session.endpoints, readContexts(), fetchIdentity));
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

function describeDeletion([key = "", end]: readonly string[], given: CommandInvocation["given"]): string {
  if (key === "" && (given.get("prefix") === true || given.get("from-key") === true)) return "Delete all keys";
  if (given.get("prefix") === true) return `Delete every key that starts with ${key}`;
  if (given.get("from-key") === true) return `Delete every key from ${key} onward`;
  return end === undefined ? `Delete ${key}` : `Delete every key from ${key} up to, but not including, ${end}`;
}
