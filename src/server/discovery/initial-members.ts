/**
 * Finds a cluster's initial members when the data directory is empty: from the flags, from DNS, or from a discovery service. Error messages
 * use the wording of etcd and of Go's resolver.
 */

import { type HostPort, LookupFailed, type NameService, systemNameService } from "../../base/net/dns-lookup.js";
import type { Logger } from "../../runtime/logger.js";
import { parseHost } from "../../serving/listen/urls.js";
import { computeMemberId } from "../config/bootstrap-checks.js";
import { parseInitialCluster } from "../config/build-config.js";
import type { InitialMember, ServerConfig } from "../config/config.js";
import { DiscoveryFailed } from "./discovery-failed.js";
import type { ServiceDependencies } from "./discovery-service.js";

export interface DiscoveryDependencies extends ServiceDependencies {
  /** Default: {@link systemNameService}. */
  readonly names?: NameService;
}

/**
 * Returns the config with the initial cluster filled in, and with this member's peer URLs as they appear in that cluster. Rejects with
 * {@link DiscoveryFailed} or the signal's reason.
 */
export async function resolveInitialCluster(config: ServerConfig, deps: DiscoveryDependencies): Promise<ServerConfig> {
  const { discovery, name, initialAdvertisePeerUrls: peerUrls } = config;
  const { names = systemNameService, logger } = deps;
  switch (discovery.kind) {
    case "none":
      return withMatchingUrls(config, names);
    case "dns":
      return withInitialCluster(config, await discoverByDns({ ...discovery, name, peerUrls }, { names, logger }));
    case "service": {
      if (config.initialClusterState === "existing") {
        throw new DiscoveryFailed("discovery should not be set when joining existing initial cluster");
      }
      const { token } = discovery;
      // Load lazily: the SDK adds a third to the server's code size, and few members need it.
      const { discoverByService } = await import("./discovery-service.js");
      const member = peerUrls.map((url) => `${name}=${url}`).join(",");
      const registered = await discoverByService(
        discovery,
        { member, memberId: computeMemberId(peerUrls, token) },
        deps,
      );
      logger.info("discovery joined cluster successfully", { cluster: registered.join(",") });
      return { ...withInitialCluster(config, parseInitialCluster(registered.join(","))), initialClusterToken: token };
    }
  }
}

function withInitialCluster(config: ServerConfig, initialCluster: readonly InitialMember[]): ServerConfig {
  const self = initialCluster.find(({ name }) => name === config.name);
  return { ...config, initialCluster, initialAdvertisePeerUrls: self?.peerUrls ?? config.initialAdvertisePeerUrls };
}

/**
 * Handles the case where this member's URLs in the initial cluster differ from its advertised URLs. If both lists resolve to the same
 * addresses, uses the URLs from the initial cluster, as the other members do. Any other mismatch is reported later, when the initial
 * cluster is validated.
 */
async function withMatchingUrls(config: ServerConfig, names: NameService): Promise<ServerConfig> {
  const { initialCluster, initialAdvertisePeerUrls: advertised } = config;
  const known = initialCluster.find(({ name }) => name === config.name)?.peerUrls ?? [];
  if (known.length !== advertised.length || known.every((url) => advertised.includes(url))) return config;
  const resolved = await Promise.all([known, advertised].map((urls) => resolvedUrls(urls, names)));
  return resolved[0] !== undefined && resolved[0] === resolved[1] ? withInitialCluster(config, initialCluster) : config;
}

/** Resolves the URLs and joins them in sorted order, so that two lists can be compared. Returns undefined if a host does not resolve. */
async function resolvedUrls(urls: readonly string[], names: NameService): Promise<string | undefined> {
  try {
    const resolved = await Promise.all(urls.map((url) => resolvedUrl(url, names)));
    return resolved.toSorted().join(",");
  } catch (error) {
    if (error instanceof LookupFailed) return undefined;
    throw error;
  }
}

async function resolvedUrl(url: string, names: NameService): Promise<string> {
  const host = parseHost(url);
  return host === undefined ? url : url.replace(/^(\w+:\/\/).*(:\d+)$/, `$1${await names.address(host)}$2`);
}

export interface SrvQuery {
  readonly domain: string;
  /** Suffix of the SRV service names; may be empty. */
  readonly serviceName: string;
  /** This member's name and advertised URLs. */
  readonly name: string;
  readonly peerUrls: readonly string[];
}

interface Service {
  readonly scheme: "http" | "https";
  readonly name: string;
}

