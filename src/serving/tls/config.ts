/** The server's TLS settings. */

/** The PEM files of a certificate and its private key. The certificate file may also contain intermediate certificates after the leaf. */
export interface KeyPairFiles {
  /** Path of the certificate chain. */
  readonly certFile: string;
  /** Path of the private key. */
  readonly keyFile: string;
}

/** The source of the server certificate: files supplied by the operator, or a generated self-signed certificate. */
export type TlsIdentity =
  | ({ readonly kind: "files" } & KeyPairFiles)
  | {
      readonly kind: "selfSigned";
      /** Validity period of the certificate, in years. */
      readonly validityYears: number;
    };

/** Restricts which CA-signed certificates are accepted. */
export type NameRule =
  | { readonly kind: "any" }
  | {
      readonly kind: "commonNames";
      /** The allowed Common Names. */
      readonly names: readonly string[];
    }
  | {
      readonly kind: "hostnames";
      /** The allowed host names. */
      readonly names: readonly string[];
    };

/** A TLS version, in Node's notation. */
export type TlsVersion = "TLSv1.2" | "TLSv1.3";

/** The allowed TLS versions and cipher suites. */
export interface TlsProtocol {
  /** The minimum accepted version. Defaults to "TLSv1.2". */
  readonly minVersion: TlsVersion;
  /** The maximum accepted version. Defaults to "TLSv1.3". */
  readonly maxVersion: TlsVersion;
  /** Cipher suites by their OpenSSL names. An empty list selects secure defaults. */
  readonly ciphers: readonly string[];
}

/** TLS settings for either client or peer connections. */
export interface TlsConfig {
  /** Determines which flags are mentioned in error messages. */
  readonly side: "client" | "peer";
  /** The server certificate. If undefined, TLS is not served. */
  readonly identity: TlsIdentity | undefined;
  /** The client certificate for outgoing peer connections. Defaults to `identity`. */
  readonly callerIdentity: KeyPairFiles | undefined;
  /** Whether clients must present a certificate signed by a trusted CA. */
  readonly requireCertificate: boolean;
  /** Path of the trusted CA certificates, in PEM. Defaults to Node's built-in roots. */
  readonly trustedCaFile: string | undefined;
  /** Path of the certificate revocation list, in PEM or DER. */
  readonly crlFile: string | undefined;
  /** Restricts which CA-signed certificates are accepted. */
  readonly nameRule: NameRule;
  /** Whether to skip checking a peer's address against its certificate. Applies only to peer connections. */
  readonly skipAddressCheck: boolean;
  /** The allowed TLS versions and cipher suites. */
  readonly protocol: TlsProtocol;
}

/** Thrown when the TLS files are unusable. The message is one line that names the flag and the file. */
export class TlsRefused extends Error {
  override readonly name = "TlsRefused";
  readonly reason = "tls";
}
