/**
 * Records which cluster each protected context points to. A protected context requires confirmation before keys are deleted or overwritten.
 * With the record, litectl also asks for confirmation when the user gives the cluster's endpoints instead of the context name.
 *
 * The records are not stored in the contexts file, because older litectl versions reject unknown fields there.
 */
import { hexId } from "../../base/text/format-numbers.js";
import type { CallOptions, EtcdClient } from "../../client/index.js";
import { OperationError } from "../operation-error.js";
import { type Context, type Contexts, findContext } from "./contexts.js";
import { areAnyProtected, protectedClustersFile, readPrivateFile, updatePrivateFile } from "./private-files.js";

/** The identity that a cluster reports. */
interface Identity {
  /** The cluster ID in hex. It is derived from the peer URLs and the cluster token, so identically configured clusters have the same ID. */
  readonly clusterId?: string;
  /** The client URLs that the members advertise. */
  readonly clientUrls?: readonly string[];
}

/** The record of a protected context's cluster. The `Identity` fields are missing until litectl has connected to the cluster. */
interface ProtectedCluster extends Identity {
  /** The context's endpoints when the record was written. The record is ignored if the context's endpoints have changed since then. */
  readonly endpoints: readonly string[];
}

type ProtectedClusters = Readonly<Record<string, ProtectedCluster>>;

/** Parses the file. Throws OperationError if the file is invalid, because ignoring it would silently disable protection. */
function parseClusters(text: string | undefined): ProtectedClusters {
  try {
    const { clusters = {} } = JSON.parse(text ?? "{}") as { clusters?: ProtectedClusters };
    if (Object.values(clusters).every(isCluster)) return clusters;
  } catch {
    // Invalid JSON gets the same error as JSON of the wrong shape.
  }
  const hint = "delete it, then run 'litectl context set NAME --protected' for each protected context";
  throw new OperationError("connection", `${protectedClustersFile()} is corrupt: ${hint}`);
}

function isCluster({ endpoints, clientUrls = [] }: ProtectedCluster): boolean {
  return [endpoints, clientUrls].every((list) => Array.isArray(list) && list.every((one) => typeof one === "string"));
}

/**
 * Records the context's cluster if the context is protected, and removes the record otherwise. Throws OperationError if the file
 * cannot be written.
 */
export async function rememberCluster(
  name: string,
  context: Context | undefined,
  identity: Identity = {},
): Promise<void> {
  if (context?.protected !== true && !areAnyProtected()) return;
  await changeClusters((clusters) => {
    const { [name]: _, ...others } = clusters;
    return context?.protected === true ? { ...others, [name]: { endpoints: context.endpoints, ...identity } } : others;
  });
}

export async function renameCluster(from: string, to: string): Promise<void> {
  if (!areAnyProtected()) return;
  await changeClusters(({ [from]: cluster, ...others }) =>
    cluster === undefined ? others : { ...others, [to]: cluster },
  );
}

function changeClusters(change: (clusters: ProtectedClusters) => ProtectedClusters): Promise<void> {
  return updatePrivateFile(protectedClustersFile(), (text) => {
    return `${JSON.stringify({ clusters: change(parseClusters(text)) }, undefined, 2)}\n`;
  });
}

/** Whether the context's cluster is recorded but its identity is still unknown. */
export function isIdentityMissing(name: string, context: Context): boolean {
  const known = areAnyProtected() ? parseClusters(readPrivateFile(protectedClustersFile()))[name] : undefined;
  return known !== undefined && known.clusterId === undefined && isSame(known.endpoints, context.endpoints);
}

/** Fetches the cluster ID and the advertised client URLs from any member. Does not need a quorum. */
export async function fetchIdentity(client: EtcdClient, options: CallOptions): Promise<Identity> {
  const { header, members } = await client.raw.cluster.memberList({ linearizable: false }, options);
  const id = header?.clusterId ?? 0n; // a proxy may omit the cluster ID
  return id === 0n ? {} : { clusterId: hexId(id), clientUrls: members.flatMap(({ clientURLs }) => clientURLs) };
}

/**
 * Returns the names of the protected contexts that point to the cluster at `endpoints`.
 *
 * If some context, protected or not, lists one of `endpoints`, the result is based on endpoints alone. Otherwise this calls `getIdentity`
 * and looks for records with the same cluster ID and at least one address in common. The ID alone is not enough, because identically
 * configured clusters have the same ID.
 */
export async function findProtectedContexts(
  endpoints: readonly string[],
  { contexts }: Contexts,
  getIdentity: () => Promise<Identity>,
): Promise<readonly string[]> {
  const clusters = Object.entries(parseClusters(readPrivateFile(protectedClustersFile()))).filter(
    ([name, { endpoints: known }]) => {
      const context = findContext(name, { contexts });
      return context?.protected === true && isSame(context.endpoints, known);
    },
  );
  if (clusters.length === 0) return [];
  const targetAddresses = new Set(endpoints.map(normalizeAddress));
  const sharesEndpoint = ({ endpoints: others }: Pick<Context, "endpoints">): boolean =>
    others.some((one) => targetAddresses.has(normalizeAddress(one)));
  const named = clusters.filter(([, cluster]) => sharesEndpoint(cluster));
  if (named.length > 0 || Object.values(contexts).some(sharesEndpoint)) return named.map(([name]) => name);
  const { clusterId, clientUrls } = await getIdentity();
  const advertised = new Set(clusterAddresses({ endpoints, ...(clientUrls === undefined ? {} : { clientUrls }) }));
  return clusters
    .filter(([, cluster]) => clusterId !== undefined && cluster.clusterId === clusterId)
    .filter(([, cluster]) => clusterAddresses(cluster).some((address) => advertised.has(address)))
    .map(([name]) => name);
}

const loopback = "localhost";

/** Normalizes an endpoint to host and port for comparison. Loopback, wildcard and empty hosts all become localhost. */
function normalizeAddress(endpoint: string): string {
  const address = endpoint
    .toLowerCase()
    .replace(/^(?:https?|unixs?):\/*/, "")
    .replace(/\/+$/, "");
  return address.replace(/^(?:localhost|127\.\d+\.\d+\.\d+|0\.0\.0\.0|\[::1?\]|)(?=:|$)/, loopback);
}

const isLocal = (address: string): boolean => address === loopback || address.startsWith(`${loopback}:`);

/**
 * Returns the normalized addresses of a cluster. Advertised loopback addresses are included only if one of the endpoints is also a loopback
 * address.
 */
function clusterAddresses({ endpoints, clientUrls = [] }: ProtectedCluster): readonly string[] {
  const [own, advertised] = [endpoints.map(normalizeAddress), clientUrls.map(normalizeAddress)];
  return [...own, ...(own.some(isLocal) ? advertised : advertised.filter((address) => !isLocal(address)))];
}

function isSame(one: readonly string[], other: readonly string[]): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}
