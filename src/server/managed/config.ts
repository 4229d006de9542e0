/** Builds the config of `litecd init` and `litecd join`, which derive the member's name and URLs from `--advertise`. */
import { isIP, isIPv6, SocketAddress } from "node:net";
import { resolve } from "node:path";
import { isWildcard } from "../../serving/listen/multiplexed-port.js";
import { isSecureUrl, parseHost } from "../../serving/listen/urls.js";
import type { NamedKeyPair } from "../../serving/tls/pem-files.js";
import { buildConfig } from "../config/build-config.js";
import type { ServerConfig } from "../config/config.js";
import type { FlagName } from "../config/flags.js";
import type { ManagedValues } from "../config/managed-flags.js";
import { type ConfigSources, type ParsedConfig, parseConfigWith, reportingErrors } from "../config/parse.js";
import { ConfigError, type Settings } from "../config/settings.js";
import { type Arguments, type Command, commandHelp, splitArguments } from "./arguments.js";
import { namePattern } from "./join-protocol.js";
import { tokenVariable } from "./join-token.js";

export interface InitConfig {
  readonly command: "init";
  readonly serves: boolean;
  readonly snapshot:
    | { readonly path: string; readonly bumpRevision: bigint | undefined; readonly skipsHashCheck: boolean }
    | undefined;
  /** Path of an existing CA file. */
  readonly caKeys: string | undefined;
  readonly revivesCredentials: boolean;
  readonly acceptsLoss: boolean;
  readonly adoption: Adoption | undefined;
}

interface Adoption {
  readonly files: NamedKeyPair;
  /** The common names that are accepted, and those of them that get the root role. */
  readonly users: readonly string[];
  readonly roots: readonly string[];
}

export interface JoinConfig {
  readonly command: "join";
  /** Peer URLs of the members to ask, except this member's own. */
  readonly peerUrls: readonly string[];
  readonly token: TokenSource;
}

export type TokenSource =
  | { readonly kind: "file"; readonly path: string; readonly waits: boolean }
  | { readonly kind: "variable"; readonly text: string };

/** The settings that a managed member has in addition to its `ServerConfig`. */
export type ManagedConfig = (InitConfig | JoinConfig) & {
  /** The value of `--advertise`, without brackets. */
  readonly host: string;
  /** All host names and addresses in this member's certificates. */
  readonly hosts: readonly string[];
  readonly certificateValidityMs: number;
  /** Whether TLS clients may connect without a certificate. */
  readonly allowsPasswords: boolean;
};

export interface ManagedParse {
  readonly parsed: ParsedConfig;
  /** Defined if `parsed` is a config. */
  readonly managed?: ManagedConfig | undefined;
}

/** `sources.argv` starts after the command's name. */
export function parseManaged(command: Command, sources: ConfigSources): ManagedParse {
  let managed: ManagedConfig | undefined;
  const parsed = reportingErrors(() => {
    const given = splitArguments(command, sources);
    return parseConfigWith({ ...sources, ...given.rest }, (settings) => {
      const config = serverConfig(command, given.values, settings);
      const specific = command === "init" ? initConfig(given) : joinConfig(given, config, sources.env);
      managed = { ...specific, ...certificateConfig(given.values, config) };
      return config;
    });
  });
  return { parsed: parsed.kind === "help" ? { kind: "help", text: commandHelp(command) } : parsed, managed };
}

/** Matches the flags that decide how a member finds its cluster, and which certificates it uses and accepts. */
const replacedFlag =
  /^(?:initial-(?:cluster|advertise).*|discovery-.*|dev|dev-port|peer-.*|client-(?:cert|key|crl)-.*|(?:cert|key|trusted-ca)-file|auto-tls|self-signed-.*|max-learners)$/;

