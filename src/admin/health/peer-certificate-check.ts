/**
 * The `doctor` check that names the wrong certificate when members cannot connect. A rejection involves two members, and either can be at
 * fault: the member that presents the certificate, or the member whose CA file, revocation list or clock rejects it.
 */
import type { RejectionReason } from "../../base/net/certificate-rejections.js";
import { commonName } from "../members/certificates.js";
import { memberName } from "../members/member-name.js";
import type { Metrics } from "../members/parse-metrics.js";
import { type Check, formatUtc, found, isResponding, listed } from "./check-support.js";
import { type Evidence, findEvidence, isWorking, peerPorts, reportedRejections } from "./peer-certificate-evidence.js";
import type { Facts, Fetched, Finding, MemberFacts, Outcome } from "./types.js";

/** The member at fault, and the evidence against it. All of the evidence has the same reason. */
interface Fault {
  readonly member: MemberFacts;
  /** "certificate" if the member presents a wrong certificate, and "verifier" if it rejects correct certificates. */
  readonly kind: "certificate" | "verifier";
  readonly evidence: [Evidence, ...Evidence[]];
}

type Wording = Pick<Finding, "what" | "help">;

function peerCertificate(facts: Facts): Outcome {
  return found(
    ...findFaults(facts).map((fault): Finding => {
      const { member } = fault;
      const { what, help } =
        fault.kind === "certificate" ? describeCertificate(fault, facts) : describeVerifier(fault, facts);
      return {
        level: isWorking(member) || member.isLearner ? "warning" : "critical",
        member: memberName(member),
        what,
        meaning: isWorking(member)
          ? "New peer connections fail. The member loses contact with the cluster when its remaining connections close."
          : "The member cannot connect to its peers, so it serves no clients and does not count towards the quorum.",
        help: facts.isManaged === true ? managedHelp : help,
      };
    }),
  );
}

const managedHelp =
  "Members of a cluster created with 'litecd init' renew their own certificates, so check the member's clock, --advertise and log. If its data " +
  "directory belongs to another cluster or is damaged, empty the directory and start the member with 'litecd join'.";

function findFaults(facts: Facts): readonly Fault[] {
  const all = findEvidence(facts.members, facts.nowMs);
  const faults = new Map<string, Fault>();
  for (const evidence of all.filter((one) => !isExplained(one, all))) {
    const { of, by, reason, role } = evidence;
    const [kind, member] =
      by !== undefined && isVerifierAtFault(evidence, all, facts)
        ? (["verifier", by] as const)
        : (["certificate", of] as const);
    const key = `${member.id} ${kind} ${reason === "address" ? "host" : reason} ${reason === "usage" && role === "server"}`;
    const fault = faults.get(key);
    if (fault === undefined) faults.set(key, { member, kind, evidence: [evidence] });
    else fault.evidence.push(evidence);
  }
  return [...faults.values()];
}

/** Whether more specific evidence accounts for a closed connection, or for a rejected caller that could not be identified. */
function isExplained({ of, by, reason, role }: Evidence, all: readonly Evidence[]): boolean {
  if (role === "separate-client")
    return all.some(
      (other) => other.of !== of && other.reason === reason && other.by === by && other.role === "server",
    );
  return (
    reason === "by-peer" &&
    all.some((other) => other.of === of && other.reason !== "by-peer" && (other.by ?? by) === by)
  );
}

function isVerifierAtFault({ of, by, reason, role }: Evidence, all: readonly Evidence[], facts: Facts): boolean {
  if (by === undefined || reason === "host" || reason === "address" || reason === "usage") return false;
  if (all.some((other) => other.of === of && other.reason === reason && other.by === undefined)) return false;
  // The certificate is valid by this machine's clock, so a different date must come from the verifier's clock or CA file.
  if ((reason === "expired" || reason === "not-yet-valid") && role !== "separate-client" && peerPorts(of).length > 0)
    return expiredIssuer(of, facts) === undefined;
  // Otherwise the minority is at fault: a member that rejects every other healthy member.
  const { members } = facts;
  const healthy = members.filter(members.some(isWorking) ? isWorking : isResponding);
  const others = healthy.filter((member) => member !== by);
  const rejectsAll = others.every((member) => all.some((other) => other.by === by && other.of === member));
  return others.includes(of) && rejectsAll && (others.length > 1 || !healthy.includes(by));
}