/** A member found in an SRV record. */
interface Found {
  readonly url: string;
  readonly isSelf: boolean;
}

/**
 * Finds the initial members in the SRV records of `_etcd-server-ssl._tcp` and `_etcd-server._tcp`. This member's own record is identified
 * by its resolved address and port. Rejects with {@link DiscoveryFailed} if no record matches this member.
 */
async function discoverByDns(
  query: SrvQuery,
  { names, logger }: { readonly names: NameService; readonly logger: Logger },
): Promise<readonly InitialMember[]> {
  const suffix = query.serviceName === "" ? "" : `-${query.serviceName}`;
  const services: readonly Service[] = [
    { scheme: "https", name: `etcd-server-ssl${suffix}` },
    { scheme: "http", name: `etcd-server${suffix}` },
  ];
  const own = await ownAddresses(query.peerUrls, names);
  const found: Found[] = [];
  const problems: string[] = [];
  for (const service of services) {
    try {
      found.push(...(await lookUpMembers(service, { domain: query.domain, own, names })));
    } catch (error) {
      if (!(error instanceof LookupFailed)) throw error;
      problems.push(`error querying DNS SRV records for _${service.name} ${error.message}`);
    }
  }
  if (found.length === 0) throw new DiscoveryFailed(`error setting up initial cluster: ${problems.join("; ")}`);
  const members = withNames(found, query.name);
  for (const { name, peerUrls } of members) {
    logger.info("got bootstrap from DNS for etcd-server", { node: `${name}=${peerUrls.join(",")}` });
  }
  if (found.some(({ isSelf }) => isSelf)) return members;
  const where = `no SRV record in ${query.domain} resolves to ${query.peerUrls.join(",")} (--initial-advertise-peer-urls)`;
  throw new DiscoveryFailed(`cannot find local etcd member ${JSON.stringify(query.name)} in SRV records: ${where}`);
}

/** Returns this member's URLs, keyed by resolved address and port. */
async function ownAddresses(urls: readonly string[], names: NameService): Promise<ReadonlyMap<string, string>> {
  const own = new Map<string, string>();
  for (const url of urls) {
    const host = parseHost(url);
    if (host === undefined) continue;
    try {
      own.set(`${await names.address(host)} ${parsePort(url)}`, url);
    } catch (error) {
      if (!(error instanceof LookupFailed)) throw error;
      throw new DiscoveryFailed(`error setting up initial cluster: ${error.message}`, { cause: error });
    }
  }
  return own;
}

interface LookupContext {
  readonly domain: string;
  readonly own: ReadonlyMap<string, string>;
  readonly names: NameService;
}

/** Looks up one SRV service, skipping targets that do not resolve. Rejects with {@link LookupFailed} if no target is usable. */
async function lookUpMembers(
  { scheme, name }: Service,
  { domain, own, names }: LookupContext,
): Promise<readonly Found[]> {
  const found: Found[] = [];
  let problem: LookupFailed | undefined;
  for (const target of await names.services(`_${name}._tcp.${domain}`)) {
    const url = `${scheme}://${target.host}:${target.port}`;
    try {
      const ownUrl = own.get(await resolveAddress(target, names));
      if (ownUrl === undefined || ownUrl.startsWith(`${scheme}:`)) found.push({ url, isSelf: ownUrl !== undefined });
      else
        problem = new LookupFailed(
          `bootstrap at ${url} from DNS for ${name} has scheme mismatch with expected peer ${ownUrl}`,
        );
    } catch (error) {
      if (!(error instanceof LookupFailed)) throw error;
      problem = error;
    }
  }
  if (found.length === 0 && problem !== undefined) throw problem;
  return found;
}

async function resolveAddress({ host, port }: HostPort, names: NameService): Promise<string> {
  return `${await names.address(host)} ${port}`;
}

function parsePort(url: string): string {
  return /:(\d+)$/.exec(url)?.[1] ?? "";
}

/** Assigns names to the members. SRV records contain no names, so the other members are numbered. Names do not affect member IDs. */
function withNames(found: readonly Found[], ownName: string): readonly InitialMember[] {
  const self = found.filter(({ isSelf }) => isSelf).map(({ url }) => url);
  const others = found.filter(({ isSelf }) => !isSelf);
  return [
    ...(self.length > 0 ? [{ name: ownName, peerUrls: self }] : []),
    ...others.map(({ url }, at) => ({ name: String(at), peerUrls: [url] })),
  ];
}
