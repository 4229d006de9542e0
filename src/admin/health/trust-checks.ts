/** The `doctor` checks of CA rotations, revocation lists and client certificates. */
import { memberName } from "../members/member-name.js";
import { type Check, formatUtc, found, listed, metricOf, noFindings, skipped } from "./check-support.js";
import { formatHolder, isSame, listCertificatesInUse, reportedCertificates } from "./client-certificates.js";
import { type Facts, type Finding, knownValue, type MemberFacts, type Outcome } from "./types.js";

const restartAdvice = "Go clients, such as kube-apiserver, read the CA file only once";

function rotationOpen({ trust }: Facts): Outcome {
  if (trust === undefined) return noFindings;
  if (trust.kind === "unknown") return skipped(trust);
  const { rotationStartedSeconds, certificates, adoptedUsers } = trust.value;
  if (rotationStartedSeconds === 0n) return noFindings;
  const valid = certificates.filter(({ revoked }) => !revoked);
  const renewed = new Set(valid.filter(({ previousCa }) => !previousCa).map(formatHolder));
  const holders = [...valid, ...adoptedUsers.map((user) => ({ user, description: "" }))];
  const waiting = [...new Set(holders.map(formatHolder))].filter((holder) => !renewed.has(holder));
  const reissue = waiting.length === 0 ? "" : `Run 'litectl cert issue' for ${listed(waiting)}. `;
  return found({
    level: "warning",
    what: `The CA rotation that started on ${formatUtc(Number(rotationStartedSeconds) * 1_000)} is not finished`,
    meaning:
      "The members still accept the certificates that 'litectl cert list' shows as previous-ca, and the CAs cannot be rotated again.",
    help:
      `${reissue}When all clients have their new files, restart them: ${restartAdvice}. ` +
      "Then run 'litectl cert rotate-ca --finish'.",
  });
}

function clientsCutOff({ members }: Facts): Outcome {
  const names = members.filter((member) => (metricOf(member, "litecd_clients_cut_off") ?? 0) > 0).map(memberName);
  if (names.length === 0) return noFindings;
  return found({
    level: "warning",
    what: `Clients of ${listed(names)} cannot connect, probably since a CA rotation`,
    meaning: `Their certificates or CA files are not from the current CA. The log lines "closed a connection" and "rejected connection" have their addresses.`,
    help: `Run 'litectl cert issue USER --overwrite', install the new files, and restart the clients: ${restartAdvice}.`,
  });
}

function clientCertificateExpires({ trust, members, ownCertificate: own, nowMs }: Facts): Outcome {
  const reporters = members.map((member) => ({
    name: memberName(member),
    // The check `certificate-expires` reports the certificate that `doctor` connects with.
    certificates: (member.metrics.kind === "known" ? reportedCertificates(member.metrics.value) : []).filter(
      (one) => own === undefined || !isSame(one)(own),
    ),
  }));
  const inUse = listCertificatesInUse(knownValue(trust), reporters, nowMs);
  const meaning = "After expiry, clients that use this certificate cannot connect.";
  const { findings } = found(...inUse.map(({ level, what, help }) => level && { level, what, meaning, help }));
  return { findings, unseen: trust?.kind === "unknown" ? skipped(trust).unseen : [] };
}

export function unusableLists({ metrics }: Pick<MemberFacts, "metrics">, member: string): readonly Finding[] {
  const lists = knownValue(metrics)?.byLabel("litecd_revocation_list_unusable", "use") ?? [];
  return [...lists]
    .filter(([, value]) => value === 1)
    .map(([use]) => ({
      level: "critical",
      member,
      what: `The revocation list of ${member} (--${use}-crl-file) cannot be read or is invalid`,
      meaning: `The member refuses every new ${use} connection, and would not start again.`,
      help: "Repair the file. The member reloads it by itself, so do not restart it.",
    }));
}

function revocationLists({ members }: Facts): Outcome {
  return found(...members.flatMap((member) => unusableLists(member, memberName(member))));
}

export const trustChecks: readonly Check[] = [
  { name: "ca-rotation-open", needs: "more", run: rotationOpen },
  { name: "revocation-list", needs: "more", run: revocationLists },
  { name: "clients-cut-off", needs: "more", run: clientsCutOff },
  { name: "client-certificate-expires", needs: "more", run: clientCertificateExpires },
];