function expiredIssuer(member: MemberFacts, { nowMs }: Facts) {
  return peerPorts(member)[0]
    ?.chain.slice(1)
    .find(({ validTo }) => Date.parse(validTo) < nowMs);
}

function names(members: readonly (MemberFacts | undefined)[]): readonly string[] {
  return [...new Set(members.flatMap((member) => (member === undefined ? [] : [memberName(member)])))];
}

/** The problem of a certificate, for when its contents are not available. */
const problems: Readonly<Record<RejectionReason, string>> = {
  expired: "has expired",
  "not-yet-valid": "is not valid yet",
  "unknown-ca": "was issued by a CA that is not in --peer-trusted-ca-file",
  host: "does not list the host of the member's peer URL",
  address: "does not list the address that the member connects from",
  usage: "lacks the extended key usage serverAuth or clientAuth",
  name: "has a name that --peer-cert-allowed-cn or --peer-cert-allowed-hostname does not allow",
  revoked: "is revoked in --peer-crl-file",
  invalid: "fails verification",
  "by-peer": "is rejected",
};

const replace = "The member loads the new certificate and key without a restart.";

const remedies: Readonly<Record<RejectionReason, string>> = {
  expired: `Replace the certificate with a renewed one. ${replace}`,
  "not-yet-valid":
    "Check the clock of the machine that issued the certificate. Issue the certificate again, or wait until it is valid.",
  "unknown-ca": `Issue the certificate from the CA that the other members trust, or add its CA to their --peer-trusted-ca-file. ${replace}`,
  host: `Issue a certificate whose subject alternative names include the host of the peer URL and the address that the member connects from. ${replace}`,
  address:
    "If the certificate lists host names, a DNS record is probably missing or wrong: on the other members' machines, 'getent hosts NAME' " +
    "must print that address, which they log. Otherwise, issue a certificate whose subject alternative names include it. Behind NAT, start the " +
    "other members with --peer-skip-client-san-verification instead.",
  usage: `Issue a certificate with both extended key usages, serverAuth and clientAuth. ${replace}`,
  name: "Issue a certificate with an allowed name, or add its name to that flag on the other members and restart them.",
  revoked: `Issue a new certificate with a new key. ${replace}`,
  invalid: "The logs of the other members give the reason.",
  "by-peer": "The logs of the other members give the reason.",
};

function describeCertificate({ member, evidence }: Fault, facts: Facts): Wording {
  const [first] = evidence;
  const isSeparate = evidence.every(({ role }) => role === "separate-client");
  const file = isSeparate
    ? `The peer client certificate of ${memberName(member)} (--peer-client-cert-file, or else --peer-cert-file)`
    : `The peer certificate of ${memberName(member)}${facts.isManaged === true ? "" : " (--peer-cert-file)"}`;
  const detail = isSeparate && first.reason !== "usage" ? undefined : describeDefect(first, facts);
  const verifiers = names(evidence.map(({ by }) => by));
  const rejection =
    verifiers.length === 0 ? "" : `; ${listed(verifiers)} ${verifiers.length === 1 ? "rejects" : "reject"} it`;
  const caution = first.isGuess === true ? "This is the likely cause; the other members' logs confirm it. " : "";
  return { what: `${file} ${detail ?? problems[first.reason]}${rejection}`, help: caution + remedies[first.reason] };
}

