/**
 * TLS of a server: from what it is configured with to what its ports and its calls to other members use.
 *
 * Files are read again for every handshake, the roots included, so that they can be replaced while the server runs.
 * Files that are half written, unreadable or do not belong together change nothing: the credentials of before stay in
 * use, and the log says why. At the start they are an error, before anything else is opened.
 */
import { constants, type X509Certificate } from "node:crypto";
import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls";
import { decodeText } from "../../base/text.js";
import type { Logger } from "../runtime/logger.js";
import type { Admission } from "./acceptor.js";
import { systemNames } from "./address-check.js";
import { TlsDialer } from "./dialer.js";
import {
  certificatesIn,
  checkPair,
  type KeyPairFiles,
  type NamedFile,
  type NamedKeyPair,
  namedCa,
  namedCrl,
  namedPair,
  readNamed,
  reasonOf,
  type TlsConfig,
  type TlsIdentity,
  type TlsProtocol,
  TlsRefused,
} from "./files.js";
import { RevocationList } from "./revocation.js";
import { selfSignedPair } from "./self-signed.js";

export interface OpenTlsOptions {
  /** Where a certificate is kept that the server makes itself. */
  readonly directory: string;
  /** Names and addresses that the ports can be reached by. */
  readonly hosts: readonly string[];
  readonly logger: Logger;
}

export interface OpenedTls {
  /** Undefined without a certificate, which serving needs. */
  readonly admission: Admission | undefined;
  readonly dialer: TlsDialer;
}

/** Reads all files, and makes the certificate if that is asked for. Rejects with TlsRefused. */
export async function openTls(config: TlsConfig, options: OpenTlsOptions): Promise<OpenedTls> {
  const { side, identity, callerIdentity, nameRule: rule, protocol } = config;
  const { logger } = options;
  const files = identity === undefined ? undefined : await filesOf(identity, options);
  const crl = namedCrl(config);
  const revocation = crl === undefined ? undefined : new RevocationList(crl, logger);
  const ca = namedCa(config);
  const pair = files === undefined ? undefined : namedPair(side, files);
  const credentials = new Credentials({ pair, ca, protocol }, logger);
  const callers =
    callerIdentity === undefined
      ? credentials
      : new Credentials({ pair: namedPair("caller", callerIdentity), ca, protocol }, logger);
  const verify = identity?.kind === "selfSigned" ? "nobody" : "authority";
  const names = side === "peer" && !config.skipAddressCheck ? systemNames : undefined;
  const { requireCertificate } = config;
  return {
    admission: files === undefined ? undefined : { credentials, requireCertificate, rule, revocation, names },
    dialer: new TlsDialer({ credentials: () => callers, verify, rule, revocation }),
  };
}

const plainProtocol: TlsProtocol = { minVersion: "TLSv1.2", maxVersion: "TLSv1.3", ciphers: [] };

/** For members without any TLS settings: certificates of others are checked against Node's own list of roots. */
export function defaultDialer(logger: Logger): TlsDialer {
  let loaded: Credentials | undefined;
  const credentials = (): Credentials =>
    (loaded ??= new Credentials({ pair: undefined, ca: undefined, protocol: plainProtocol }, logger));
  return new TlsDialer({ credentials, verify: "authority", rule: { kind: "any" }, revocation: undefined });
}

async function filesOf(identity: TlsIdentity, options: OpenTlsOptions): Promise<KeyPairFiles> {
  switch (identity.kind) {
    case "files":
      return identity;
    case "selfSigned":
      return selfSignedPair({ ...options, validityYears: identity.validityYears });
  }
}

export interface CredentialSources {
  readonly pair: NamedKeyPair | undefined;
  /** Undefined is Node's own list of roots. */
  readonly ca: NamedFile | undefined;
  readonly protocol: TlsProtocol;
}

/** The credentials of one moment. It is the same object until they change. */
export interface LoadedCredentials {
  readonly context: SecureContext;
  /** The roots in PEM; undefined for Node's own list. */
  readonly ca: Buffer | undefined;
  /**
   * The certificates that clients have shown, by the fingerprint of the first. A client that takes up its session again
   * brings that one alone, and is checked as if it had shown all. Sessions do not outlive the credentials.
   */
  readonly shown: Map<string, readonly X509Certificate[]>;
}

/** So many clients may come back to their sessions. */
const shownMax = 1_000;

interface Bytes {
  readonly cert: Buffer | undefined;
  readonly key: Buffer | undefined;
  readonly ca: Buffer | undefined;
}

