/**
 * Loads and reloads TLS certificates, keys and CA bundles.
 *
 * All files, including the CA bundle, are reloaded for every handshake so that they can be rotated at runtime. If the new files are
 * incomplete, unreadable or mismatched, the previous credentials stay in use and the reason is logged. At startup, unusable files cause an
 * error before the server opens anything else.
 */
import { constants, type X509Certificate } from "node:crypto";
import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls";
import { decodePem } from "../../base/text/text-encoding.js";
import type { Logger } from "../../runtime/logger.js";
import { type TlsProtocol, TlsRefused } from "./config.js";
import {
  checkPair,
  errorReason,
  type NamedFile,
  type NamedKeyPair,
  parseCertificates,
  readNamed,
} from "./pem-files.js";

export interface CredentialSources {
  readonly pair: NamedKeyPair | undefined;
  /** If undefined, Node's built-in roots are used. */
  readonly ca: NamedFile | undefined;
  readonly protocol: TlsProtocol;
  /** Returns credentials that exist only in memory. The files are then not read, and only appear in messages. */
  readonly contents?: () => PemContents;
}

export interface PemContents {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer;
}

/** The credentials as loaded at one point in time. The same object is used until the files change. */
export interface LoadedCredentials {
  readonly context: SecureContext;
  /** The trusted CA certificates in PEM, or undefined for Node's built-in roots. */
  readonly ca: Buffer | undefined;
  /** The certificates in the certificate file and in the CA file. A list is empty if there is no such file. */
  readonly chain: readonly X509Certificate[];
  readonly trusted: readonly X509Certificate[];
  /** For a certificate that the member signs itself, the Unix time in ms of its first use. Its start date is that of its CA. */
  readonly renewedMs: number | undefined;
  /**
   * Certificate chains that clients have presented, keyed by the fingerprint of the leaf certificate. A resumed TLS session includes only
   * the leaf, so the session is verified against the stored chain. A session cannot be resumed after the credentials are reloaded.
   */
  readonly presentedChains: Map<string, readonly X509Certificate[]>;
}

/** Maximum number of client chains stored for session resumption. */
const presentedChainsMax = 1_000;

interface FileContents {
  readonly cert: Buffer | undefined;
  readonly key: Buffer | undefined;
  readonly ca: Buffer | undefined;
}

/** A certificate, key and CA bundle that are reloaded from their files on every use. */
export class Credentials {
  private readonly sources: CredentialSources;
  private readonly logger: Logger;
  private bytes: FileContents;
  private loaded: LoadedCredentials;
  /** The last reload error. Stored so that a repeated error is logged only once. */
  private lastReloadError: string | undefined;

  /** Throws {@link TlsRefused}. */
  constructor(sources: CredentialSources, logger: Logger) {
    this.sources = sources;
    this.logger = logger;
    this.bytes = this.read();
    this.loaded = this.load(this.bytes);
  }

  /** Reloads the files and returns their credentials, or the last valid credentials if the files are unusable. */
  current(): LoadedCredentials {
    try {
      const bytes = this.read();
      if (sameBytes(bytes, this.bytes)) return this.loaded;
      this.loaded = this.load(bytes);
      this.bytes = bytes;
      this.lastReloadError = undefined;
      if (this.sources.contents === undefined) this.logger.info("reloaded TLS files", { files: this.paths() });
    } catch (error) {
      if (!(error instanceof TlsRefused)) throw error;
      if (error.message !== this.lastReloadError) {
        this.logger.warn("failed to reload TLS files; still using the previous ones", { error: error.message });
      }
      this.lastReloadError = error.message;
    }
    return this.loaded;
  }

  /**
   * Stores a client's certificate chain for session resumption. When `presentedChainsMax` is reached, reloads the credentials. The reload
   * discards the chains and invalidates all sessions, so that no session resumes without its chain.
   */
  remember({ presentedChains }: LoadedCredentials, chain: readonly X509Certificate[]): void {
    const [first] = chain;
    if (first !== undefined) presentedChains.set(first.fingerprint256, chain);
    if (presentedChains.size >= presentedChainsMax && presentedChains === this.loaded.presentedChains)
      this.loaded = this.load(this.bytes);
  }

  private read(): FileContents {
    const { pair, ca, contents } = this.sources;
    if (contents !== undefined) return contents();
    return {
      cert: pair === undefined ? undefined : readNamed(pair.cert),
      key: pair === undefined ? undefined : readNamed(pair.key),
      ca: ca === undefined ? undefined : readNamed(ca),
    };
  }

