/** Hints printed at startup: commands to try next, and how to fix a failed start. */
import { join, resolve } from "node:path";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { ServerConfig } from "./config.js";

/** Matches litectl's default endpoint. */
const defaultEndpoint = /^http:\/\/(?:127\.0\.0\.1|localhost|0\.0\.0\.0):2379$/;

export function readyText(config: ServerConfig): string {
  const { listenClientUrls, advertiseClientUrls } = config;
  const isDefault = listenClientUrls.some((url) => defaultEndpoint.test(url));
  const endpoints = isDefault ? [] : [`  export ETCDCTL_ENDPOINTS=${shellQuote(advertiseClientUrls.join(","))}`];
  return [
    `litecd is serving clients at ${listenClientUrls.join(", ")}. Stop it with Ctrl-C. In another terminal:`,
    ...endpoints,
    ...tlsLines(config),
    "  litectl put greeting hello",
    "  litectl get greeting",
    "",
  ].join("\n");
}

/** Returns the environment variables that litectl needs to verify the server and to present a client certificate. */
function tlsLines({ advertiseClientUrls, clientTls, dataDir }: ServerConfig): readonly string[] {
  const { identity, requireCertificate, trustedCaFile } = clientTls;
  if (identity === undefined || !advertiseClientUrls.some((url) => url.startsWith("https:"))) return [];
  const caFile = identity.kind === "selfSigned" ? join(dataDir, generatedCertificate) : trustedCaFile;
  return [
    ...(caFile === undefined ? [] : [`  export ETCDCTL_CACERT=${shellQuote(resolve(caFile))}`]),
    ...(requireCertificate ? ["  export ETCDCTL_CERT=YOUR-CERTIFICATE ETCDCTL_KEY=YOUR-KEY"] : []),
  ];
}

/** Path of the --auto-tls certificate, relative to the data directory. */
const generatedCertificate = "fixtures/client/cert.pem";

/** Returns a hint for a startup error, or an empty string if there is none. */
export function startupHint(error: unknown, config: ServerConfig, isManaged = false): string {
  const { code, port, reason, flag } = error as Readonly<Record<"code" | "port" | "reason" | "flag", unknown>>;
  if (reason === "inUse") {
    return `Another litecd is using ${config.dataDir}: stop it, or choose another directory with --data-dir.\n`;
  }
  if (reason === "unusable") {
    return `Fix the directory, or choose another one with ${flag === "--wal-dir" ? flag : "--data-dir"}.\n`;
  }
  if (error instanceof Error && error.message.endsWith("; replace this member")) {
    return (
      "The only voter of a cluster cannot be replaced. Start it once with --force-new-cluster, to continue from its newest consistent " +
      "state, or restore with 'litectl backup restore' or 'litectl snapshot restore'.\n"
    );
  }
  if (code !== "EADDRINUSE") return "";
  const on = flagsOfPorts(config).find(({ urls }) => urls.some((url) => url.endsWith(`:${String(port)}`)));
  const where =
    on === undefined ? "another port" : `another port with ${isManaged ? (on.managed ?? on.flags) : on.flags}`;
  return `Another program is listening on that port: stop it, or choose ${where}.\n`;
}

function flagsOfPorts({ listenClientUrls, listenPeerUrls, listenMetricsUrls }: ServerConfig) {
  return [
    { urls: listenClientUrls, flags: "--listen-client-urls and --advertise-client-urls", managed: "--client-port" },
    {
      urls: listenPeerUrls,
      flags: "--listen-peer-urls, --initial-advertise-peer-urls and --initial-cluster",
      managed: "--peer-port",
    },
    { urls: listenMetricsUrls, flags: "--listen-metrics-urls" },
  ];
}
