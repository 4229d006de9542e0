/** The `doctor` check of the expiry of the certificates of members, CAs and this client. */
import { assessExpiry, type Lifetime } from "../../certificates/lifetime.js";
import type { Certificate } from "../members/certificates.js";
import { memberName } from "../members/member-name.js";
import { type Check, formatUtc, found, isResponding, listed } from "./check-support.js";
import { type Facts, type Finding, knownValue, type MemberFacts, type Outcome, type SkippedCheck } from "./types.js";

function certificateExpires({ nowMs, members, ownCertificate, isManaged = false }: Facts): Outcome {
  const unseen: SkippedCheck[] = [];
  /** Each distinct certificate, with the URLs that present it. Several URLs often share a certificate or a CA. */
  const usages = new Map<string, { readonly certificate: Certificate; readonly urls: string[] }>();
  for (const member of members) {
    for (const { url, chain, peerPort } of member.certificates) {
      const hasMetric = peerPort !== undefined && filesFromMetrics(member, isManaged).some(({ use }) => use === "peer");
      // This is no failure, because a firewall often closes the peer ports to clients. `url-unreachable` covers the client URLs.
      if (chain.kind === "unknown" && isResponding(member) && !hasMetric) {
        unseen.push({ member: memberName(member), why: `${url}: ${chain.why}` });
      }
      for (const [at, presented] of (knownValue(chain) ?? []).entries()) {
        const certificate = isManaged && at === 0 ? withRenewalTime(presented, member) : presented;
        const name = `${certificate.subject} ${certificate.untilMs}`;
        const usage = usages.get(name) ?? { certificate, urls: [] };
        usage.urls.push(url);
        usages.set(name, usage);
      }
    }
  }
  const help = isManaged ? managedRenewalHelp : renewalHelp;
  const seen = [...usages.values()].map(({ certificate }) => certificate);
  const shown = [...usages.values()].map(({ certificate, urls }) =>
    expiryFinding(
      certificate,
      {
        name: `The certificate ${certificate.subject === "" ? "" : `"${certificate.subject}" `}at ${listed(urls)}`,
        help: help.member,
      },
      nowMs,
    ),
  );
  // A CA that a port presents has been reported above.
  const hidden = members
    .flatMap((member) => filesFromMetrics(member, isManaged))
    .filter(({ untilMs, isCa }) => !isCa || !seen.some((one) => one.untilMs === untilMs && one.x509?.ca === true))
    .map((file) => expiryFinding(file, { name: file.name, help: file.isCa ? help.ca : help.member }, nowMs));
  const own =
    ownCertificate &&
    expiryFinding(
      ownCertificate,
      {
        name: `The certificate "${ownCertificate.subject}" of ${isManaged ? "this client" : "--cert"}`,
        help: help.own,
      },
      nowMs,
    );
  return { ...found(...shown, ...hidden, own), unseen };
}

/**
 * A managed member's certificate has the start date of its CA, so only the member's metrics give its lifetime. Without them, the
 * certificate is reported only when it has expired.
 */
function withRenewalTime(certificate: Certificate, { metrics }: MemberFacts): Certificate {
  const seconds = knownValue(metrics)?.byLabel("litecd_certificate_lifetime_seconds", "use").get("client");
  return { ...certificate, issuedMs: certificate.untilMs - (seconds ?? 0) * 1_000 };
}

const overwriteHelp =
  "Overwrite the certificate file with a renewed certificate. Servers and clients load it for their next connection, " +
  "without a restart.";

const renewalHelp = {
  member: overwriteHelp,
  own: overwriteHelp,
  ca: "Add a new CA to the file on every member, and issue new certificates from it. Then remove the old CA from the file.",
};

const managedRenewalHelp = {
  member:
    "Members renew their own certificates, so check the member's log and clock. If the certificate is a CA, run 'litectl cert rotate-ca'.",
  own: "As root, issue a new certificate with 'litectl cert issue'. Then update this client's files or context.",
  ca: "Run 'litectl cert rotate-ca'.",
};

/** The files that no port presents, by the label `use` of the expiry metric. "peer" is one of them if a peer port is unreachable. */
const hiddenFiles = [
  { use: "peer", title: "The peer certificate", flag: "--peer-cert-file", isCa: false },
  { use: "peer-client", title: "The peer client certificate", flag: "--peer-client-cert-file", isCa: false },
  { use: "peer-ca", title: "A peer CA", flag: "--peer-trusted-ca-file", isCa: true },
  { use: "client-ca", title: "A client CA", flag: "--trusted-ca-file", isCa: true },
] as const;

function filesFromMetrics(member: MemberFacts, isManaged: boolean) {
  if (member.metrics.kind === "unknown") return [];
  const expiries = member.metrics.value.byLabel("litecd_certificate_expiry_timestamp_seconds", "use");
  const lifetimes = member.metrics.value.byLabel("litecd_certificate_lifetime_seconds", "use");
  const isPeerHidden = member.certificates.some(
    ({ chain, peerPort }) => peerPort !== undefined && chain.kind === "unknown",
  );
  return hiddenFiles.flatMap(({ use, title, flag, isCa }) => {
    const [expiry, lifetime] = [expiries.get(use), lifetimes.get(use)];
    if (expiry === undefined || lifetime === undefined || (use === "peer" && !isPeerHidden)) return [];
    const name = `${title} of ${memberName(member)}${isManaged ? "" : ` (${flag})`}`;
    return [{ name, use, isCa, issuedMs: (expiry - lifetime) * 1_000, untilMs: expiry * 1_000 }];
  });
}

/** Returns a finding if a certificate expires soon. */
function expiryFinding(
  { issuedMs, untilMs }: Lifetime,
  { name, help }: { readonly name: string; readonly help: string },
  nowMs: number,
): Finding | undefined {
  const level = assessExpiry({ issuedMs, untilMs }, nowMs);
  if (level === undefined) return undefined;
  return {
    level,
    what: `${name} ${untilMs < nowMs ? "expired" : "expires"} on ${formatUtc(untilMs)}`,
    meaning: "After expiry, new connections that use this certificate fail.",
    help,
  };
}

export const expiryChecks: readonly Check[] = [{ name: "certificate-expires", needs: "more", run: certificateExpires }];
