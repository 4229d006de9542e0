/** Connects loaded TLS settings to the listeners of a member or a gRPC proxy. */
import { join } from "node:path";
import { withoutZone } from "../../base/ipv6-zones.js";
import type { Logger } from "../../runtime/logger.js";
import type { ListenOptions } from "../listen/listen.js";
import type { Secure } from "../listen/multiplexed-port.js";
import { parseHost } from "../listen/urls.js";
import { type Admission, RefusalLog, TlsAcceptor } from "./acceptor.js";
import { openTls } from "./certificate-reload.js";
import type { TlsConfig } from "./config-and-pem-parsing.js";

/**
 * Loads the TLS files for a process that is reachable at `urls`. Self-signed certificates are stored under `fixtures` in the data
 * directory, as in etcd.
 */
export function openTlsFor(
  config: TlsConfig,
  { dataDir, urls, logger }: { readonly dataDir: string; readonly urls: readonly string[]; readonly logger: Logger },
): ReturnType<typeof openTls> {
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