/** Certificate, key and roots from files, which are read again each time. */
export class Credentials {
  private readonly sources: CredentialSources;
  private readonly logger: Logger;
  private readonly now: () => number;
  private bytes: Bytes;
  private loaded: LoadedCredentials;
  /** Why files were refused last, so that the log says it once. */
  private lastRefusal: string | undefined;

  /** Throws {@link TlsRefused}. `now` is the time in ms since 1970. */
  constructor(sources: CredentialSources, logger: Logger, now: () => number = Date.now) {
    this.sources = sources;
    this.logger = logger;
    this.now = now;
    this.bytes = this.read();
    this.loaded = this.load(this.bytes);
  }

  /** The credentials that the files hold, or held when they were last valid. */
  current(): LoadedCredentials {
    try {
      const bytes = this.read();
      if (sameBytes(bytes, this.bytes)) return this.loaded;
      this.loaded = this.load(bytes);
      this.bytes = bytes;
      this.lastRefusal = undefined;
      this.logger.info("TLS files have changed and are in use now", { files: this.paths() });
    } catch (error) {
      if (!(error instanceof TlsRefused)) throw error;
      if (error.message !== this.lastRefusal) {
        this.logger.warn("TLS files have changed and cannot be used; those of before stay", { error: error.message });
      }
      this.lastRefusal = error.message;
    }
    return this.loaded;
  }

  /** Keeps what a client has shown. When there are too many, all sessions end, so that nobody comes back unknown. */
  remember({ shown }: LoadedCredentials, chain: readonly X509Certificate[]): void {
    const [first] = chain;
    if (first !== undefined) shown.set(first.fingerprint256, chain);
    if (shown.size >= shownMax && shown === this.loaded.shown) this.loaded = this.load(this.bytes);
  }

  private read(): Bytes {
    const { pair, ca } = this.sources;
    return {
      cert: pair === undefined ? undefined : readNamed(pair.cert),
      key: pair === undefined ? undefined : readNamed(pair.key),
      ca: ca === undefined ? undefined : readNamed(ca),
    };
  }

  private load(bytes: Bytes): LoadedCredentials {
    const [cert, key, ca] = [bytes.cert, bytes.key, bytes.ca].map(inUtf8);
    const { pair, ca: caFile, protocol } = this.sources;
    if (pair !== undefined && cert !== undefined && key !== undefined) {
      const leaf = checkPair(pair, { cert, key });
      this.warnOfTime(pair.cert, leaf.validFrom, leaf.validTo);
    }
    if (caFile !== undefined && ca !== undefined) certificatesIn(caFile, ca);
    const options = { ...secureOptions(protocol), ...given({ cert, key, ca }) };
    try {
      return { context: createSecureContext(options), ca, shown: new Map() };
    } catch (error) {
      throw new TlsRefused(`TLS cannot be set up with ${this.paths().join(", ")}: ${reasonOf(error)}`);
    }
  }

  /** As in etcd, such a certificate is used all the same, since not every client verifies it. */
  private warnOfTime({ flag, path }: NamedFile, validFrom: string, validTo: string): void {
    const now = this.now();
    if (Date.parse(validFrom) <= now && now <= Date.parse(validTo)) return;
    this.logger.warn("the certificate is not valid at this time", {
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

/** OpenSSL can neither read UTF-16 nor find a PEM block after a byte order mark. */
function inUtf8(bytes: Buffer | undefined): Buffer | undefined {
  return bytes === undefined ? undefined : Buffer.from(decodeText(bytes));
}

function given({ cert, key, ca }: Bytes): SecureContextOptions {
  return {
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
    ...(ca === undefined ? {} : { ca }),
  };
}

function sameBytes(one: Bytes, other: Bytes): boolean {
  return isSame(one.cert, other.cert) && isSame(one.key, other.key) && isSame(one.ca, other.ca);
}

function isSame(one: Buffer | undefined, other: Buffer | undefined): boolean {
  return one === undefined || other === undefined ? one === other : one.equals(other);
}

/** All suites of TLS 1.3 are secure. In etcd the flag has no effect on them, because Go cannot choose among them. */
const suites13 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/** ECDHE with AEAD: everything else has been broken, or will be. Flags can bring back older ciphers, but not RC4 or 3DES. */
const suites12 = ["AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305"].flatMap((cipher) => [
  `ECDHE-ECDSA-${cipher}`,
  `ECDHE-RSA-${cipher}`,
]);

/** The protocol settings of every handshake, on either side. */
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
    // Without a name for them, sessions with a client's certificate could not be taken up again.
    sessionIdContext: "litecd",
    // As in Go, every certificate in the file of roots is trusted, also one that another authority has signed.
    allowPartialTrustChain: true,
  };
}
