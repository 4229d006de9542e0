/**
 * Which clusters belong to protected contexts, so that they are known when their address is given in place of the context's name. They
 * have a file of their own, since a litectl that does not know of them refuses a file of contexts with anything new in it.
 */
import { hexId } from "../../base/shown-numbers.js";
import type { CallOptions, EtcdClient } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import type { Context, Contexts } from "./contexts.js";
import { areAnyProtected, changeOwn, protectedClustersFile, readOwn } from "./private-files.js";

/** What a cluster says of itself. */
interface Identity {
  /** In hex. It is made of peer URLs and token, so clusters that were started alike share it. */
  readonly clusterId?: string;
  /** Where its members say that clients find them. */
  readonly clientUrls?: readonly string[];
}

/** The cluster of a context; without an identity as long as nobody has reached it. */
interface ProtectedCluster extends Identity {
  /** Of the context. Once that has others, this says nothing of it. */
  readonly endpoints: readonly string[];
}

type ProtectedClusters = Readonly<Record<string, ProtectedCluster>>;

/** Throws Failure (2) for a file that makes no sense: to pass over it would protect nothing, and nobody would know. */
function clustersIn(text: string | undefined): ProtectedClusters {
  try {
    const { clusters = {} } = JSON.parse(text ?? "{}") as { clusters?: ProtectedClusters };
    if (Object.values(clusters).every(isCluster)) return clusters;
  } catch {
    // What is no JSON gets the same answer as JSON of another shape.
  }
  const way = "remove it, and type 'litectl context set NAME --protected' for each protected context";
  throw new Failure(ExitCode.BadConnection, `${protectedClustersFile()} is damaged: ${way}`);
}

function isCluster({ endpoints, clientUrls = [] }: ProtectedCluster): boolean {
  return [endpoints, clientUrls].every((list) => Array.isArray(list) && list.every((one) => typeof one === "string"));
}

/** Keeps the cluster of a protected context, and forgets that of another one. Throws Failure (2) if the file cannot be written. */
export async function rememberCluster(
  name: string,
  context: Context | undefined,
  identity: Identity = {},
): Promise<void> {
  if (context?.protected !== true && !areAnyProtected()) return;
  await changeOwn(protectedClustersFile(), (text) => {
    const { [name]: _, ...others } = clustersIn(text);
    const clusters =
      context?.protected === true ? { ...others, [name]: { endpoints: context.endpoints, ...identity } } : others;
    return textOf(clusters);
  });
}

export async function renameCluster(from: string, to: string): Promise<void> {
  if (!areAnyProtected()) return;
  await changeOwn(protectedClustersFile(), (text) => {
    const { [from]: cluster, ...others } = clustersIn(text);
    return textOf(cluster === undefined ? others : { ...others, [to]: cluster });
  });
}

function textOf(clusters: ProtectedClusters): string {
  return `${JSON.stringify({ clusters }, undefined, 2)}\n`;
}

/** Whether the context is one whose cluster has not told who it is. */
export function isIdentityMissing(name: string, context: Context): boolean {
  const known = areAnyProtected() ? clustersIn(readOwn(protectedClustersFile()))[name] : undefined;
  return known !== undefined && known.clusterId === undefined && isSame(known.endpoints, context.endpoints);
}

/** Asks any member, quorum or not. */
export async function identityOf(client: EtcdClient, options: CallOptions): Promise<Identity> {
  const { header, members } = await client.raw.cluster.memberList({ linearizable: false }, options);
  const id = header?.clusterId ?? 0n; // a proxy may not tell it
  return id === 0n ? {} : { clusterId: hexId(id), clientUrls: members.flatMap(({ clientURLs }) => clientURLs) };
}

/**
 * The protected contexts whose cluster is at these endpoints. An address that belongs to a context decides. `ask` is called only if none
 * does: the id has to be the same then, and as clusters that were started alike share it, an address that members advertise, too.
 */
export async function protectorsOf(
  endpoints: readonly string[],
  { contexts }: Contexts,
  ask: () => Promise<Identity>,
): Promise<readonly string[]> {
  const clusters = Object.entries(clustersIn(readOwn(protectedClustersFile()))).filter(
    ([name, { endpoints: known }]) => {
      const context = Object.hasOwn(contexts, name) ? contexts[name] : undefined;
      return context?.protected === true && isSame(context.endpoints, known);
    },
  );
  if (clusters.length === 0) return [];
  const here = new Set(endpoints.map(placeOf));
  const isHere = ({ endpoints: others }: Pick<Context, "endpoints">): boolean =>
    others.some((one) => here.has(placeOf(one)));
  const named = clusters.filter(([, cluster]) => isHere(cluster));
  if (named.length > 0 || Object.values(contexts).some(isHere)) return named.map(([name]) => name);
  const { clusterId, clientUrls } = await ask();
  const advertised = new Set(placesOf({ endpoints, ...(clientUrls === undefined ? {} : { clientUrls }) }));
  return clusters
    .filter(([, cluster]) => clusterId !== undefined && cluster.clusterId === clusterId)
    .filter(([, cluster]) => placesOf(cluster).some((place) => advertised.has(place)))
    .map(([name]) => name);
}

const loopback = "localhost";

/** Host and port, as they are compared. No host, and the one that stands for any, lead to this machine, too. */
function placeOf(endpoint: string): string {
  const place = endpoint
    .toLowerCase()
    .replace(/^(?:https?|unixs?):\/*/, "")
    .replace(/\/+$/, "");
  return place.replace(/^(?:localhost|127\.\d+\.\d+\.\d+|0\.0\.0\.0|\[::1?\]|)(?=:|$)/, loopback);
}

const isLocal = (place: string): boolean => place === loopback || place.startsWith(`${loopback}:`);

/** Where a cluster is said to be. What members advertise of their own machine means nothing on another one. */
function placesOf({ endpoints, clientUrls = [] }: ProtectedCluster): readonly string[] {
  const [own, advertised] = [endpoints.map(placeOf), clientUrls.map(placeOf)];
  return [...own, ...(own.some(isLocal) ? advertised : advertised.filter((place) => !isLocal(place)))];
}

function isSame(one: readonly string[], other: readonly string[]): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}
