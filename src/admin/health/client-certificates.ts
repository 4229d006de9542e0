/** Lists the client certificates that are in use, for `doctor` and the console. No I/O. */
import type { TrustStatusResponse } from "../../../proto/gen/litecd/trust.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import {
  assessExpiry,
  type IssuedCertificate,
  type Lifetime,
  sortByUrgency,
  unrevoked,
  withoutReplaced,
} from "../../certificates/lifetime.js";
import type { Metrics } from "../members/parse-metrics.js";
import { formatUtc, listed } from "./check-support.js";

/** A certificate from a member's metrics, which have the most urgent one of each source. */
export interface ReportedCertificate extends Lifetime {
  readonly isConnected: boolean;
}

export function reportedCertificates(metrics: Metrics): readonly ReportedCertificate[] {
  const lifetimes = metrics.byLabel("litecd_client_certificate_lifetime_seconds", "source");
  return [...metrics.byLabel("litecd_client_certificate_expiry_timestamp_seconds", "source")].map(([source, end]) => ({
    issuedMs: (end - (lifetimes.get(source) ?? 0)) * 1_000,
    untilMs: end * 1_000,
    isConnected: source === "connection",
  }));
}

export interface CertificateInUse extends Lifetime {
  /** Undefined unless the certificate expires soon. */
  readonly level: "critical" | "warning" | undefined;
  /** Names the holder and the expiry. */
  readonly what: string;
  readonly help: string;
}

interface Reporter {
  readonly name: string;
  readonly certificates: readonly ReportedCertificate[];
}

/**
 * Returns the last certificate of each holder and those that the members report, most urgent first. `trust` is undefined unless the user is
 * root in a managed cluster. The metrics contain no names, so their certificates are matched with the records by their validity.
 */
export function listCertificatesInUse(
  trust: TrustStatusResponse | undefined,
  members: readonly Reporter[],
  nowMs: number,
): readonly CertificateInUse[] {
  const issued = unrevoked(trust?.certificates ?? []).filter(({ user }) => trust?.deletedUsers.includes(user) !== true);
  const expired = unrevoked(trust?.expiredCertificates ?? []);
  const last = withoutReplaced(issued);
  const describe = ({ issuedMs, untilMs }: Lifetime, subject: string, help: string): CertificateInUse => {
    const what = `${subject} ${untilMs < nowMs ? "expired" : "expires"} on ${formatUtc(untilMs)}`;
    return { issuedMs, untilMs, level: assessExpiry({ issuedMs, untilMs }, nowMs), what, help };
  };
  const describeIssued = (one: IssuedCertificate, article: string): CertificateInUse =>
    describe(
      one,
      `${article} client certificate of ${formatHolder(one)}`,
      `Issue a new certificate with 'litectl cert issue ${issueArguments(one)}', and install it. ` +
        `If the certificate is no longer needed, run 'litectl cert revoke ${one.serial}'.`,
    );
  const named = last.map((one) => describeIssued(one, "The last"));
  const reported = members.flatMap(({ certificates }) => certificates);
  const others = reported
    .filter((one, at) => reported.findIndex(isSame(one)) === at && !last.some(isSame(one)))
    .map((one) => {
      const ended = expired.find(isSame(one));
      if (ended !== undefined) return describeIssued(ended, "A");
      const names = members
        .filter(({ certificates }) => certificates.filter(isSame(one)).some(({ isConnected }) => isConnected))
        .map(({ name }) => name);
      if (names.length === 0)
        return describe(one, "An issued client certificate", "Run 'litectl doctor' as root to see its user.");
      const record = issued.find(isSame(one));
      if (record === undefined) {
        const help =
          `The line "a client certificate expires soon" in the log of ${listed(names)} has the client's name and address. ` +
          "Give that client a new certificate, and restart it.";
        return describe(one, `The certificate of a client of ${listed(names)}`, help);
      }
      return describe(
        one,
        `An older certificate of ${formatHolder(record)}, still connected to ${listed(names)},`,
        `Install the new certificate. Then restart the client, or run 'litectl cert revoke ${record.serial}'.`,
      );
    });
  return sortByUrgency([...named, ...others], nowMs);
}

/** Returns a test for the same validity period. */
export function isSame(one: Lifetime): (other: Lifetime) => boolean {
  return ({ issuedMs, untilMs }) => issuedMs === one.issuedMs && untilMs === one.untilMs;
}

/** Certificates without a common name are distinguished by description. */
export function formatHolder({ user, description }: Pick<IssuedCertificate, "user" | "description">): string {
  return user === "" ? `gateway clients${description === "" ? "" : ` ("${description}")`}` : `user "${user}"`;
}

function issueArguments({ user, description }: IssuedCertificate): string {
  if (user !== "") return shellQuote(user);
  return description === "" ? "--no-cn" : `--no-cn --description ${shellQuote(description)}`;
}
