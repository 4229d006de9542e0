/** Tracks the TLS connections of a port, so that a certificate that is no longer accepted also loses the connections that it has opened. */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { formatRemoteAddress, plainAddress } from "../../base/net/sockets.js";
import type { Logger } from "../../runtime/logger.js";

interface CertificateHosts {
  readonly certificate: X509Certificate;
  readonly hosts: Set<string>;
}

export class OpenConnections {
  readonly #logger: Logger;
  readonly #certificates = new Map<Socket, X509Certificate>();
  readonly #closing = new Set<string>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  add(socket: Socket, certificate: X509Certificate): void {
    this.#certificates.set(socket, certificate);
    socket.once("close", () => this.#certificates.delete(socket));
  }

  /** Returns the certificate of the TCP connection from `remote`, an address and port. */
  certificateOf(remote: string): X509Certificate | undefined {
    for (const [socket, certificate] of this.#certificates) {
      if (socket.remoteAddress !== undefined && formatRemoteAddress(socket) === remote) return certificate;
    }
    return undefined;
  }

  /** Returns each certificate that is in use, with the IP addresses of its connections. */
  hostsByCertificate(): readonly CertificateHosts[] {
    const used = new Map<string, CertificateHosts>();
    for (const [{ remoteAddress = "unix" }, certificate] of this.#certificates) {
      const entry = used.get(certificate.fingerprint256) ?? { certificate, hosts: new Set<string>() };
      entry.hosts.add(plainAddress(remoteAddress));
      used.set(certificate.fingerprint256, entry);
    }
    return [...used.values()];
  }

  /** Whether the TCP connection from `remote` was rejected, but may still have calls to process. */
  isClosing(remote: string): boolean {
    return this.#closing.has(remote);
  }

  /** Closes each connection for whose certificate `problem` returns a reason. */
  closeRejected(problem: (certificate: X509Certificate) => string | undefined): void {
    for (const [socket, certificate] of this.#certificates) {
      const reason = problem(certificate);
      if (reason === undefined) continue;
      const remote = formatRemoteAddress(socket);
      this.#logger.info("closed a connection", { "remote-addr": remote, reason });
      if (socket.remoteAddress !== undefined) this.#closing.add(remote);
      socket.once("close", () => this.#closing.delete(remote));
      this.#certificates.delete(socket);
      socket.destroy();
    }
  }
}
