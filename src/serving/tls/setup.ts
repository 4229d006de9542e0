/** Turns the TLS settings of a member or a gRPC proxy into a policy for accepting clients and a dialer for connecting to peers. */
import { join } from "node:path";
import { withoutZone } from "../../base/net/ipv6-zones.js";
import type { Logger } from "../../runtime/logger.js";
import type { ListenOptions } from "../listen/listen.js";
import type { Secure } from "../listen/multiplexed-port.js";
import { parseHost } from "../listen/urls.js";
import { type Admission, RefusalLog, TlsAcceptor } from "./acceptor.js";
import { systemNames } from "./address-check.js";
import { Credentials } from "./certificate-reload.js";
import type { KeyPairFiles, TlsConfig, TlsIdentity, TlsProtocol } from "./config.js";
import { TlsDialer } from "./dialer.js";
import { namedCa, namedCrl, namedPair } from "./pem-files.js";
import { RevocationList } from "./revocation.js";
import { selfSignedPair } from "./self-signed.js";

export interface OpenTlsOptions {
  /** Directory for the generated self-signed certificate. */
  readonly directory: string;
  /** Host names and addresses at which the server is reachable. */
  readonly hosts: readonly string[];
  readonly logger: Logger;
}

export interface OpenedTls {
  /** Undefined if there is no server certificate. */
  readonly admission: Admission | undefined;
  readonly dialer: TlsDialer;
}

/** Loads all TLS files, generating a self-signed certificate if configured. Rejects with TlsRefused. */
export async function openTls(config: TlsConfig, options: OpenTlsOptions): Promise<OpenedTls> {
  const { side, identity, callerIdentity, nameRule: rule, protocol } = config;
  const { logger } = options;
  const files = identity === undefined ? undefined : await resolveKeyPair(identity, options);
  const crl = namedCrl(config);
  const revocation = crl === undefined ? undefined : new RevocationList(crl, logger);
  const ca = namedCa(config);
  const pair = files === undefined ? undefined : namedPair(side, files);
  const credentials = new Credentials({ pair, ca, protocol }, logger);
  const dialerCredentials =
    callerIdentity === undefined
      ? credentials
      : new Credentials({ pair: namedPair("caller", callerIdentity), ca, protocol }, logger);
  const verify = identity?.kind === "selfSigned" ? "none" : "ca";
  const names = side === "peer" && !config.skipAddressCheck ? systemNames : undefined;
  const { requireCertificate } = config;
  return {
    admission: files === undefined ? undefined : { credentials, requireCertificate, rule, revocation, names },
    dialer: new TlsDialer({ credentials: () => dialerCredentials, verify, rule, revocation }),
  };
}

const defaultProtocol: TlsProtocol = { minVersion: "TLSv1.2", maxVersion: "TLSv1.3", ciphers: [] };

/** Returns the dialer for members without TLS settings. This dialer verifies peers against Node's built-in root certificates. */
export function defaultDialer(logger: Logger): TlsDialer {
  let loaded: Credentials | undefined;
  const credentials = (): Credentials =>
    (loaded ??= new Credentials({ pair: undefined, ca: undefined, protocol: defaultProtocol }, logger));
  return new TlsDialer({ credentials, verify: "ca", rule: { kind: "any" }, revocation: undefined });
}

async function resolveKeyPair(identity: TlsIdentity, options: OpenTlsOptions): Promise<KeyPairFiles> {
  switch (identity.kind) {
    case "files":
      return identity;
    case "selfSigned":
      return selfSignedPair({ ...options, validityYears: identity.validityYears });
  }
}

/**
 * Loads the TLS files for a process that is reachable at `urls`. Self-signed certificates are stored under `fixtures` in the data
 * directory, as in etcd.
 */
export function openTlsFor(
  config: TlsConfig,
  { dataDir, urls, logger }: { readonly dataDir: string; readonly urls: readonly string[]; readonly logger: Logger },
): Promise<OpenedTls> {
  return openTls(config, { directory: join(dataDir, "fixtures", config.side), hosts: certificateHosts(urls), logger });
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
