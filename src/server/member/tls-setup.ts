/** Loads and validates the TLS files before anything else is opened, so that startup fails early if a file is invalid. */
import { join } from "node:path";
import { withoutZone } from "../../base/ipv6-zones.js";
import type { Logger } from "../../runtime/logger.js";
import type { ListenOptions } from "../../serving/listen/listen.js";
import type { Secure } from "../../serving/listen/multiplexed-port.js";
import { type Admission, RefusalLog, TlsAcceptor } from "../../serving/tls/acceptor.js";
import { defaultDialer, type OpenTlsOptions, openTls } from "../../serving/tls/certificate-reload.js";
import type { TlsDialer } from "../../serving/tls/dialer.js";
import type { ServerConfig } from "../config/config.js";
import { isSecureUrl, parseHost } from "../config/flag-types.js";

export interface Security {
  /** TLS settings for accepting clients; undefined if no client URL uses TLS. */
  readonly clients: Admission | undefined;
  readonly peers: {
    readonly admission: Admission | undefined;
    readonly dialer: TlsDialer;
  };
}

/** Loads the client and peer TLS settings. Rejects with TlsRefused. */
export async function openSecurity(config: ServerConfig, logger: Logger): Promise<Security> {
  return { clients: await openClientTls(config, logger.in("tls")), peers: await openPeerTls(config, logger.in("tls")) };
}

export async function openClientTls(config: ServerConfig, logger: Logger): Promise<Admission | undefined> {
  const { clientTls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls, advertiseClientUrls } = config;
  const listenUrls = [...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
  if (!listenUrls.some(isSecureUrl)) return undefined;
  const hosts = certificateHosts([...listenUrls.filter(isSecureUrl), ...advertiseClientUrls]);
  return (await openTls(clientTls, tlsOptionsFor(config, { side: "client", hosts, logger }))).admission;
}

/** Loads the peer TLS settings. A member without its own certificate can still connect to peers that use TLS. */
async function openPeerTls(config: ServerConfig, logger: Logger): Promise<Security["peers"]> {
  const { peerTls, listenPeerUrls, initialAdvertisePeerUrls } = config;
  const { identity, callerIdentity, trustedCaFile, crlFile } = peerTls;
  const isConfigured = [identity, callerIdentity, trustedCaFile, crlFile].some((setting) => setting !== undefined);
  if (!isConfigured) return { admission: undefined, dialer: defaultDialer(logger) };
  const hosts = certificateHosts([...listenPeerUrls, ...initialAdvertisePeerUrls]);
  return openTls(peerTls, tlsOptionsFor(config, { side: "peer", hosts, logger }));
}

interface SideOptions extends Omit<OpenTlsOptions, "directory"> {
  readonly side: string;
}

/** Returns the options for `openTls`. Self-signed certificates are stored under `fixtures` in the data directory, as in etcd. */
function tlsOptionsFor({ dataDir }: ServerConfig, { side, hosts, logger }: SideOptions): OpenTlsOptions {
  return { directory: join(dataDir, "fixtures", side), hosts, logger };
}

const loopback = ["localhost", "127.0.0.1", "::1"];

/** Returns the hosts of the URLs, plus all loopback names if any host is a loopback or wildcard address. */
function certificateHosts(urls: readonly string[]): readonly string[] {
  const hosts = urls.map((url) => withoutZone(parseHost(url) ?? "localhost")).filter((host) => host !== "");
  const isLocal = hosts.some((host) => [...loopback, "0.0.0.0", "::"].includes(host));
  return [...new Set([...hosts, ...(isLocal ? loopback : [])])];
}

/** Returns the TLS options for the client listeners. Rejected connections are logged. */
export function clientListenerTls(
  admission: Admission | undefined,
  logger: Logger,
): Pick<ListenOptions, "onMismatch" | "secure"> {
  const refusalLog = new RefusalLog(logger.in("listen"));
  const onMismatch = (remote: string, error: string): void =>
    refusalLog.warn("rejected connection on client endpoint", remote, error);
  return { onMismatch, secure: admission === undefined ? undefined : createSecureAcceptor(admission, refusalLog) };
}

function createSecureAcceptor(admission: Admission, refusalLog: RefusalLog): Secure {
  return (protocols, onSecured) => {
    const acceptor = new TlsAcceptor({ admission, protocols, endpoint: "client", refusalLog, onSecured });
    return (socket) => acceptor.accept(socket);
  };
}
