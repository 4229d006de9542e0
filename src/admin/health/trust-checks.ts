/** The `doctor` checks for a cluster created with `litecd init`: an unfinished CA rotation, and issued client certificates that expire. */
import type { ClientCertificate, TrustStatusResponse } from "../../../proto/gen/litecd/trust.js";
import { shellQuote } from "../../base/shell-quote.js";
import { type Check, formatUtc, found, listed, noFindings } from "./check-support.js";
import type { Facts, Finding } from "./facts-and-findings.js";

function withTrust(evaluate: (trust: TrustStatusResponse, facts: Facts) => readonly Finding[]): Check["run"] {
  return (facts) => {
    const { trust } = facts;
    if (trust === undefined) return noFindings;
    return trust.kind === "known"
      ? found(...evaluate(trust.value, facts))
      : { findings: [], unseen: [{ why: trust.why }] };
  };
}

/** Returns the certificates that are not revoked, by holder. Certificates without a common name are distinguished by description. */
function byHolder({ certificates }: TrustStatusResponse): ReadonlyMap<string, readonly ClientCertificate[]> {
  const holders = new Map<string, ClientCertificate[]>();
  for (const certificate of certificates.filter(({ revoked }) => !revoked)) {
    const { user, description } = certificate;
    const holder = user === "" ? `gateway clients${description === "" ? "" : ` ("${description}")`}` : `user "${user}"`;
    holders.set(holder, [...(holders.get(holder) ?? []), certificate]);
  }
  return holders;
}

function rotationOpen(trust: TrustStatusResponse): readonly Finding[] {
  if (trust.rotationStartedSeconds === 0n) return [];
  const waiting = [...byHolder(trust)]
    .filter(([, held]) => held.every(({ previousCa }) => previousCa))
    .map(([holder]) => holder);
  const reissue = waiting.length === 0 ? "" : `Run 'litectl cert issue' for ${listed(waiting)}. `;
  return [
    {
      level: "warning",
      what: `The CA rotation that started on ${formatUtc(Number(trust.rotationStartedSeconds) * 1_000)} is not finished`,
      meaning:
        "The members still accept the certificates that 'litectl cert list' shows as previous-ca, and the CAs cannot be rotated again.",
      help: `${reissue}When all clients use certificates of the new CA, run 'litectl cert rotate-ca --finish'.`,
    },
  ];
}

const noticeMs = 30 * 86_400_000;

/** Reports each holder whose last certificate expires soon. A short-lived certificate counts only in the last fifth of its lifetime. */
function clientCertificateExpires(trust: TrustStatusResponse, { nowMs }: Facts): readonly Finding[] {
  return [...byHolder(trust)].flatMap(([holder, held]): readonly Finding[] => {
    const last = held.reduce((latest, one) => (one.expiresSeconds > latest.expiresSeconds ? one : latest));
    const untilMs = Number(last.expiresSeconds) * 1_000;
    const lifetimeMs = untilMs - Number(last.createdSeconds) * 1_000;
    if (untilMs - nowMs > Math.min(noticeMs, lifetimeMs / 5)) return [];
    return [
      {
        level: "warning",
        what: `The last client certificate of ${holder} expires on ${formatUtc(untilMs)}`,
        meaning: "After expiry, clients that use this certificate cannot connect.",
        help:
          `Issue a new certificate with 'litectl cert issue ${last.user === "" ? "--no-cn" : shellQuote(last.user)}'. ` +
          `If the certificate is no longer needed, run 'litectl cert revoke ${last.serial}'.`,
      },
    ];
  });
}

export const trustChecks: readonly Check[] = [
  { name: "ca-rotation-open", needs: "more", run: withTrust(rotationOpen) },
  { name: "client-certificate-expires", needs: "more", run: withTrust(clientCertificateExpires) },
];
