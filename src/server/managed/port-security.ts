/** Decides which certificates the client and peer ports of a managed member accept. */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { isEncrypted } from "../../base/net/sockets.js";
import type { Authorities } from "../../certificates/ca-file.js";
import { unrevoked } from "../../certificates/lifetime.js";
import type { Logger } from "../../runtime/logger.js";
import type { ClientAccess } from "../../serving/grpc/handler-types.js";
import type { Admission } from "../../serving/tls/acceptor.js";
import { getCommonName } from "../../serving/tls/certificate-names.js";
import { TlsDialer } from "../../serving/tls/dialer.js";
import type { ClientIssuer } from "../member/client-certificates.js";
import type { Security } from "../member/tls-setup.js";
import { type ClientCheck, caReplaced, createClientCheck, issuedBy } from "./client-check.js";
import { memberIdOf } from "./files.js";
import { joinProtocol } from "./join-protocol.js";
import type { MemberCertificates } from "./member-certificates.js";
import { OpenConnections } from "./open-connections.js";
import type { TrustDocument } from "./trust-document.js";

/** The parts of the running member that the ports consult. */
export interface AttachedMember {
  trustDocument(): TrustDocument | undefined;
  isMember(id: bigint): boolean;
  isDeleted(user: string): boolean;
  serveJoin(socket: TLSSocket): void;
}

export class PortSecurity {
  readonly security: Security;
  readonly clients: OpenConnections;
  readonly #peers: OpenConnections;
  readonly #certificates: MemberCertificates;
  readonly #allowsPasswords: boolean;
  /** Undefined while the member is opening its data. */
  #member: AttachedMember | undefined;
  #checked: { readonly document: TrustDocument; readonly check: ClientCheck } | undefined;

  constructor(certificates: MemberCertificates, logger: Logger, allowsPasswords: boolean) {
    this.#certificates = certificates;
    this.#allowsPasswords = allowsPasswords;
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
      allowsAnonymous: allowsPasswords,
      revocation: { problem: ([certificate]) => certificate && this.#clientProblem(certificate) },
      onAdmitted: (socket, certificate) => this.clients.add(socket, certificate),
    };
    const admission: Admission = {
      ...common,
      credentials: certificates.credentials.peer,
      onAdmitted: (socket, certificate) => this.#peers.add(socket, certificate),
      withoutCertificate: {
        protocol: joinProtocol,
        serve: (socket) => (this.#member === undefined ? void socket.destroy() : this.#member.serveJoin(socket)),
      },
    };
    const dialer = new TlsDialer({ ...common, credentials: () => admission.credentials, verify: "ca" });
    const issuer: ClientIssuer = {
      issued: () => unrevoked(this.#member?.trustDocument()?.certificates ?? []),
      isCaReplaced: (certificate) => this.#clientProblem(certificate) === caReplaced,
      wasRotated: () => this.#member?.trustDocument()?.rotatedSeconds !== undefined,
      isDeleted: (user) => this.#member?.isDeleted(user) === true,
    };
    this.security = {
      clients,
      peers: { admission, dialer, provenId },
      issuer,
      accessOf: (socket) => accessOf(socket, certificates.ca),
    };
  }

  attach(member: AttachedMember): void {
    this.#member = member;
  }

  /** Closes the connections of certificates that have expired, were revoked, or come from a CA that is no longer trusted. */
  closeRejected(nowMs: number): void {
    this.clients.closeRejected((certificate) =>
      Date.parse(certificate.validTo) < nowMs ? "the certificate has expired" : this.#clientProblem(certificate),
    );
    const { current, previous } = this.#certificates.ca;
    const isTrusted = issuedBy([current.peer, previous?.peer?.cert]);
    // A member has proven its id with its key, which outlasts its certificates. Its connections stay open, so that no request is lost.
    this.#peers.closeRejected((certificate) =>
      this.#member?.isMember(provenId(certificate)) === true || isTrusted(certificate) ? undefined : caReplaced,
    );
  }

  #clientProblem(certificate: X509Certificate): string | undefined {
    const document = this.#member?.trustDocument();
    // Only an https metrics port accepts connections before a joining member has its first snapshot.
    if (document === undefined) return "this member has not received the list of revoked certificates yet";
    if (this.#checked?.document !== document)
      this.#checked = { document, check: createClientCheck(document, this.#allowsPasswords) };
    return this.#checked.check(certificate);
  }
}

/** Only the flags `--insecure-plaintext` and `--password-auth` let a client without a certificate, or with a nameless one of the adopted CA, get this far. */
function accessOf(socket: Socket, { adopted }: Authorities): ClientAccess | undefined {
  if (!isEncrypted(socket)) return "insecure";
  const certificate = (socket as TLSSocket).getPeerX509Certificate();
  if (certificate === undefined) return "password";
  const isNameless = adopted !== undefined && getCommonName(certificate) === undefined;
  return isNameless && issuedBy([adopted.cert])(certificate) ? "password" : undefined;
}

function provenId({ publicKey }: X509Certificate): bigint {
  return memberIdOf(publicKey.export({ type: "spki", format: "der" }));
}
