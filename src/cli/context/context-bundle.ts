/** Builds a context (a saved connection) from a client bundle, for `context add --from` and `context set --from`. */
import { setTimeout as delay } from "node:timers/promises";
import { type Context, type Contexts, findContext, readContexts } from "../../admin/connection/contexts.js";
import {
  bundleIn,
  certificateFacts,
  certificatesIn,
  readInputFile,
} from "../../admin/credentials/certificate-facts.js";
import { changeContextsAndFiles, isFromBundle, storeBundle } from "../../admin/credentials/context-files.js";
import { formatUser, readFileOrStdin, timestamp } from "../cluster/trust-commands.js";
import type { FlagValue } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import type { ResultPrinter } from "../output/formats.js";
import { writeError } from "../terminal/streams.js";
import { buildContext, connectionValues, recordClusterIdentity } from "./context-flags.js";

type Given = ReadonlyMap<string, FlagValue>;

/** A context that is not saved yet. Disposing of the object deletes the stored certificates, unless the context was saved. */
interface ImportedContext extends Disposable {
  readonly context: Context;
  /** A line for stderr if the cluster could not be reached, or if the endpoints may be incomplete. */
  readonly warning: string | undefined;
}

interface ImportOptions {
  /** The context that will be replaced. */
  readonly before: Context | undefined;
  /** Whether the bundle and the cluster supply the endpoints. Otherwise they come from `--endpoints` or `before`. */
  readonly findsEndpoints: boolean;
}

/** Reads the bundle of `--from`, stores its certificates and tries them. Throws Failure if the bundle is invalid or known not to work. */
export async function contextFromBundle(
  given: Given,
  { before, findsEndpoints }: ImportOptions,
): Promise<ImportedContext> {
  const conflict = ["cacert", "cert", "key"].find((flag) => given.has(flag));
  if (conflict !== undefined)
    throw badArguments(`--from conflicts with --${conflict}: the bundle has the certificates`);
  if (given.get("from") === "") throw badArguments("--from needs a file, or - for stdin");
  const file = await readFileOrStdin(String(given.get("from")));
  const bundle = bundleIn(file);
  const { expires } = certificateFacts(bundle.cert);
  if (expires.getTime() < Date.now()) {
    const advice = "get a new bundle with 'litectl cert issue', which also works on a member's --data-dir";
    throw new Failure(
      ExitCode.InvalidInput,
      `the certificate in ${file.name} expired at ${timestamp(expires)}; ${advice}`,
    );
  }
  const stored = await storeBundle(bundle);
  try {
    const flags = new Map<string, FlagValue>([...given, ...Object.entries(stored.paths)]);
    if (findsEndpoints) flags.set("endpoints", bundle.endpoints);
    const context = await buildContext(flags, before);
    if (/^(?:http|unix):/i.test(context.endpoints[0] ?? ""))
      throw badArguments("the certificates of a bundle need TLS: use https:// in --endpoints");
    const { endpoints = context.endpoints, warning, tlsProblem } = await probeCluster(context, findsEndpoints);
    // The replaced context may hold the only working key.
    if (before !== undefined && tlsProblem !== undefined)
      throw new Failure(
        ExitCode.Error,
        `the context was not changed, because ${file.name} does not work: ${tlsProblem}`,
      );
    return { context: { ...context, endpoints }, warning, [Symbol.dispose]: () => stored[Symbol.dispose]() };
  } catch (error) {
    stored[Symbol.dispose]();
    throw error;
  }
}

interface Probe {
  readonly endpoints?: readonly string[];
  readonly warning?: string;
  readonly tlsProblem?: string;
}

/** The timeout is short because the context is saved even if the cluster is down. */
const probeTimeoutMs = 3_000;
/** Maximum wait for members that are joining to become voters. */
const joinWaitMs = 5_000;

