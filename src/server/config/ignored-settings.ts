/**
 * Finds the settings that were written but have no effect, because they are misspelled, empty, repeated, or overridden by a config file.
 * The server must not start if that weakens backup, TLS or authentication. No error quotes a value, which may be a secret.
 */
import { closestMatch, editDistance } from "../../base/text/did-you-mean.js";
import { isSecureUrl } from "../../serving/listen/urls.js";
import type { ServerConfig } from "./config.js";
import { BadValue } from "./flag-types.js";
import { type FlagName, type FlagValues, flags } from "./flags.js";
import { ConfigError, Settings } from "./settings.js";

/** A flag, variable or key, whether or not it has an effect. */
export interface WrittenSetting {
  /** Identifies the setting in a message. */
  readonly label: string;
  /** The name in the spelling of a flag, without the leading dashes. */
  readonly name: string;
  /** Lists are joined with commas. */
  readonly text: string;
  /** The value in a config file, whose syntax differs from that of a flag. */
  readonly fileValue?: unknown;
}

/** Whether the value in effect protects as well as the wanted value. */
type Rule = (wanted: never, actual: never, values: FlagValues) => boolean;
type Value = string | readonly string[];

const atLeast = (wanted: number, actual: number): boolean => actual >= wanted;
const atMost = (wanted: number, actual: number): boolean => actual <= wanted;
const anyValue = (_wanted: string, actual: string): boolean => actual !== "";
const sameValue = (wanted: Value, actual: Value): boolean =>
  [wanted].flat().toSorted().join() === [actual].flat().toSorted().join();
const onlyTls = (wanted: readonly string[], actual: readonly string[]): boolean =>
  wanted.every(isSecureUrl) ? actual.every(isSecureUrl) : !wanted.some(isSecureUrl) || actual.some(isSecureUrl);

const rules: Readonly<Partial<Record<FlagName, Rule>>> = {
  "config-file": anyValue,
  "backup-url": sameValue,
  "backup-recipient": (wanted: Value, actual: Value) => [wanted].flat().every((key) => actual.includes(key)),
  "backup-interval": atMost,
  "backup-retention": (wanted: number, actual: number) => atLeast(wanted || Infinity, actual || Infinity),
  "backup-log-bytes": atLeast,
  "listen-client-urls": onlyTls,
  "listen-client-http-urls": onlyTls,
  "listen-metrics-urls": onlyTls,
  "listen-peer-urls": onlyTls,
  "cert-file": anyValue,
  "key-file": anyValue,
  "auto-tls": (wanted, actual, values) => atLeast(wanted, actual) || values["cert-file"] !== "",
  "client-cert-auth": atLeast,
  "client-crl-file": sameValue,
  "client-cert-allowed-cn": sameValue,
  "client-cert-allowed-hostname": sameValue,
  "trusted-ca-file": sameValue,
  "peer-cert-file": anyValue,
  "peer-key-file": anyValue,
  "peer-auto-tls": (wanted, actual, values) => atLeast(wanted, actual) || values["peer-cert-file"] !== "",
  "peer-client-cert-auth": (wanted, actual, values) => atLeast(wanted, actual) || values["peer-trusted-ca-file"] !== "",
  "peer-crl-file": sameValue,
  "peer-cert-allowed-cn": sameValue,
  "peer-cert-allowed-hostname": sameValue,
  "peer-trusted-ca-file": sameValue,
  "peer-skip-client-san-verification": atMost,
  "cipher-suites": sameValue,
  "tls-min-version": atLeast,
  "host-whitelist": (wanted: Value, actual: Value) => wanted.includes("*") || sameValue(wanted, actual),
  "discovery-cacert": sameValue,
  "discovery-insecure-transport": atMost,
  "discovery-insecure-skip-tls-verify": atMost,
  "auth-token": (wanted: string, actual: string) => wanted === "simple" || wanted === actual,
  "auth-token-ttl": atMost,
  "bcrypt-cost": atLeast,
};

/** Names that are too far from a flag's for a typo, such as `backup-encryption-key`, or `ca-file` of etcd 3.3. The first match counts. */
const keywords: readonly (readonly [RegExp, flag: FlagName, peerFlag?: FlagName])[] = [
  [/^discovery(-url)?$/, "discovery-endpoints"],
  [/^conf(ig)?(-?file|-path)?$/, "config-file"],
  [/recipient|^backup-.*(encrypt|key$)|^encrypt.*backup/, "backup-recipient"],
  [/^(client-|peer-.*)?(ca-file$|trusted-ca)/, "trusted-ca-file", "peer-trusted-ca-file"],
  [/cert-auth/, "client-cert-auth", "peer-client-cert-auth"],
  [/\bcrl\b/, "client-crl-file", "peer-crl-file"],
  [/allowed-cn/, "client-cert-allowed-cn", "peer-cert-allowed-cn"],
  [/allowed-host/, "client-cert-allowed-hostname", "peer-cert-allowed-hostname"],
];

