/** Builds and validates the TLS config, and warns about insecure or unused TLS settings. */
import { getCiphers } from "node:tls";
import type {
  KeyPairFiles,
  NameRule,
  TlsConfig,
  TlsIdentity,
  TlsProtocol,
} from "../../serving/tls/config-and-pem-parsing.js";
import type { ConfigWarning, ServerConfig } from "./config.js";
import { BadValue, isSecureUrl } from "./flag-types.js";
import type { FlagName, FlagValues } from "./flags.js";
import { ConfigError, withErrorPrefix } from "./settings.js";

/** Builds the client and peer TLS configs. Throws ConfigError. */
export function tlsConfig(values: FlagValues) {
  const protocol = tlsProtocol(values);
  const config = {
    clientTls: clientTlsConfig(values, protocol),
    peerTls: peerTlsConfig(values, protocol),
    clientCertAuth: values["client-cert-auth"],
  };
  checkListenFlags(values, clientListenFlags, { flag: "--cert-file", tls: config.clientTls });
  checkListenFlags(values, ["listen-peer-urls"], { flag: "--peer-cert-file", tls: config.peerTls });
  return config;
}

function clientTlsConfig(values: FlagValues, protocol: TlsProtocol): TlsConfig {
  // Validate these two flags, although litecd does not use them. etcd's JSON gateway needs them to connect to the server, whereas litecd's
  // JSON gateway runs in-process.
  keyPairFiles(values, "client-cert-file", "client-key-file");
  return {
    side: "client",
    identity: tlsIdentity(values, keyPairFiles(values, "cert-file", "key-file"), values["auto-tls"]),
    callerIdentity: undefined,
    requireCertificate: values["client-cert-auth"] || values["trusted-ca-file"] !== "",
    trustedCaFile: orUndefined(values["trusted-ca-file"]),
    crlFile: orUndefined(values["client-crl-file"]),
    nameRule: parseNameRule(values, "client-cert-allowed-cn", "client-cert-allowed-hostname"),
    skipAddressCheck: true,
    protocol,
  };
}

function peerTlsConfig(values: FlagValues, protocol: TlsProtocol): TlsConfig {
  return {
    side: "peer",
    identity: tlsIdentity(values, keyPairFiles(values, "peer-cert-file", "peer-key-file"), values["peer-auto-tls"]),
    callerIdentity: keyPairFiles(values, "peer-client-cert-file", "peer-client-key-file"),
    requireCertificate: values["peer-client-cert-auth"] || values["peer-trusted-ca-file"] !== "",
    trustedCaFile: orUndefined(values["peer-trusted-ca-file"]),
    crlFile: orUndefined(values["peer-crl-file"]),
    nameRule: parseNameRule(values, "peer-cert-allowed-cn", "peer-cert-allowed-hostname"),
    skipAddressCheck: values["peer-skip-client-san-verification"],
    protocol,
  };
}

/** As in etcd, certificate files take precedence over a self-signed certificate. */
function tlsIdentity(values: FlagValues, pair: KeyPairFiles | undefined, selfSigned: boolean): TlsIdentity | undefined {
  if (pair !== undefined) return { kind: "files", ...pair };
  if (!selfSigned) return undefined;
  const validityYears = values["self-signed-cert-validity"];
  if (validityYears === 0) throw new ConfigError("--self-signed-cert-validity must be at least 1 year");
  return { kind: "selfSigned", validityYears };
}

type TextFlag = { [Name in FlagName]: FlagValues[Name] extends string ? Name : never }[FlagName];
type ListFlag = { [Name in FlagName]: FlagValues[Name] extends readonly string[] ? Name : never }[FlagName];

function keyPairFiles(values: FlagValues, cert: TextFlag, key: TextFlag): KeyPairFiles | undefined {
  const [certFile, keyFile] = [values[cert], values[key]];
  if ((certFile === "") !== (keyFile === "")) throw new ConfigError(`--${cert} and --${key} must be set together`);
  return certFile === "" ? undefined : { certFile, keyFile };
}

function parseNameRule(values: FlagValues, cnFlag: ListFlag, hostFlag: ListFlag): NameRule {
  const [commonNames, hostnames] = [values[cnFlag], values[hostFlag]];
  if (commonNames.length > 0 && hostnames.length > 0) {
    throw new ConfigError(`--${cnFlag} and --${hostFlag} cannot be used together`);
  }
  if (commonNames.length > 0) return { kind: "commonNames", names: commonNames };
  return hostnames.length > 0 ? { kind: "hostnames", names: hostnames } : { kind: "any" };
}

