/** Builds the config of per-client limits and of the access log. */
import { resolve } from "node:path";
import type { AccessLogConfig, ClientLimit, ClientLimitsConfig, LogConfig } from "./config.js";
import type { FlagValues } from "./flags.js";
import { ConfigError } from "./settings.js";

const isSet = ({ max, users }: ClientLimit): boolean => max > 0 || [...(users?.values() ?? [])].some((own) => own > 0);

export function clientLimitsConfig(values: FlagValues): ClientLimitsConfig | undefined {
  const limits = {
    connections: values["max-client-connections"],
    watches: values["max-client-watches"],
    readBytesPerSecond: values["max-client-read-rate"],
    writeBytesPerSecond: values["max-client-write-rate"],
  };
  return Object.values(limits).some(isSet)
    ? { ...limits, reportOnly: values["client-limit-mode"] === "report" }
    : undefined;
}

/** Throws ConfigError. */
export function accessLogConfig(values: FlagValues, { outputs, rotation }: LogConfig): AccessLogConfig | undefined {
  const { "access-log": path, "access-log-requests": requests } = values;
  if (path === "" && requests === "all") throw new ConfigError("--access-log-requests requires --access-log");
  if (path === "") return undefined;
  const stream = path === "-" ? "stdout" : path;
  if (["stdout", "stderr"].includes(stream))
    throw new ConfigError(`--access-log takes a path: use /dev/${stream}, or ./${path} for a file`);
  if (outputs.some((output) => output.kind === "file" && resolve(output.path) === resolve(path)))
    throw new ConfigError("--access-log must not be a file of --log-outputs");
  return { path, requests, rotation };
}