async function probeCluster(context: Context, findsEndpoints: boolean): Promise<Probe> {
  const { createClientFor, openConnection } = await import("../../admin/connection/connection.js");
  const { fetchVoters } = await import("../../admin/credentials/trust-calls.js");
  const { deadlineCause, errorText, withFlagNames } = await import("../../admin/error-text.js");
  const { isEtcdError } = await import("../../client/index.js");
  const connection = await openConnection(connectionValues(context), new Map());
  await using client = createClientFor(connection);
  const { withLookupTime } = await import("../../admin/members/host-lookup.js");
  const timeoutMs = await withLookupTime(probeTimeoutMs, connection.endpoints.map(connection.address));
  const fetch = (): ReturnType<typeof fetchVoters> => fetchVoters(client.raw, { timeoutMs });
  try {
    let voters = await fetch();
    // If the cluster advertises none of the bundle's endpoints, they belong to a load balancer or a tunnel.
    if (!findsEndpoints || !voters.endpoints.some((url) => connection.endpoints.includes(url))) return {};
    for (const endMs = performance.now() + joinWaitMs; voters.joining > 0 && performance.now() < endMs; ) {
      await delay(200);
      voters = await fetch();
    }
    if (voters.count > 1 && voters.joining === 0) return { endpoints: voters.endpoints };
    const state = voters.joining > 0 ? "Some members are not voters yet" : "The cluster has one member so far";
    return {
      endpoints: voters.endpoints,
      warning: `${state}. After more have joined, run this command again to add their addresses.`,
    };
  } catch (error) {
    // A certificate without a common name needs a login, which shows that the connection works.
    if (isEtcdError(error, "UserEmpty")) return {};
    const cause = deadlineCause(error) ?? withFlagNames(errorText(error));
    const advice = findsEndpoints
      ? "\nThe context has only the bundle's endpoints. To add all members, run this command again later."
      : "";
    const isRefused = cause.includes("TLS: ") || cause.includes("revoked");
    return {
      warning: `Warning: cannot connect to the cluster: ${cause}${advice}`,
      ...(isRefused ? { tlsProblem: cause } : {}),
    };
  }
}

/** Runs `context add --from`. */
export async function addFromBundle(name: string, given: Given, printer: ResultPrinter): Promise<void> {
  const before = findContext(name, readContexts());
  const taken = (detail: string): Failure =>
    badArguments(
      `context ${name} already exists${detail}; choose another name, or run 'litectl context remove ${name}' first`,
    );
  if (before !== undefined && !isFromBundle(before)) throw taken(", and was not created from a bundle");
  using imported = await contextFromBundle(given, { before, findsEndpoints: !given.has("endpoints") });
  const { context, warning } = imported;
  const difference = before === undefined ? undefined : findDifference(before, context);
  if (difference !== undefined) throw taken(` for another ${difference}`);
  let isDefault = false;
  await changeContextsAndFiles((known) => {
    checkUnchanged(name, known, before);
    isDefault = known.current === name;
    return { ...known, contexts: { ...known.contexts, [name]: context } };
  });
  await recordClusterIdentity(name, context);
  const { user, expires } = certificateFacts(certificatesIn(readInputFile(context.cert ?? ""))[0]);
  const outcome = before === undefined ? "added" : "replaced";
  const use = isDefault ? "It is the default." : `To make it the default, run: litectl context use ${name}`;
  const text =
    `Context ${name} ${outcome}. ${use}\n` +
    `endpoints: ${context.endpoints.join(",")}\n` +
    `certificate: ${formatUser(user)}, expires ${timestamp(expires)}\n`;
  const data = { context: name, outcome, endpoints: context.endpoints, default: isDefault };
  await printer.write({ kind: "report", text, data });
  if (warning !== undefined) await writeError(warning);
}

/** Returns what a replacement would change besides the credentials. A rotation changes the CA, so a shared endpoint is enough. */
function findDifference(before: Context, after: Context): "cluster" | "user" | undefined {
  const [old, next] = [readIdentity(before), readIdentity(after)];
  if (old?.ca !== next?.ca && !before.endpoints.some((url) => after.endpoints.includes(url))) return "cluster";
  return old === undefined || old.user === next?.user ? undefined : "user";
}

function readIdentity({ cacert = "", cert = "" }: Context): { ca: string; user: string } | undefined {
  try {
    const [[ca], [own]] = [certificatesIn(readInputFile(cacert)), certificatesIn(readInputFile(cert))];
    return { ca: ca.fingerprint256, user: certificateFacts(own).user };
  } catch {
    return undefined; // a context whose files are lost can be repaired
  }
}

/** Throws Failure if another process has changed the context since it was read as `before`. */
export function checkUnchanged(name: string, known: Contexts, before: Context | undefined): void {
  if (JSON.stringify(findContext(name, known)) === JSON.stringify(before)) return;
  throw badArguments(`another process changed context ${name} at the same time: check its settings and try again`);
}
