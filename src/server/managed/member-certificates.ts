/**
 * A managed member's own certificates. The member signs them with the CA keys in its data directory, at every start and after half of their
 * validity. Renewal therefore needs no other member and no valid certificate. The certificates exist only in memory, so it needs no disk
 * space either.
 *
 * An adopted CA signs the certificate of the client port, for as long as that CA is valid. The chain then ends with a bridge from the
 * cluster's own client CA, so that clients may trust either. A bridge in the other direction would violate a path length of 0.
 */
import { X509Certificate } from "node:crypto";
import { Mutex } from "../../base/async/mutex.js";
import { adoptedCa, type CaFile, caFilePath, currentCa, type PerCa } from "../../certificates/ca-file.js";
import { crossSign, issueCertificate, publicKeyOf } from "../../certificates/issue.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { Credentials, type PemContents } from "../../serving/tls/certificate-reload.js";
import type { ServerConfig } from "../config/config.js";
import type { ManagedConfig } from "./config.js";
import { expirySeconds } from "./trust-document.js";

export interface CertificateOptions {
  readonly config: ServerConfig;
  readonly managed: Pick<ManagedConfig, "hosts" | "certificateValidityMs">;
  /** The member's private key. */
  readonly key: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Issued {
  readonly ca: CaFile;
  readonly atMs: number;
  /** When the adopted CA or one of its issuers expires. */
  readonly adoptedUntilMs: number;
  readonly contents: PerCa<PemContents>;
}

export class MemberCertificates {
  readonly credentials: PerCa<Credentials>;
  readonly #options: CertificateOptions;
  readonly #issuing = new Mutex();
  #issued: Issued;

  static async open(options: CertificateOptions, ca: CaFile): Promise<MemberCertificates> {
    return new MemberCertificates(options, await issue(options, ca));
  }

  private constructor(options: CertificateOptions, issued: Issued) {
    this.#options = options;
    this.#issued = issued;
    this.credentials = { peer: this.#createCredentials("peer"), client: this.#createCredentials("client") };
  }

  /** The CAs that are in use. */
  get ca(): CaFile {
    return this.#issued.ca;
  }

  /** Switches to other CAs. Existing connections are not affected. */
  install(ca: CaFile): Promise<void> {
    return this.#issuing.run(async () => {
      this.#issued = await issue(this.#options, ca);
    });
  }

  /** Renews the certificates if half of their validity has passed, if the clock was set back by as much, or if the adopted CA has expired. */
  renewIfDue(): Promise<void> {
    const { clock, logger, managed } = this.#options;
    return this.#issuing.run(async () => {
      const [nowMs, { atMs, adoptedUntilMs }] = [clock.wallMs(), this.#issued];
      const isSameIssuer = nowMs < adoptedUntilMs === atMs < adoptedUntilMs;
      if (isSameIssuer && Math.abs(nowMs - atMs) < managed.certificateValidityMs / 2) return;
      this.#issued = await issue(this.#options, this.ca);
      const { validTo } = new X509Certificate(this.#issued.contents.peer.cert);
      logger.info("renewed this member's certificates", { "valid-to": new Date(validTo).toISOString() });
    });
  }

  #createCredentials(side: keyof PerCa<unknown>): Credentials {
    const { config, logger } = this.#options;
    const file = { flag: `${side} CA`, path: caFilePath(config.dataDir) };
    const contents = (): PemContents => this.#issued.contents[side];
    return new Credentials(
      { pair: { cert: file, key: file }, ca: file, protocol: config.clientTls.protocol, contents },
      logger,
    );
  }
}

async function issue(options: CertificateOptions, ca: CaFile): Promise<Issued> {
  const { key, managed, clock } = options;
  const atMs = clock.wallMs();
  const adoptedChain = ca.adopted === undefined ? [] : [ca.adopted.cert, ...ca.adopted.issuers];
  const adoptedUntilMs = Math.min(...adoptedChain.map(expirySeconds)) * 1000;
  const forSide = async (side: keyof PerCa<unknown>): Promise<PemContents> => {
    const [own, previous] = [currentCa(ca, side), ca.previous?.[side]];
    const foreign = side === "client" ? adoptedChain : [];
    const root = atMs < adoptedUntilMs ? foreign.at(-1) : undefined;
    const issuer = (root !== undefined && adoptedCa(ca)) || own;
    const links = root === undefined ? [] : [...foreign.slice(0, -1), await crossSign(own, root)];
    const cert = await issueCertificate(issuer, {
      publicKey: publicKeyOf(key),
      commonName: undefined,
      hosts: managed.hosts,
      usages: side === "peer" ? ["server", "client"] : ["server"],
      // Valid as early as the CA, so that other machines accept the certificate even if this member's clock is ahead.
      notBeforeMs: Date.parse(new X509Certificate(issuer.cert).validFrom),
      notAfterMs: Math.ceil((atMs + managed.certificateValidityMs) / 1000) * 1000,
    });
    return {
      cert: Buffer.from([cert, ...links, previous?.bridge].join("")),
      key: Buffer.from(key),
      ca: Buffer.from([own.cert, previous?.cert, ...foreign].join("")),
    };
  };
  return { ca, atMs, adoptedUntilMs, contents: { peer: await forSide("peer"), client: await forSide("client") } };
}