/** `isGuess` is true if only a keyword matches. The value then need not have the flag's syntax. */
function intendedFlag(name: string): { readonly flag: FlagName; readonly isGuess?: boolean } | undefined {
  const nearest = closestMatch(name, Object.keys(flags)) as FlagName | undefined;
  const edits = nearest === undefined ? Infinity : editDistance(name, nearest);
  const [, flag, peerFlag = flag] = keywords.find(([pattern]) => pattern.test(name)) ?? [];
  const guess = name.startsWith("peer-") ? peerFlag : flag;
  if (guess !== undefined && edits > 1) return { flag: guess, isGuess: true };
  // One word, as in ETCD_HOST, is no abbreviation of a flag.
  return nearest !== undefined && (edits <= 2 || name.includes("-")) ? { flag: nearest } : undefined;
}

/** Throws ConfigError if `values`, the settings in effect, protect less than a written setting asks for. */
export function assertProtected(written: readonly WrittenSetting[], values: FlagValues): void {
  for (const setting of written) {
    // Bitnami's image enables authentication for this variable.
    if (/^root-password(-file)?$/.test(setting.name) && setting.text !== "" && !values["client-cert-auth"])
      throw new ConfigError(
        `${setting.label} does not enable authentication: remove it, then run 'litectl user add root' and 'litectl auth enable' unless you already have`,
        2,
      );
    const { flag, isGuess = false } = intendedFlag(setting.name) ?? {};
    if (flag === undefined || isHonoured(setting, flag, values, isGuess)) continue;
    const problem =
      setting.text === ""
        ? "is empty: pass an age public key, or remove the setting to back up without encryption"
        : `would be ignored, which can weaken backup, TLS or authentication: set ${flag} once, under that name, and in the config file if there is one; or remove this setting`;
    throw new ConfigError(`${setting.label} ${problem}`, 2);
  }
}

function isHonoured(
  { text, fileValue }: WrittenSetting,
  flag: FlagName,
  values: FlagValues,
  isGuess: boolean,
): boolean {
  const rule = rules[flag];
  // Without a backup, its other settings protect nothing.
  if (rule === undefined || (/^backup-(?!url)/.test(flag) && values["backup-url"] === "")) return true;
  // A template with an unset variable must not turn encryption off.
  if (text === "") return flag !== "backup-recipient" || values[flag].length > 0;
  if (isGuess) return /^(false|no|off|0)$/i.test(text) || [values[flag]].flat().some(Boolean);
  const [wanted, target] = [new Settings(), { kind: "flag", flag, spelling: flag } as const];
  try {
    if (fileValue === undefined) wanted.setText(target, text);
    else wanted.setFileValue(target, fileValue);
  } catch (error) {
    if (error instanceof BadValue) return false;
    throw error;
  }
  return rule(wanted.values()[flag] as never, values[flag] as never, values);
}

/**
 * Finds the ignored settings that matter only to a member without data: the data directories that they name, or imply through the member's
 * name, and a setting without which the member would form a cluster of its own.
 */
export function findIgnored(
  written: readonly WrittenSetting[],
  { dataDir, initialCluster, initialClusterState }: ServerConfig,
): Pick<ServerConfig, "ignoredDataDirs" | "ignoredCluster"> {
  const given = (flag: FlagName): readonly WrittenSetting[] =>
    written.filter(({ name, text }) => text !== "" && intendedFlag(name)?.flag === flag);
  const [named, implied] = [given("data-dir").map(({ text }) => text), given("name").map(({ text }) => `${text}.etcd`)];
  const dirs = (named.length > 0 ? named : implied).filter((dir) => dir !== dataDir);
  const [cluster] = [
    ...given("initial-cluster").filter(({ text }) => new Set(text.match(/[^\s,=]+=/g)).size > 1),
    ...given("initial-cluster-state").filter(({ text }) => text === "existing"),
    ...given("discovery-srv"),
    ...given("discovery-endpoints"),
  ];
  const ignoredCluster = initialCluster.length === 1 && initialClusterState === "new" ? cluster?.label : undefined;
  return { ...(dirs.length > 0 && { ignoredDataDirs: dirs }), ...(ignoredCluster !== undefined && { ignoredCluster }) };
}