  private load(bytes: FileContents): LoadedCredentials {
    const [cert, key, ca] = [bytes.cert, bytes.key, bytes.ca].map(toUtf8);
    const { pair, ca: caFile, protocol } = this.sources;
    if (pair !== undefined && cert !== undefined && key !== undefined) {
      const leaf = checkPair(pair, { cert, key });
      this.warnIfOutsideValidity(pair.cert, leaf.validFrom, leaf.validTo);
    }
    const chain = pair === undefined || cert === undefined ? [] : parseCertificates(pair.cert, cert);
    const trusted = caFile === undefined || ca === undefined ? [] : parseCertificates(caFile, ca);
    const renewedMs = this.sources.contents === undefined ? undefined : Date.now();
    const options = { ...secureOptions(protocol), ...definedOptions({ cert, key, ca }) };
    try {
      return { context: createSecureContext(options), ca, chain, trusted, renewedMs, presentedChains: new Map() };
    } catch (error) {
      throw new TlsRefused(`failed to set up TLS with ${this.paths().join(", ")}: ${errorReason(error)}`);
    }
  }

  /**
   * Warns if the certificate is outside its validity period. As in etcd, the certificate is still used, because not every client verifies
   * it.
   */
  private warnIfOutsideValidity({ flag, path }: NamedFile, validFrom: string, validTo: string): void {
    const now = Date.now();
    if (Date.parse(validFrom) <= now && now <= Date.parse(validTo)) return;
    this.logger.warn("certificate is expired or not yet valid", {
      file: `${flag}=${path}`,
      "valid-from": validFrom,
      "valid-to": validTo,
    });
  }

  private paths(): readonly string[] {
    const { pair, ca } = this.sources;
    return [pair?.cert, pair?.key, ca].flatMap((file) => (file === undefined ? [] : [`${file.flag}=${file.path}`]));
  }
}

/**
 * Converts to UTF-8 without a byte order mark. OpenSSL cannot read UTF-16, and does not find a PEM block that follows a byte order mark.
 */
function toUtf8(bytes: Buffer | undefined): Buffer | undefined {
  return bytes === undefined ? undefined : Buffer.from(decodePem(bytes));
}

function definedOptions({ cert, key, ca }: FileContents): SecureContextOptions {
  return {
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
    ...(ca === undefined ? {} : { ca }),
  };
}

function sameBytes(one: FileContents, other: FileContents): boolean {
  return isSame(one.cert, other.cert) && isSame(one.key, other.key) && isSame(one.ca, other.ca);
}

function isSame(one: Buffer | undefined, other: Buffer | undefined): boolean {
  return one === undefined || other === undefined ? one === other : one.equals(other);
}

/**
 * The default TLS 1.3 suites, all of which are secure. In etcd, the cipher suite flag does not affect TLS 1.3, because Go does not allow
 * configuring TLS 1.3 suites.
 */
const suites13 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/**
 * The default TLS 1.2 suites: ECDHE with AEAD, because the other suites are broken or weak. Flags can enable older ciphers, but not RC4 or
 * 3DES.
 */
const suites12 = ["AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305"].flatMap((cipher) => [
  `ECDHE-ECDSA-${cipher}`,
  `ECDHE-RSA-${cipher}`,
]);

/** Returns the protocol options for all handshakes, both incoming and outgoing. */
export function secureOptions({ minVersion, maxVersion, ciphers }: TlsProtocol): SecureContextOptions {
  const named13 = ciphers.filter((cipher) => cipher.startsWith("TLS_"));
  const named12 = ciphers.filter((cipher) => !cipher.startsWith("TLS_"));
  const with13 = named13.length > 0 ? named13 : suites13;
  const with12 = ciphers.length > 0 ? named12 : suites12;
  return {
    minVersion,
    maxVersion,
    ciphers: [...(maxVersion === "TLSv1.3" ? with13 : []), ...(minVersion === "TLSv1.2" ? with12 : [])].join(":"),
    secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
    // OpenSSL needs a session ID context to resume sessions that use client certificates.
    sessionIdContext: "litecd",
    // As in Go, trust every certificate in the CA file, even an intermediate signed by another CA.
    allowPartialTrustChain: true,
  };
}
