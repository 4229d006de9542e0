/** Decides which certificates the client and peer ports of a managed member accept. */
import { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import type { Logger } from "../../runtime/logger.js";
import type { Admission } from "../../serving/tls/acceptor.js";
import { TlsDialer } from "../../serving/tls/dialer.js";
import type { Security } from "../member/tls-setup.js";
import { memberIdOf } from "./files.js";
import { joinProtocol } from "./join-protocol.js";
import type { MemberCertificates } from "./member-certificates.js";
import { OpenConnections } from "./open-connections.js";
import { normalizeSerial, type TrustDocument } from "./trust-document.js";

/** The parts of the running member that the ports consult. */
export interface PortAuthority {
  trustDocument(): TrustDocument | undefined;
  isMember(id: bigint): boolean;
  serveJoin(socket: TLSSocket): void;
}

export class PortSecurity {
  readonly security: Security;
  readonly clients: OpenConnections;
  readonly #peers: OpenConnections;
  readonly #certificates: MemberCertificates;
  /** Undefined while the member is opening its data. */
  #authority: PortAuthority | undefined;
  #revoked: { readonly document: TrustDocument | undefined; readonly serials: ReadonlySet<string> } | undefined;

  constructor(certificates: MemberCertificates, logger: Logger) {
    this.#certificates = certificates;
    this.clients = new OpenConnections(logger);
    this.#peers = new OpenConnections(logger);
    // Peers are identified by their keys, so their source addresses are not checked. NAT and slow DNS updates would fail that check.
    const common = {
      requireCertificate: true,
      rule: { kind: "any" },
      revocation: undefined,
      names: undefined,
    } as const;
    const clients: Admission = {
      ...common,
      credentials: certificates.credentials.client,
      revocation: { problem: ([certificate]) => certificate && this.#revocationProblem(certificate) },
      onAdmitted: (socket, certificate) => this.clients.add(socket, certificate),
    };
    const admission: Admission = {
      ...common,
      credentials: certificates.credentials.peer,
      onAdmitted: (socket, certificate) => this.#peers.add(socket, certificate),
      withoutCertificate: {
        protocol: joinProtocol,
        serve: (socket) => (this.#authority === undefined ? void socket.destroy() : this.#authority.serveJoin(socket)),
      },
    };
    const dialer = new TlsDialer({ ...common, credentials: () => admission.credentials, verify: "ca" });
    this.security = { clients, peers: { admission, dialer, provenId } };
  }

  attach(authority: PortAuthority): void {
    this.#authority = authority;
  }

  /** Closes the connections of certificates that have expired, were revoked, or come from a CA that is no longer trusted. */
  closeRejected(nowMs: number): void {
    const { current, previous } = this.#certificates.ca;
    const isTrustedClient = issuedBy([current.client, previous?.client.cert]);
    const isTrustedPeer = issuedBy([current.peer, previous?.peer?.cert]);
    const replaced = "the certificate's CA was replaced";
    this.clients.closeRejected((certificate) => {
      if (Date.parse(certificate.validTo) < nowMs) return "the certificate has expired";
      return isTrustedClient(certificate) ? this.#revocationProblem(certificate) : replaced;
    });
    // A member has proven its id with its key, which outlasts its certificates. Its connections stay open, so that no request is lost.
    this.#peers.closeRejected((certificate) =>
      isTrustedPeer(certificate) || this.#authority?.isMember(provenId(certificate)) === true ? undefined : replaced,
    );
  }

  #revocationProblem({ serialNumber }: X509Certificate): string | undefined {
    const document = this.#authority?.trustDocument();
    if (this.#revoked === undefined || this.#revoked.document !== document) {
      const revoked = document?.certificates.filter((record) => record.revoked) ?? [];
      this.#revoked = { document, serials: new Set(revoked.map(({ serial }) => serial)) };
    }
    const serial = normalizeSerial(serialNumber);
    return this.#revoked.serials.has(serial) ? `certificate serial ${serial} revoked` : undefined;
  }
}

function provenId({ publicKey }: X509Certificate): bigint {
  return memberIdOf(publicKey.export({ type: "spki", format: "der" }));
}

/** Returns a test for the issuer of a verified certificate. The result is cached, because verifying a signature takes about 0.1 ms. */
export function issuedBy(cas: readonly (string | undefined)[]): (certificate: X509Certificate) => boolean {
  const issuers = cas.flatMap((ca) => (ca === undefined ? [] : [new X509Certificate(ca)]));
  const results = new Map<string, boolean>();
  return (certificate) => {
    const { fingerprint256 } = certificate;
    const result = results.get(fingerprint256) ?? issuers.some(({ publicKey }) => certificate.verify(publicKey));
    results.set(fingerprint256, result);
    return result;
  };
}