function tlsProtocol(values: FlagValues): TlsProtocol {
  const suites = values["cipher-suites"];
  const [min, max] = [values["tls-min-version"], values["tls-max-version"]];
  if (min === "TLS1.3" && (max === "TLS1.2" || suites.length > 0)) {
    throw new ConfigError(
      "--tls-min-version=TLS1.3 cannot be used with --tls-max-version=TLS1.2 or with --cipher-suites",
    );
  }
  const ciphers = withErrorPrefix("--cipher-suites", 1, () => suites.map(opensslName));
  if (max === "TLS1.2" && ciphers.length > 0 && ciphers.every((cipher) => cipher.startsWith("TLS_"))) {
    throw new ConfigError("--cipher-suites contains only TLS 1.3 suites, but --tls-max-version is TLS1.2");
  }
  return {
    minVersion: min === "TLS1.3" ? "TLSv1.3" : "TLSv1.2",
    maxVersion: max === "TLS1.2" ? "TLSv1.2" : "TLSv1.3",
    ciphers: [...new Set(ciphers)],
  };
}

const clientListenFlags = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"] as const;

interface Served {
  readonly flag: string;
  readonly tls: TlsConfig;
}

function checkListenFlags(
  values: FlagValues,
  flags: readonly ((typeof clientListenFlags)[number] | "listen-peer-urls")[],
  { flag: certFlag, tls }: Served,
): void {
  if (tls.identity !== undefined) return;
  const auto = tls.side === "peer" ? "--peer-auto-tls" : "--auto-tls";
  for (const flag of flags) {
    const url = values[flag].find(isSecureUrl);
    if (url === undefined) continue;
    throw new ConfigError(
      `--${flag} contains ${url}, which requires ${certFlag} and ${certFlag.replace("cert", "key")}, or ${auto}`,
    );
  }
}

function orUndefined(text: string): string | undefined {
  return text === "" ? undefined : text;
}

/** Returns warnings about likely mistakes: unused certificate files, and ports that are less protected than they seem. */
export function tlsWarnings(config: ServerConfig): readonly ConfigWarning[] {
  const clientUrls = [...config.listenClientUrls, ...config.listenClientHttpUrls, ...config.listenMetricsUrls];
  return [
    ...warningsForSide(config.clientTls, clientUrls),
    ...warningsForSide(config.peerTls, config.listenPeerUrls),
    ...(sharesCa(config) ? [sharedCaWarning] : []),
  ];
}

function warningsForSide(tls: TlsConfig, urls: readonly string[]): readonly ConfigWarning[] {
  const fields = { side: tls.side };
  const isUsed = urls.some(isSecureUrl);
  const messages: (readonly [boolean, string])[] = [
    [tls.identity !== undefined && !isUsed, "TLS is configured but unused: no listen URL uses https"],
    [
      tls.requireCertificate && urls.some((url) => !isSecureUrl(url)),
      "client certificates are required, but cannot be enforced on listen URLs without https",
    ],
    [
      !tls.requireCertificate && isUsed && (tls.nameRule.kind !== "any" || tls.crlFile !== undefined),
      "every connection is accepted: allowed certificate names and revocation lists have no effect " +
        "unless client certificates are required",
    ],
    [
      tls.requireCertificate && isUsed && tls.trustedCaFile === undefined,
      "client certificates are required, but no CA file is set: certificates from any public CA are accepted",
    ],
    [
      isUsed && tls.side === "peer" && tls.identity?.kind === "selfSigned",
      "with --peer-auto-tls, peer traffic is encrypted but peers are not authenticated",
    ],
  ];
  return messages.flatMap(([applies, message]) => (applies ? [{ message, fields }] : []));
}

const sharedCaWarning: ConfigWarning = {
  message:
    "clients can authenticate as peers: client and peer certificates use the same CA, " +
    "and --peer-cert-allowed-cn is not set",
  fields: { side: "peer" },
};

function sharesCa({ clientTls, peerTls, listenPeerUrls }: ServerConfig): boolean {
  if (!listenPeerUrls.some(isSecureUrl) || peerTls.nameRule.kind !== "any") return false;
  return peerTls.trustedCaFile !== undefined && peerTls.trustedCaFile === clientTls.trustedCaFile;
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

/** Returns OpenSSL's name for a cipher suite. Throws {@link BadValue} if Go does not define the suite or this OpenSSL lacks it. */
function opensslName(goName: string): string {
  const found = Object.hasOwn(opensslNames, goName) ? opensslNames[goName] : undefined;
  if (found === undefined)
    throw new BadValue(`contains ${JSON.stringify(goName)}, which is not a Go cipher suite name`);
  if (getCiphers().includes(found.toLowerCase())) return found;
  throw new BadValue(`contains ${goName}, which is insecure and not supported by this server's OpenSSL`);
}