function serverConfig(command: Command, values: ManagedValues, settings: Settings): ServerConfig {
  for (const [flag, spelling] of settings.spelled()) {
    if (replacedFlag.test(flag) || (command === "init" && flag === "force-new-cluster"))
      throw new ConfigError(
        `--${spelling} cannot be used with litecd ${command}, which manages members and certificates itself`,
        2,
      );
  }
  const host = advertisedHost(values);
  if (!settings.isSet("data-dir") || settings.values()["data-dir"] === "")
    throw new ConfigError(`litecd ${command} requires --data-dir`, 2);
  const { "client-port": clientPort, "peer-port": peerPort } = values;
  if (clientPort === peerPort) throw new ConfigError("--client-port and --peer-port must differ", 2);
  const listenHost = host === "localhost" || host === "::1" || /^127(\.\d+){3}$/.test(host) ? host : "0.0.0.0";
  const defaults: Partial<Record<FlagName, string>> = {
    name: peerPort === defaultPeerPort ? host : hostAndPort(host, peerPort),
    "listen-peer-urls": httpsUrl(listenHost, peerPort),
    "listen-client-urls": httpsUrl(listenHost, clientPort),
    "initial-advertise-peer-urls": httpsUrl(host, peerPort),
    "advertise-client-urls": httpsUrl(host, clientPort),
    "client-cert-auth": "true",
    "auto-maintenance": "true",
    // These two only satisfy the check that an https URL has a certificate.
    "auto-tls": "true",
    "peer-auto-tls": "true",
  };
  for (const [flag, text] of Object.entries(defaults) as [FlagName, string][]) {
    if (!settings.isSet(flag)) settings.setText({ kind: "flag", flag, spelling: flag }, text);
  }
  const config = buildConfig(settings);
  checkUrls(command, config);
  if (!namePattern.test(config.name))
    throw new ConfigError("--name must not be empty or contain control characters", 2);
  const { dataDir, walDir, clientTls, peerTls, hostWhitelist } = config;
  const listened = (urls: readonly string[]): readonly string[] =>
    values["insecure-plaintext"] ? withPlaintext(urls) : urls;
  return {
    ...config,
    listenClientUrls: listened(config.listenClientUrls),
    listenClientHttpUrls: listened(config.listenClientHttpUrls),
    // WebSocket libraries send the name that they dial as their origin, which must not count as a foreign page.
    hostWhitelist: hostWhitelist.includes("*") ? [...hostWhitelist, ...values["tls-san"]] : hostWhitelist,
    // The process may change its working directory.
    dataDir: resolve(dataDir),
    walDir: walDir === undefined ? undefined : resolve(walDir),
    clientTls: { ...clientTls, identity: undefined, requireCertificate: false },
    peerTls: { ...peerTls, identity: undefined },
  };
}

/** A port that is listed with both schemes serves both. */
function withPlaintext(urls: readonly string[]): readonly string[] {
  return [...urls, ...urls.map((url) => url.replace("s://", "://"))];
}

function checkUrls(command: Command, config: ServerConfig): void {
  const { listenPeerUrls, listenClientUrls, listenClientHttpUrls, advertiseClientUrls } = config;
  const plaintext = [...listenPeerUrls, ...listenClientUrls, ...listenClientHttpUrls, ...advertiseClientUrls].find(
    (url) => !isSecureUrl(url),
  );
  if (plaintext !== undefined)
    throw new ConfigError(`litecd ${command} serves clients and peers only over TLS: use https in ${plaintext}`, 2);
  if (listenPeerUrls.some((url) => parseHost(url) === undefined))
    throw new ConfigError(`litecd ${command} cannot use a Unix socket in --listen-peer-urls`, 2);
}

const defaultPeerPort = 2380;

function advertisedHost({ advertise }: ManagedValues): string {
  if (advertise === "")
    throw new ConfigError("--advertise is required: give this machine's host name or IP address", 2);
  const host = normalizeHost(advertise);
  if (host === undefined || isWildcard(host)) {
    const advice =
      "use a host name or IP address that other machines can reach; ports go into --client-port and --peer-port";
    throw new ConfigError(`invalid --advertise ${JSON.stringify(advertise)}: ${advice}`, 2);
  }
  return host;
}

/** Returns the canonical form of a host name or IP address, or undefined if the text is neither. */
function normalizeHost(text: string): string | undefined {
  const bare = /^\[(.*)\]$/.exec(text)?.[1] ?? text;
  if (isIPv6(bare))
    return bare.includes("%") ? undefined : new SocketAddress({ address: bare, family: "ipv6" }).address;
  const isName = /^[\w-]{1,63}(\.[\w-]{1,63})*$/.test(text) && !/(^|\.)\d+$/.test(text);
  return isName || isIP(text) !== 0 ? text.toLowerCase() : undefined;
}

export function hostAndPort(host: string, port: number): string {
  return `${isIPv6(host) ? `[${host}]` : host}:${port}`;
}

function httpsUrl(host: string, port: number): string {
  return `https://${hostAndPort(host, port)}`;
}

/** Converts `HOST`, `HOST:PORT` or a peer URL to a peer URL. */
function toPeerUrl(address: string): string {
  const bare = address.replace(/^https:\/\//, "");
  const [, name = bare, port = defaultPeerPort] = isIPv6(bare) ? [] : (/^(.+):(\d{1,5})$/.exec(bare) ?? []);
  const host = normalizeHost(name);
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535)
    throw new ConfigError(
      `invalid member address ${JSON.stringify(address)}: use HOST, or HOST:PORT with the peer port`,
      2,
    );
  return httpsUrl(host, Number(port));
}

