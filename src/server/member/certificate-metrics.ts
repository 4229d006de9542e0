/**
 * The metrics of certificates: when those of the member and its clients expire, and which peers cannot connect because of one. Metrics
 * need no login, so the labels contain no names, addresses, paths or serial numbers.
 */
import { getLifetime, type Lifetime } from "../../certificates/lifetime.js";
import { systemClock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Metrics } from "../../serving/metrics/definitions.js";
import type { LoadedCredentials } from "../../serving/tls/certificate-reload.js";
import { PeerRejections } from "../../serving/tls/peer-rejections.js";
import { PeerUrlError, parsePeerUrl } from "../peer/client-connection.js";
import type { StateReader } from "../state/types.js";
import { ClientCertificates } from "./client-certificates.js";
import { presenceGauges } from "./metrics.js";
import type { Security } from "./tls-setup.js";

/** Starts observing peer handshakes, and registers the gauges. They are read at scrape time, so they follow reloaded files. */
export function readCertificateMetrics(
  metrics: Metrics,
  security: Security,
  state: Pick<StateReader, "members">,
): void {
  metrics.beforeScrape(() => {
    for (const [use, lifetimes = []] of Object.entries(lifetimesInUse(security))) {
      const [first] = lifetimes.toSorted((left, right) => left.untilMs - right.untilMs);
      if (first === undefined) continue;
      metrics.certificateExpirySeconds.labels({ use }).set(first.untilMs / 1_000);
      metrics.certificateLifetimeSeconds.labels({ use }).set((first.untilMs - first.issuedMs) / 1_000);
    }
    for (const [use, port] of Object.entries({ client: security.clients, peer: security.peers.admission })) {
      const isUsable = port?.revocation?.isUsable?.();
      if (isUsable !== undefined) metrics.revocationListUnusable.labels({ use }).set(Number(!isUsable));
    }
  });
  const { admission, dialer } = security.peers;
  const rejections = new PeerRejections();
  dialer.onDial = (socket, host) => rejections.watchDial(socket, host);
  if (admission !== undefined)
    admission.onRejected = (certificate, problem) => rejections.callerRejected(certificate, problem);
  metrics.beforeScrape(presenceGauges(metrics.peerCertificateRejected, () => rejectionLabels(rejections, state)));
}

/** Starts observing the clients' handshakes, and registers the gauges of their certificates. */
export function readClientCertificateMetrics(
  metrics: Metrics,
  { clients: admission, issuer }: Security,
  logger: Logger,
): void {
  if (admission === undefined) return;
  const { onAdmitted, revocation } = admission;
  const clients = new ClientCertificates({
    clock: systemClock,
    logger,
    issuer,
    isRevoked: (certificate) => revocation?.problem([certificate]) !== undefined,
  });
  admission.onAdmitted = (socket, certificate) => {
    onAdmitted?.(socket, certificate);
    clients.admitted(socket, certificate);
  };
  admission.onRejected = (certificate) => clients.rejected(certificate);
  admission.onExpired = (certificate, remote) => clients.expired(certificate, remote);
  admission.onDistrusted = () => clients.distrusted();
  metrics.clientsCutOff.readFrom(() => clients.countCutOff());
  const { clientCertificateExpirySeconds: expiry, clientCertificateLifetimeSeconds: lifetime } = metrics;
  metrics.beforeScrape(() => {
    expiry.clear();
    lifetime.clear();
    for (const [source, first] of Object.entries(clients.mostUrgent())) {
      if (first === undefined) continue;
      expiry.labels({ source }).set(first.untilMs / 1_000);
      lifetime.labels({ source }).set((first.untilMs - first.issuedMs) / 1_000);
    }
  });
}

/** Returns the lifetimes of the certificates in each of the member's files, by the value of the label `use`. */
function lifetimesInUse({ clients, peers }: Security): Record<string, readonly Lifetime[] | undefined> {
  const client = clients?.credentials.current();
  const peer = peers.admission?.credentials.current();
  const caller = peers.dialer.credentialsInUse()?.current();
  return {
    client: chainLifetimes(client),
    "client-ca": client?.trusted.map(getLifetime),
    peer: chainLifetimes(peer),
    "peer-client": caller === peer ? undefined : chainLifetimes(caller),
    "peer-ca": (peer ?? caller)?.trusted.map(getLifetime),
  };
}

function chainLifetimes(loaded: LoadedCredentials | undefined): readonly Lifetime[] | undefined {
  return loaded?.chain.map(getLifetime).map(({ issuedMs, untilMs }, at) => {
    return { issuedMs: at === 0 ? (loaded.renewedMs ?? issuedMs) : issuedMs, untilMs };
  });
}

function rejectionLabels(rejections: PeerRejections, state: Pick<StateReader, "members">) {
  const current = rejections.current();
  if (current.length === 0) return [];
  const members = state.members();
  return current.map(({ direction, reason, peer }) => {
    const member = members.find(
      ({ peerUrls }) => peer !== undefined && peerUrls.some((url) => hostAndPort(url) === peer),
    );
    return { Remote: member?.id.toString(16) ?? "unknown", direction, reason };
  });
}

function hostAndPort(url: string): string | undefined {
  try {
    const { name, address } = parsePeerUrl(url);
    return "port" in address ? `${name}:${address.port}` : undefined;
  } catch (error) {
    if (error instanceof PeerUrlError) return undefined;
    throw error;
  }
}
