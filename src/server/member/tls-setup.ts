/** Loads and validates the TLS files before anything else is opened, so that startup fails early if a file is invalid. */
import type { Socket } from "node:net";
import type { Logger } from "../../runtime/logger.js";
import type { ClientAccess } from "../../serving/grpc/handler-types.js";
import { isSecureUrl } from "../../serving/listen/urls.js";
import type { Admission } from "../../serving/tls/acceptor.js";
import { defaultDialer, openTlsFor } from "../../serving/tls/setup.js";
import type { ServerConfig } from "../config/config.js";
import { assertTlsEnforced } from "../config/tls.js";
import type { PeerTls } from "../peer/types.js";
import type { ClientIssuer } from "./client-certificates.js";

export interface Security {
  /** TLS settings for accepting clients; undefined if no client URL uses TLS. */
  readonly clients: Admission | undefined;
  readonly peers: PeerTls;
  /** Set in a cluster that was created with `litecd init`. */
  readonly issuer?: ClientIssuer;
  /** Set in such a cluster too. Returns undefined for a client that has presented a certificate. */
  readonly accessOf?: ((socket: Socket) => ClientAccess | undefined) | undefined;
}

/** Loads the client and peer TLS settings. Rejects with TlsRefused or ConfigError. */
export async function openSecurity(config: ServerConfig, logger: Logger): Promise<Security> {
  assertTlsEnforced(config);
  return { clients: await openClientTls(config, logger.in("tls")), peers: await openPeerTls(config, logger.in("tls")) };
}

async function openClientTls(config: ServerConfig, logger: Logger): Promise<Admission | undefined> {
  const { clientTls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls, advertiseClientUrls } = config;
  const listenUrls = [...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
  if (!listenUrls.some(isSecureUrl)) return undefined;
  const urls = [...listenUrls.filter(isSecureUrl), ...advertiseClientUrls];
  return (await openTlsFor(clientTls, { dataDir: config.dataDir, urls, logger })).admission;
}

/** Loads the peer TLS settings. A member without its own certificate can still connect to peers that use TLS. */
async function openPeerTls(config: ServerConfig, logger: Logger): Promise<Security["peers"]> {
  const { peerTls, listenPeerUrls, initialAdvertisePeerUrls } = config;
  const { identity, callerIdentity, trustedCaFile, crlFile } = peerTls;
  const isConfigured = [identity, callerIdentity, trustedCaFile, crlFile].some((setting) => setting !== undefined);
  if (!isConfigured) return { admission: undefined, dialer: defaultDialer(logger) };
  return openTlsFor(peerTls, {
    dataDir: config.dataDir,
    urls: [...listenPeerUrls, ...initialAdvertisePeerUrls],
    logger,
  });
}
