/** Converts the TLS flags that the server and the gRPC proxy share to TLS settings. All functions throw TlsRefused. */
import { getCiphers } from "node:tls";
import { type KeyPairFiles, type TlsConfig, type TlsIdentity, type TlsProtocol, TlsRefused } from "./config.js";

interface TlsFlags {
  readonly "auto-tls": boolean;
  readonly "cert-file": string;
  readonly "cipher-suites": readonly string[];
  readonly "client-crl-file": string;
  readonly "key-file": string;
  readonly "self-signed-cert-validity": number;
  readonly "tls-max-version": string;
  readonly "tls-min-version": string;
  readonly "trusted-ca-file": string;
}

export function clientTlsFromFlags(values: TlsFlags, protocol: TlsProtocol): TlsConfig {
  return {
    side: "client",
    identity: tlsIdentity(values, keyPairFiles(values, "cert-file", "key-file"), values["auto-tls"]),
    callerIdentity: undefined,
    requireCertificate: values["trusted-ca-file"] !== "",
    trustedCaFile: values["trusted-ca-file"] || undefined,
    crlFile: values["client-crl-file"] || undefined,
    nameRule: { kind: "any" },
    skipAddressCheck: true,
    protocol,
  };
}

/** As in etcd, certificate files take precedence over a self-signed certificate. */
export function tlsIdentity(
  values: TlsFlags,
  pair: KeyPairFiles | undefined,
  selfSigned: boolean,
): TlsIdentity | undefined {
  if (pair !== undefined) return { kind: "files", ...pair };
  if (!selfSigned) return undefined;
  const validityYears = values["self-signed-cert-validity"];
  if (validityYears === 0) throw new TlsRefused("--self-signed-cert-validity must be at least 1 year");
  return { kind: "selfSigned", validityYears };
}

export function keyPairFiles<Name extends string>(
  values: Readonly<Record<NoInfer<Name>, string>>,
  cert: Name,
  key: Name,
): KeyPairFiles | undefined {
  const [certFile, keyFile] = [values[cert], values[key]];
  if ((certFile === "") !== (keyFile === "")) throw new TlsRefused(`--${cert} and --${key} must be set together`);
  return certFile === "" ? undefined : { certFile, keyFile };
}

export function tlsProtocol(values: TlsFlags): TlsProtocol {
  const suites = values["cipher-suites"];
  const [min, max] = [values["tls-min-version"], values["tls-max-version"]];
  if (min === "TLS1.3" && (max === "TLS1.2" || suites.length > 0)) {
    throw new TlsRefused(
      "--tls-min-version=TLS1.3 cannot be used with --tls-max-version=TLS1.2 or with --cipher-suites",
    );
  }
  const ciphers = suites.map(opensslName);
  if (max === "TLS1.2" && ciphers.length > 0 && ciphers.every((cipher) => cipher.startsWith("TLS_"))) {
    throw new TlsRefused("--cipher-suites contains only TLS 1.3 suites, but --tls-max-version is TLS1.2");
  }
  return {
    minVersion: min === "TLS1.3" ? "TLSv1.3" : "TLSv1.2",
    maxVersion: max === "TLS1.2" ? "TLSv1.2" : "TLSv1.3",
    ciphers: [...new Set(ciphers)],
  };
}

/** Maps Go's cipher suite names (used in `--cipher-suites`) to OpenSSL's names. OpenSSL has dropped the 3DES and RC4 suites as insecure. */
const opensslNames: Readonly<Record<string, string>> = {
  TLS_AES_128_GCM_SHA256: "TLS_AES_128_GCM_SHA256",
  TLS_AES_256_GCM_SHA384: "TLS_AES_256_GCM_SHA384",
  TLS_CHACHA20_POLY1305_SHA256: "TLS_CHACHA20_POLY1305_SHA256",
  TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: "ECDHE-ECDSA-AES128-GCM-SHA256",
  TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384: "ECDHE-ECDSA-AES256-GCM-SHA384",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA: "ECDHE-ECDSA-AES128-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256: "ECDHE-ECDSA-AES128-SHA256",
  TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA: "ECDHE-ECDSA-AES256-SHA",
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: "ECDHE-RSA-AES128-GCM-SHA256",
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384: "ECDHE-RSA-AES256-GCM-SHA384",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA: "ECDHE-RSA-AES128-SHA",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256: "ECDHE-RSA-AES128-SHA256",
  TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA: "ECDHE-RSA-AES256-SHA",
  TLS_RSA_WITH_AES_128_GCM_SHA256: "AES128-GCM-SHA256",
  TLS_RSA_WITH_AES_256_GCM_SHA384: "AES256-GCM-SHA384",
  TLS_RSA_WITH_AES_128_CBC_SHA: "AES128-SHA",
  TLS_RSA_WITH_AES_128_CBC_SHA256: "AES128-SHA256",
  TLS_RSA_WITH_AES_256_CBC_SHA: "AES256-SHA",
  TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA: "ECDHE-RSA-DES-CBC3-SHA",
  TLS_RSA_WITH_3DES_EDE_CBC_SHA: "DES-CBC3-SHA",
  TLS_ECDHE_ECDSA_WITH_RC4_128_SHA: "ECDHE-ECDSA-RC4-SHA",
  TLS_ECDHE_RSA_WITH_RC4_128_SHA: "ECDHE-RSA-RC4-SHA",
  TLS_RSA_WITH_RC4_128_SHA: "RC4-SHA",
};

/** Returns OpenSSL's name for a cipher suite. Throws TlsRefused if Go does not define the suite or this OpenSSL lacks it. */
function opensslName(goName: string): string {
  const found = Object.hasOwn(opensslNames, goName) ? opensslNames[goName] : undefined;
  if (found === undefined)
    throw new TlsRefused(`--cipher-suites contains ${JSON.stringify(goName)}, which is not a Go cipher suite name`);
  if (getCiphers().includes(found.toLowerCase())) return found;
  throw new TlsRefused(
    `--cipher-suites contains ${goName}, which is insecure and not supported by this server's OpenSSL`,
  );
}
