/** Finds the clients that `cert rotate-ca --finish` would cut off. */
import type { CaAnswer, OldClient, OldClients } from "../../../proto/gen/internal/peer.js";
import { truncateForLog } from "../../runtime/client-logging.js";
import { getCommonName } from "../../serving/tls/certificate-names.js";
import { issuedBy } from "./client-check.js";
import type { OpenConnections } from "./open-connections.js";
import { adoptedUsers, caId, hasExpired, normalizeSerial, type TrustDocument } from "./trust-document.js";

/** The refusal travels in a gRPC trailer, whose size clients limit. */
const namesShownMax = 10;

/** Lists this member's clients whose certificates are not from `currentCa`. Returns one more than a refusal shows. */
export function findOldClients(connections: OpenConnections, currentCa: string): OldClients {
  const isCurrent = issuedBy([currentCa]);
  const clients: OldClient[] = [];
  for (const { certificate, hosts } of connections.hostsByCertificate()) {
    if (clients.length > namesShownMax) break;
    if (isCurrent(certificate)) continue;
    const user = truncateForLog(getCommonName(certificate)) ?? "";
    for (const host of hosts) clients.push({ user, serial: normalizeSerial(certificate.serialNumber), host });
  }
  return { clients: clients.slice(0, namesShownMax + 1) };
}

export interface MemberReport {
  /** The member's name, formatted for a message. */
  readonly name: string;
  /** Undefined if the member did not respond. */
  readonly response: Pick<CaAnswer, "oldClients"> | undefined;
}

/**
 * Returns why the rotation must not be finished, or undefined. Lists all reasons at once, because `--force` overrides them all. A member
 * that does not respond counts as a reason, because it may be partitioned and still have clients.
 */
export function describeObstacles(
  document: TrustDocument,
  reports: readonly MemberReport[],
  nowMs: number,
): string | undefined {
  const connected = reports.flatMap(({ response }) => response?.oldClients?.clients ?? []);
  const clients = connected.map(({ user, serial, host }) => `${formatUser(user)} at ${host} (serial ${serial})`);
  const silent = reports.flatMap(({ name, response }) => (response?.oldClients === undefined ? name : []));
  const obstacles = [
    describe(
      "these clients are still connected with certificates of the previous CA",
      clients,
      "install their new certificate and CA files, and restart them",
    ),
    describe(
      "these users have certificates only from the previous CA",
      usersWithOldCertificates(document, nowMs).map((user) => formatUser(truncateForLog(user) ?? "")),
      "issue new ones, or revoke the old ones",
    ),
    describe("these members do not respond, so their clients are unknown", silent, "start or remove them"),
  ].flat();
  if (obstacles.length === 0) return undefined;
  return [...obstacles, "To finish anyway and cut off such clients, use --force."].join("\n");
}

function describe(problem: string, names: readonly string[], remedy: string): readonly string[] {
  const distinct = [...new Set(names)];
  if (distinct.length === 0) return [];
  const more = distinct.length > namesShownMax ? ", ..." : "";
  return [`${problem}: ${distinct.slice(0, namesShownMax).join(", ")}${more}; ${remedy}`];
}

function formatUser(user: string): string {
  return user === "" ? "(no common name)" : JSON.stringify(user);
}

function usersWithOldCertificates(document: TrustDocument, nowMs: number): readonly string[] {
  const { authorities, certificates } = document;
  const current = caId(authorities.current.client);
  const valid = certificates.filter((record) => !record.revoked && !hasExpired(record, nowMs));
  const renewed = new Set(valid.filter(({ ca }) => ca === current).map(({ user }) => user));
  return [...valid.map(({ user }) => user), ...adoptedUsers(document)].filter((user) => !renewed.has(user));
}