/** Describes a defect with the details of the certificate. Returns undefined if the peer port could not be read. */
function describeDefect({ of, reason, role, url, isGuess }: Evidence, facts: Facts): string | undefined {
  if (reason === "usage") return `lacks the extended key usage ${role === "server" ? "serverAuth" : "clientAuth"}`;
  const ports = peerPorts(of);
  const port = ports.find((one) => one.url === url) ?? ports[0];
  if (port === undefined) return undefined;
  const { validFrom, validTo, issuer, subject, subjectAltName, serialNumber } = port.leaf;
  const hosts = subjectAltName?.replaceAll(/(^|, )(?:DNS|IP Address):/g, "$1") ?? "no host";
  const ca = `the CA "${commonName(issuer) ?? ""}"`;
  switch (reason) {
    case "expired": {
      const expiredCa = Date.parse(validTo) < facts.nowMs ? undefined : expiredIssuer(of, facts);
      if (expiredCa === undefined) return `expired on ${formatUtc(Date.parse(validTo))}`;
      return `depends on the CA "${commonName(expiredCa.subject) ?? ""}", which expired on ${formatUtc(Date.parse(expiredCa.validTo))}`;
    }
    case "not-yet-valid":
      return `is not valid until ${formatUtc(Date.parse(validFrom))}`;
    case "unknown-ca":
      return isGuess === true
        ? `was issued by ${ca}, whose key differs from that of the other members' CA`
        : `was issued by ${ca}, which the other members do not trust`;
    case "host":
      return `is valid for ${hosts}, but the member's peer URL is ${port.url}`;
    case "address":
      return `is valid for ${hosts}, but the member connects from another address`;
    case "name":
      return isGuess === true
        ? `has the common name "${commonName(subject) ?? ""}", unlike those of the other members, so --peer-cert-allowed-cn may exclude it`
        : `has the common name "${commonName(subject) ?? ""}", and --peer-cert-allowed-cn or --peer-cert-allowed-hostname does not allow it`;
    case "revoked":
      return `has the serial number ${serialNumber.toLowerCase()}, which --peer-crl-file revokes`;
    case "invalid":
    case "by-peer":
      return undefined;
  }
}

const reload = "litecd reloads the file by itself; etcd needs a restart.";

function describeVerifier({ member, evidence }: Fault, { isManaged }: Facts): Wording {
  const name = memberName(member);
  const [{ reason, of }] = evidence;
  const owners = names(evidence.map((one) => one.of));
  const certificates = `the peer certificate${owners.length === 1 ? "" : "s"} of ${listed(owners)}`;
  switch (reason) {
    case "unknown-ca": {
      const ca = commonName(peerPorts(of)[0]?.leaf.issuer);
      return {
        what: `The peer CA file of ${name}${isManaged === true ? "" : " (--peer-trusted-ca-file)"} lacks the CA ${ca === undefined ? "" : `"${ca}" `}that issued ${certificates}`,
        help: `Copy the CA file from another member to ${name}. ${reload}`,
      };
    }
    case "expired":
    case "not-yet-valid":
      return {
        what: `${name} rejects ${certificates} as ${reason.replaceAll("-", " ")}, although the dates are valid by this machine's clock`,
        help: `Check the clock of ${name}, and the dates of the CA in its --peer-trusted-ca-file.`,
      };
    case "name":
      return {
        what: `The allowed names of ${name} (--peer-cert-allowed-cn or --peer-cert-allowed-hostname) exclude ${certificates}`,
        help: `Restart ${name} with the same allowed names as the other members.`,
      };
    case "revoked":
      return {
        what: `The revocation list of ${name} (--peer-crl-file) revokes ${certificates}`,
        help: `Give ${name} the same revocation list as the other members, or replace the revoked certificates.`,
      };
    case "host":
    case "address":
    case "usage":
    case "invalid":
    case "by-peer":
      return {
        what: `${name} rejects ${certificates}`,
        help:
          `The log of ${name} gives the reason. Compare its --peer-trusted-ca-file, --peer-cert-allowed-cn, ` +
          "--peer-cert-allowed-hostname, --peer-crl-file and clock with those of the other members.",
      };
  }
}

/**
 * Returns the rejections that one endpoint reports, for when the member list is unavailable. One side's view does not show which member is
 * at fault, so the findings name both.
 */
export function rejectionsAtEndpoint(endpoint: string, metrics: Fetched<Metrics>): readonly Finding[] {
  const all = reportedRejections(metrics);
  const distinct = new Map(all.map((one) => [`${one.remote} ${one.reason}`, one]));
  return [...distinct.values()].map(({ remote, reason }) => {
    const other = remote === "unknown" ? "a caller" : `member ${remote}`;
    return {
      level: "critical",
      what:
        reason === "by-peer"
          ? `The peer certificate of the member at ${endpoint} is rejected by ${other}`
          : `The member at ${endpoint} rejects the peer certificate of ${other}, which ${problems[reason]}`,
      meaning: "The two members cannot connect.",
      help: `${remedies[reason]} If the certificate is correct, check the CA file and the clock of the member that rejects it.`,
    };
  });
}

export const peerCertificateCheck: Check = { name: "peer-certificate", needs: "more", run: peerCertificate };
