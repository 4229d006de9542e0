/** Builds and validates the TLS config, refuses TLS settings that would have no effect, and warns about insecure ones. */

import { isSecureUrl } from "../../serving/listen/urls.js";
import type { NameRule, TlsConfig, TlsProtocol } from "../../serving/tls/config.js";
import { clientTlsFromFlags, keyPairFiles, tlsIdentity, tlsProtocol } from "../../serving/tls/flags.js";
import type { ConfigWarning, ServerConfig } from "./config.js";
import type { FlagName, FlagValues } from "./flags.js";
import { ConfigError } from "./settings.js";

/** Builds the client and peer TLS configs. Throws ConfigError or TlsRefused. */
export function tlsConfig(values: FlagValues) {
  const protocol = tlsProtocol(values);
  const config = {
    clientTls: clientTlsConfig(values, protocol),
    peerTls: peerTlsConfig(values, protocol),
    clientCertAuth: values["client-cert-auth"],
  };
  checkListenFlags(values, clientListenFlags, config.clientTls);
  checkListenFlags(values, ["listen-peer-urls"], config.peerTls);
  return config;
}

function clientTlsConfig(values: FlagValues, protocol: TlsProtocol): TlsConfig {
  // Validate these two flags, although litecd does not use them. etcd's JSON gateway needs them to connect to the server, whereas litecd's
  // JSON gateway runs in-process.
  keyPairFiles(values, "client-cert-file", "client-key-file");
  const shared = clientTlsFromFlags(values, protocol);
  return {
    ...shared,
    requireCertificate: shared.requireCertificate || values["client-cert-auth"],
    nameRule: parseNameRule(values, "client-cert-allowed-cn", "client-cert-allowed-hostname"),
  };
}

function peerTlsConfig(values: FlagValues, protocol: TlsProtocol): TlsConfig {
  return {
    side: "peer",
    identity: tlsIdentity(values, keyPairFiles(values, "peer-cert-file", "peer-key-file"), values["peer-auto-tls"]),
    callerIdentity: keyPairFiles(values, "peer-client-cert-file", "peer-client-key-file"),
    requireCertificate: values["peer-client-cert-auth"] || values["peer-trusted-ca-file"] !== "",
    trustedCaFile: values["peer-trusted-ca-file"] || undefined,
    crlFile: values["peer-crl-file"] || undefined,
    nameRule: parseNameRule(values, "peer-cert-allowed-cn", "peer-cert-allowed-hostname"),
    skipAddressCheck: values["peer-skip-client-san-verification"],
    protocol,
  };
}

type ListFlag = { [Name in FlagName]: FlagValues[Name] extends readonly string[] ? Name : never }[FlagName];

function parseNameRule(values: FlagValues, cnFlag: ListFlag, hostFlag: ListFlag): NameRule {
  const [commonNames, hostnames] = [values[cnFlag], values[hostFlag]];
  if (commonNames.length > 0 && hostnames.length > 0) {
    throw new ConfigError(`--${cnFlag} and --${hostFlag} cannot be used together`);
  }
  if (commonNames.length > 0) return { kind: "commonNames", names: commonNames };
  return hostnames.length > 0 ? { kind: "hostnames", names: hostnames } : { kind: "any" };
}

const clientListenFlags = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"] as const;

function checkListenFlags(
  values: FlagValues,
  flags: readonly ((typeof clientListenFlags)[number] | "listen-peer-urls")[],
  tls: TlsConfig,
): void {
  if (tls.identity !== undefined) return;
  const prefix = tls.side === "peer" ? "--peer-" : "--";
  for (const flag of flags) {
    const url = values[flag].find(isSecureUrl);
    if (url === undefined) continue;
    throw new ConfigError(
      `--${flag} contains ${url}, which requires ${prefix}cert-file and ${prefix}key-file, or ${prefix}auto-tls`,
    );
  }
}

type Side = readonly [TlsConfig, urls: readonly string[]];

function sides(config: ServerConfig): readonly Side[] {
  return [
    [config.clientTls, [...config.listenClientUrls, ...config.listenClientHttpUrls, ...config.listenMetricsUrls]],
    [config.peerTls, config.listenPeerUrls],
  ];
}

/** Throws ConfigError if a port would admit the connections that its TLS settings are meant to keep out. */
export function assertTlsEnforced(config: ServerConfig): void {
  for (const [{ side, identity, requireCertificate, trustedCaFile, nameRule, crlFile }, urls] of sides(config)) {
    const setCa = `set ${side === "peer" ? "--peer-trusted-ca-file" : "--trusted-ca-file"}`;
    const isFiltered = nameRule.kind !== "any" || crlFile !== undefined;
    if (!urls.some(isSecureUrl) && (identity !== undefined || requireCertificate || isFiltered)) {
      const advice = `use https in --listen-${side}-urls, or remove these settings`;
      throw new ConfigError(`TLS is configured for ${side}s, but would not be used: ${advice}`, 2);
    }
    if (isFiltered && !requireCertificate)
      throw new ConfigError(`allowed names and CRLs have no effect unless ${side}s need a certificate: ${setCa}`, 2);
    if (requireCertificate && trustedCaFile === undefined && nameRule.kind === "any")
      throw new ConfigError(`${side}s need a certificate, but one from any public CA would be accepted: ${setCa}`, 2);
  }
}

/** Returns warnings about ports that are less protected than they seem. */
export function tlsWarnings(config: ServerConfig): readonly ConfigWarning[] {
  return [...sides(config).flatMap(warningsForSide), ...(sharesCa(config) ? [sharedCaWarning] : [])];
}

function warningsForSide([tls, urls]: Side): readonly ConfigWarning[] {
  const fields = { side: tls.side };
  const messages: (readonly [boolean, string])[] = [
    [
      tls.requireCertificate && urls.some((url) => !isSecureUrl(url)),
      "client certificates are required, but cannot be enforced on listen URLs without https",
    ],
    [
      tls.requireCertificate && tls.trustedCaFile === undefined && tls.nameRule.kind !== "any",
      "client certificates are required, but no CA file is set: certificates from any public CA are accepted",
    ],
    [
      tls.side === "peer" && tls.identity?.kind === "selfSigned",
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
