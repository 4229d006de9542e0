/** Config for `--dev`, which starts a local cluster and chooses the member names and addresses. */
import type { DevConfig } from "./config.js";
import type { FlagName } from "./flags.js";
import { ConfigError, type Settings } from "./settings.js";

/** Flags that cannot be used with `--dev`, because `--dev` chooses the members' names, addresses and directories itself. */
const decidedByDev: readonly FlagName[] = [
  "name",
  "wal-dir",
  "listen-peer-urls",
  "listen-client-urls",
  "listen-client-http-urls",
  "listen-metrics-urls",
  "initial-advertise-peer-urls",
  "initial-cluster",
  "initial-cluster-state",
  "advertise-client-urls",
  "discovery-endpoints",
  "discovery-srv",
  "force-new-cluster",
  "config-file",
];

/**
 * TLS flags, which `--dev` rejects because its members use plaintext. If the flags were ignored, a user could believe that TLS is enabled.
 */
const tlsFlags = [
  "auto-tls",
  "cert-file",
  "client-cert-auth",
  "trusted-ca-file",
  "peer-auto-tls",
  "peer-cert-file",
  "peer-client-cert-auth",
  "peer-trusted-ca-file",
] as const satisfies readonly FlagName[];

const ownFlags: readonly string[] = ["dev", "dev-port", "data-dir"] satisfies readonly FlagName[];

/**
 * Builds the `--dev` config, or returns undefined if `--dev` is not set. Throws ConfigError if another flag conflicts with `--dev` or
 * enables TLS.
 */
export function devConfig(settings: Settings): DevConfig | undefined {
  const values = settings.values();
  if (values.dev === undefined) {
    if (settings.isSet("dev-port")) throw new ConfigError("--dev-port requires --dev");
    return undefined;
  }
  const decided = decidedByDev.find((flag) => settings.isSet(flag));
  if (decided !== undefined)
    throw new ConfigError(`--${decided} cannot be used with --dev, which chooses names and addresses itself`);
  const wanted = tlsFlags.find((flag) => settings.isSet(flag) && values[flag] !== false && values[flag] !== "");
  if (wanted !== undefined)
    throw new ConfigError(
      `--${wanted} cannot be used with --dev: a development cluster does not use TLS, and listens only on loopback`,
    );
  const passedOn = settings.commandArguments().filter(({ name }) => !ownFlags.includes(name));
  return {
    memberCount: values.dev,
    portBase: values["dev-port"],
    dataDir: settings.isSet("data-dir") && values["data-dir"] !== "" ? values["data-dir"] : undefined,
    memberFlags: [
      ...(settings.isSet("log-level") ? [] : ["--log-level=error"]),
      // Skip fsync by default if the data is deleted on exit, since such data does not need to survive a power failure.
      ...(settings.isSet("unsafe-no-fsync") || settings.isSet("data-dir") ? [] : ["--unsafe-no-fsync"]),
      ...passedOn.map(({ name, value }) => `--${name}=${value}`),
    ],
  };
}

/** Returns the environment for the members, without the variables that configure `--dev` itself. */
export function memberEnvironment(
  env: Readonly<Record<string, string | undefined>>,
): Record<string, string | undefined> {
  const own = ownFlags.map((flag) => `ETCD_${flag.toUpperCase().replaceAll("-", "_")}`);
  return Object.fromEntries(Object.entries(env).filter(([name]) => !own.includes(name)));
}