/** A certificate's times have a precision of one second. */
const validityMsMin = 2000;

function certificateConfig(values: ManagedValues, { advertiseClientUrls }: ServerConfig) {
  if (values["cert-validity"] < validityMsMin) throw new ConfigError("--cert-validity must be at least 2s", 2);
  const additional = values["tls-san"].map((name) => {
    const wildcard = name.startsWith("*.") ? "*." : "";
    const host = normalizeHost(name.slice(wildcard.length));
    if (host === undefined)
      throw new ConfigError(`--tls-san contains ${JSON.stringify(name)}, which is not a host name or IP address`, 2);
    return wildcard + host;
  });
  const host = advertisedHost(values);
  const advertised = advertiseClientUrls.flatMap((url) => parseHost(url) ?? []);
  const hosts = [...new Set([host, ...advertised, ...additional, "localhost", "127.0.0.1", "::1"])];
  return { host, hosts, certificateValidityMs: values["cert-validity"], allowsPasswords: values["password-auth"] };
}

function initConfig({ addresses, values }: Arguments): InitConfig {
  if (addresses[0] !== undefined)
    throw new ConfigError(`unexpected argument ${JSON.stringify(addresses[0])}: litecd init takes only flags`, 2);
  const { snapshot, "bump-revision": bump, "skip-hash-check": skipsHashCheck, "ca-keys": caKeys } = values;
  const stray = (
    ["skip-hash-check", "keep-revisions", "bump-revision", "revive-credentials", "accept-loss"] as const
  ).find((flag) => Boolean(values[flag]));
  if (snapshot === "" && stray !== undefined) throw new ConfigError(`--${stray} requires --snapshot`, 2);
  if (values["keep-revisions"] && (bump ?? 0) !== 0)
    throw new ConfigError("--keep-revisions conflicts with --bump-revision", 2);
  const bumpRevision = bump === undefined && !values["keep-revisions"] ? undefined : BigInt(bump ?? 0);
  return {
    command: "init",
    serves: !values["no-serve"],
    snapshot: snapshot === "" ? undefined : { path: resolve(snapshot), bumpRevision, skipsHashCheck },
    caKeys: caKeys === "" ? undefined : resolve(caKeys),
    revivesCredentials: values["revive-credentials"],
    acceptsLoss: values["accept-loss"],
    adoption: adoption(values),
  };
}

function adoption(values: ManagedValues): Adoption | undefined {
  const { "adopt-ca-cert": cert, "adopt-ca-key": key, "adopt-root": roots } = values;
  const users = [...new Set([...roots, ...values["adopt-user"]])];
  if (cert === "" && key === "" && users.length === 0) return undefined;
  if (cert === "" || key === "") throw new ConfigError("adopting a CA requires --adopt-ca-cert and --adopt-ca-key", 2);
  if (values["ca-keys"] !== "")
    throw new ConfigError("--adopt-ca-cert conflicts with --ca-keys, whose file includes an adopted CA", 2);
  if (users.includes("") || (users.length === 0 && !values["password-auth"]))
    throw new ConfigError(
      "--adopt-ca-cert needs the common name of each client, which 'openssl x509 -noout -subject -in FILE' shows: use " +
        "--adopt-root NAME for full access, or --adopt-user NAME for the roles of that user. Clients with passwords need --password-auth",
      2,
    );
  const files = { cert: { flag: "--adopt-ca-cert", path: cert }, key: { flag: "--adopt-ca-key", path: key } };
  return { files, users, roots };
}

function joinConfig({ addresses, values }: Arguments, config: ServerConfig, env: ConfigSources["env"]): JoinConfig {
  if (addresses.length === 0)
    throw new ConfigError("litecd join requires the address of at least one member, as in: litecd join 10.0.0.1", 2);
  const peerUrls = [...new Set(addresses.map(toPeerUrl))].filter(
    (url) => !config.initialAdvertisePeerUrls.includes(url),
  );
  return { command: "join", peerUrls, token: tokenSource(values, env[tokenVariable] ?? "") };
}

function tokenSource({ "token-file": path, "wait-for-token": waits }: ManagedValues, text: string): TokenSource {
  if (path !== "" && text !== "") throw new ConfigError(`${tokenVariable} and --token-file are both set; unset one`, 2);
  if (path !== "") return { kind: "file", path: resolve(path), waits };
  if (waits) throw new ConfigError("--wait-for-token requires --token-file", 2);
  if (text === "") throw new ConfigError(`litecd join requires a token: use --token-file or set ${tokenVariable}`, 2);
  return { kind: "variable", text };
}
