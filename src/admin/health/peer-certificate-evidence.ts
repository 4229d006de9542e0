/**
 * Finds the evidence that a certificate keeps two members from connecting. There are two sources: the rejections that litecd members report
 * in their metrics, and what each peer port presents in a handshake. Only the second source is available for etcd.
 */
import type { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import {
  type RejectionDirection,
  type RejectionReason,
  rejectionReasons,
  rejectionsMetric,
} from "../../base/net/certificate-rejections.js";
import { type CertificateFields, DerError, parseCertificateFields } from "../../certificates/der-parser.js";
import { allowsPurpose } from "../../certificates/key-usage-check.js";
import { commonName } from "../members/certificates.js";
import type { Metrics } from "../members/parse-metrics.js";
import { type Fetched, knownValue, type MemberFacts } from "./types.js";

/** A problem with the certificate of the member `of`. */
export interface Evidence {
  readonly of: MemberFacts;
  /** The member that rejects the certificate. Undefined for a defect that is visible in the certificate itself. */
  readonly by?: MemberFacts;
  readonly reason: RejectionReason;
  /** How the certificate is used. "separate-client" is a client certificate that may differ from the certificate of the peer port. */
  readonly role: "server" | "client" | "separate-client";
  /** The peer URL whose host the certificate lacks. */
  readonly url?: string;
  /** Set if the evidence is only a difference from the other members' certificates. */
  readonly isGuess?: true;
}

export interface ReportedRejection {
  /** The other member's id in hexadecimal, or "unknown". */
  readonly remote: string;
  readonly direction: RejectionDirection;
  readonly reason: RejectionReason;
}

export function reportedRejections(metrics: Fetched<Metrics>): readonly ReportedRejection[] {
  if (metrics.kind === "unknown") return [];
  return (["dial", "accept"] as const).flatMap((direction) =>
    rejectionReasons.flatMap((reason) => {
      const matching = new RegExp(`^(?=.*direction="${direction}")(?=.*reason="${reason}")`);
      const remotes = [...metrics.value.byLabel(rejectionsMetric, "Remote", matching)];
      return remotes.flatMap(([remote, value]) => (value === 1 ? [{ remote, direction, reason }] : []));
    }),
  );
}

/** Whether the member is in contact with a leader. */
export function isWorking({ read, isLearner, status }: MemberFacts): boolean {
  return read.kind === "known" || (isLearner && status.kind === "known" && status.value.leader !== 0n);
}

function hasLinkTo({ metrics }: MemberFacts, { id }: MemberFacts): boolean {
  return knownValue(metrics)?.byLabel("etcd_network_active_peers", "Remote").get(id.toString(16)) === 1;
}

/** Whether traffic from `sender` arrived between the two scrapes. */
function receivesFrom({ metrics, earlierMetrics }: MemberFacts, sender: MemberFacts): boolean {
  const [before = 0, now = 0] = [earlierMetrics, metrics].map((scrape) =>
    knownValue(scrape)?.byLabel("etcd_network_peer_received_bytes_total", "From").get(sender.id.toString(16)),
  );
  return earlierMetrics.kind === "known" && now > before;
}

/** Returns the rejections that `observer` reports. The metric lingers for a few seconds, so links that work again are left out. */
function fromMetrics(observer: MemberFacts, members: readonly MemberFacts[]): readonly Evidence[] {
  const others = members.filter((member) => member !== observer);
  return reportedRejections(observer.metrics).flatMap(({ remote, direction, reason }): readonly Evidence[] => {
    const named = others.filter(({ id }) => id.toString(16) === remote);
    if (direction === "dial") {
      return named
        .filter((other) => !hasLinkTo(observer, other))
        .map((other) =>
          reason === "by-peer"
            ? { of: observer, by: other, reason, role: "client" }
            : { of: other, by: observer, reason, role: "server" },
        );
    }
    // An unidentified caller is taken to be a member only if that member accepts connections but sends nothing.
    const callers = remote === "unknown" ? others.filter((other) => hasLinkTo(observer, other)) : named;
    const role = remote === "unknown" ? "separate-client" : "client";
    return callers
      .filter((caller) => !receivesFrom(observer, caller))
      .map((of) => ({ of, by: observer, reason, role }));
  });
}

/** The result of a handshake with a member's peer port. */
export interface PeerPort {
  readonly member: MemberFacts;
  readonly url: string;
  readonly chain: readonly X509Certificate[];
  readonly leaf: X509Certificate;
  /** The fields of each certificate in `chain`. */
  readonly fields: readonly CertificateFields[];
  readonly trustedCas: readonly string[];
}

export function peerPorts(member: MemberFacts): readonly PeerPort[] {
  return member.certificates.flatMap(({ url, chain: fetched, peerPort }) => {
    const chain = fetched.kind === "known" ? fetched.value.flatMap(({ x509 }) => x509 ?? []) : [];
    const [leaf] = chain;
    if (peerPort === undefined || leaf === undefined) return [];
    try {
      return [{ member, url, chain, leaf, fields: chain.map(({ raw }) => parseCertificateFields(raw)), ...peerPort }];
    } catch (error) {
      if (error instanceof DerError) return [];
      throw error;
    }
  });
}

/** Returns the defects of the members' certificates, followed by the rejections. */
export function findEvidence(members: readonly MemberFacts[], nowMs: number): readonly Evidence[] {
  const reported = members.flatMap((observer) => fromMetrics(observer, members));
  const all = members.flatMap(peerPorts);
  // With --peer-auto-tls, every certificate is self-signed and none is verified.
  const isUnverified = all.every(
    ({ fields, trustedCas }) => fields[0]?.issuer === fields[0]?.subject && trustedCas.length === 0,
  );
  const ports = isUnverified || members.length < 2 ? [] : all;
  const working = ports.filter(({ member }) => isWorking(member));
  const isReported = working.some(({ member }) => reportsRejections(member));
  // etcd counts a link as active even if it can connect in only one direction.
  const isLinked = (member: MemberFacts): boolean => isReported && members.some((other) => hasLinkTo(other, member));
  const isolated = ports.filter(({ member }) => !isWorking(member) && !isLinked(member));
  const evidence = [
    // Established connections outlive a certificate, so its dates are not the cause unless a connection fails.
    ...(isolated.length + reported.length > 0 ? ports.flatMap((port) => dateDefects(port, nowMs)) : []),
    ...ports.flatMap(serverDefects),
    ...isolated.flatMap((port) => clientDefects(port, working)),
    ...isolated.flatMap((port) => ports.flatMap((other) => [...untrusted(port, other), ...untrusted(other, port)])),
    ...reported,
  ];
  return evidence.length > 0 || isReported ? evidence : isolated.flatMap((port) => differences(port, working));
}

/** Whether the member is a litecd version that reports every rejection in its metrics. */
function reportsRejections({ metrics }: MemberFacts): boolean {
  return knownValue(metrics)?.sum("litecd_certificate_lifetime_seconds") !== undefined;
}

function dateDefects({ member: of, leaf }: PeerPort, nowMs: number): readonly Evidence[] {
  if (Date.parse(leaf.validTo) < nowMs) return [{ of, reason: "expired", role: "server" }];
  return Date.parse(leaf.validFrom) > nowMs ? [{ of, reason: "not-yet-valid", role: "server" }] : [];
}

function serverDefects({ member: of, url, leaf, fields }: PeerPort): readonly Evidence[] {
  const host = new URL(url).hostname.replace(/^\[(.*)\]$/, "$1");
  const hasHost = (isIP(host) === 0 ? leaf.checkHost(host) : leaf.checkIP(host)) !== undefined;
  return [
    ...(hasHost ? [] : [{ of, reason: "host", role: "server", url } as const]),
    ...(allowsPurpose(fields[0], "server") ? [] : [{ of, reason: "usage", role: "server" } as const]),
  ];
}

/** A missing clientAuth is no defect if the working members lack it too: they then use separate client certificates, or require none. */
function clientDefects({ member: of, fields }: PeerPort, working: readonly PeerPort[]): readonly Evidence[] {
  const isNeeded =
    working.length > 0 &&
    working.every((port) => port.trustedCas.length > 0 && allowsPurpose(port.fields[0], "client"));
  return isNeeded && !allowsPurpose(fields[0], "client") ? [{ of, reason: "usage", role: "client" }] : [];
}

/** Returns a rejection if the CA file of `verifier` has no CA with the name of an issuer in the chain of `port`. */
function untrusted(port: PeerPort, verifier: PeerPort): readonly Evidence[] {
  const { member: by, trustedCas } = verifier;
  const isTrusted = port.fields.some(
    ({ issuer, subject }) => trustedCas.includes(issuer) || trustedCas.includes(subject),
  );
  return by === port.member || trustedCas.length === 0 || isTrusted
    ? []
    : [{ of: port.member, by, reason: "unknown-ca", role: "server" }];
}

/** Returns the way in which a certificate differs from those of all working members, if the difference could explain a rejection. */
function differences(port: PeerPort, working: readonly PeerPort[]): readonly Evidence[] {
  const differs = (read: (port: PeerPort) => string | undefined): boolean => {
    const values = new Set(working.map(read));
    return values.size === 1 && !values.has(undefined) && !values.has(read(port));
  };
  const guess = { of: port.member, role: "server", isGuess: true } as const;
  if (port.fields[0]?.issuerKeyId !== undefined && differs(({ fields }) => fields[0]?.issuerKeyId))
    return [{ ...guess, reason: "unknown-ca" }];
  return working.length > 1 && differs(({ leaf }) => commonName(leaf.subject)) ? [{ ...guess, reason: "name" }] : [];
}
