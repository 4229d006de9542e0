/** Client options from the environment variables that etcdctl reads. */
import { goBoolean } from "../base/go/go-boolean.js";
import { type ClientOptions, endpointDefault, type PasswordAuth, type TokenAuth } from "./options.js";
import { splitEndpoints } from "./transport/endpoint-urls.js";
import type { TlsOptions } from "./transport/transport.js";

/** Environment variables, in the shape of `process.env`. */
type Environment = Readonly<Record<string, string | undefined>>;

/** Minimum keepalive ping interval. A server closes the connection if a client pings much more often than this. */
const keepAliveMsMin = 10_000;
const keepAliveTimeoutMsDefault = 6_000;

/**
 * Builds client options from the `ETCDCTL_*` environment variables:
 *
 * - Endpoints: ENDPOINTS, or DISCOVERY_SRV with DISCOVERY_SRV_NAME. DISCOVERY_SRV takes precedence.
 * - TLS: CACERT, CERT, KEY, INSECURE_SKIP_TLS_VERIFY, INSECURE_TRANSPORT and INSECURE_DISCOVERY.
 * - Authentication: USER (`name` or `name:password`), PASSWORD and AUTH_JWT_TOKEN. If PASSWORD is set, USER is not split at a colon.
 *   AUTH_JWT_TOKEN takes precedence over USER and PASSWORD.
 * - Limits: DIAL_TIMEOUT, COMMAND_TIMEOUT, KEEPALIVE_TIME, KEEPALIVE_TIMEOUT, MAX_REQUEST_BYTES and MAX_RECV_BYTES.
 *
 * As in etcdctl, an empty variable counts as unset, and so does an invalid number, duration or boolean. Unset variables use the SDK's
 * defaults, not etcdctl's. Throws a TypeError for a user without a password or a certificate without a key.
 */
export function optionsFromEnv(env: Environment = process.env): ClientOptions {
  const get = (name: string): string | undefined => env[`ETCDCTL_${name}`] || undefined;
  const timeoutMs = parseDurationMs(get("COMMAND_TIMEOUT"));
  const connectTimeoutMs = parseDurationMs(get("DIAL_TIMEOUT"));
  const requestBytesMax = parseUnsigned(get("MAX_REQUEST_BYTES"));
  const responseBytesMax = parseUnsigned(get("MAX_RECV_BYTES"));
  const tls = tlsFrom(get);
  const auth = authFrom(get);
  const keepAlive = keepAliveFrom(get);
  return {
    endpoints: endpointsFrom(get),
    ...(tls === undefined ? {} : { tls }),
    ...(auth === undefined ? {} : { auth }),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(connectTimeoutMs === undefined ? {} : { connectTimeoutMs }),
    ...(keepAlive === undefined ? {} : { keepAlive }),
    ...(requestBytesMax === undefined || requestBytesMax <= 0 ? {} : { requestBytesMax }),
    ...(responseBytesMax === undefined || responseBytesMax <= 0 ? {} : { responseBytesMax }),
  };
}

type Get = (name: string) => string | undefined;

function endpointsFrom(get: Get): string {
  const domain = get("DISCOVERY_SRV");
  if (domain === undefined) return stripCredentials(get("ENDPOINTS") ?? endpointDefault);
  const service = get("DISCOVERY_SRV_NAME");
  return `etcd+srv://${domain}${service === undefined ? "" : `?service=${encodeURIComponent(service)}`}`;
}

/** Strips credentials from endpoint URLs, so that the options can be printed safely. */
function stripCredentials(endpoints: string): string {
  return endpoints.includes("@") ? splitEndpoints([endpoints]).join(",") : endpoints;
}

/** Returns undefined if no variable requests TLS. `https` endpoints use TLS regardless. */
function tlsFrom(get: Get): TlsOptions | undefined {
  const [ca, cert, key] = [get("CACERT"), get("CERT"), get("KEY")];
  if ((cert === undefined) !== (key === undefined))
    throw new TypeError("ETCDCTL_CERT and ETCDCTL_KEY must be set together");
  const insecureSkipVerify = goBoolean(get("INSECURE_SKIP_TLS_VERIFY")) ?? false;
  const secureOnly = goBoolean(get("INSECURE_TRANSPORT")) === false;
  const discovered = get("DISCOVERY_SRV") !== undefined && goBoolean(get("INSECURE_DISCOVERY")) === false;
  const wanted = ca !== undefined || cert !== undefined || insecureSkipVerify || secureOnly || discovered;
  if (!wanted) return undefined;
  return {
    ...(ca === undefined ? {} : { ca: { file: ca } }),
    ...(cert === undefined || key === undefined ? {} : { cert: { file: cert }, key: { file: key } }),
    ...(insecureSkipVerify ? { insecureSkipVerify } : {}),
    ...(discovered ? { serverName: get("DISCOVERY_SRV") ?? "" } : {}),
  };
}

function authFrom(get: Get): PasswordAuth | TokenAuth | undefined {
  const token = get("AUTH_JWT_TOKEN");
  if (token !== undefined) return { token };
  const user = get("USER");
  if (user === undefined) return undefined;
  const password = get("PASSWORD");
  if (password !== undefined) return { username: user, password };
  const colon = user.indexOf(":");
  if (colon === -1) throw new TypeError("ETCDCTL_USER has no password, and ETCDCTL_PASSWORD is not set");
  return { username: user.slice(0, colon), password: user.slice(colon + 1) };
}

function keepAliveFrom(get: Get): { timeMs: number; timeoutMs: number } | undefined {
  const timeMs = parseDurationMs(get("KEEPALIVE_TIME"));
  const timeoutMs = parseDurationMs(get("KEEPALIVE_TIMEOUT"));
  if (timeMs === undefined && timeoutMs === undefined) return undefined;
  return { timeMs: Math.max(keepAliveMsMin, timeMs ?? 0), timeoutMs: timeoutMs ?? keepAliveTimeoutMsDefault };
}

const unitsMs: ReadonlyMap<string, number> = new Map([
  ["ns", 1e-6],
  ["us", 1e-3],
  ["µs", 1e-3],
  ["μs", 1e-3],
  ["ms", 1],
  ["s", 1_000],
  ["m", 60_000],
  ["h", 3_600_000],
]);

/**
 * Parses a Go duration such as "1m30s" into milliseconds. Returns undefined if it is invalid or negative. The full parser in `base/go/go-formats.ts`
 * is not used, because every import of this package would then have to load it.
 */
function parseDurationMs(text: string | undefined): number | undefined {
  if (text === "0") return 0;
  if (text === undefined || !/^\+?(?:(?:\d+\.?\d*|\.\d+)(?:ns|us|µs|μs|ms|s|m|h))+$/u.test(text)) return undefined;
  let total = 0;
  for (const [, amount = "", unit = ""] of text.matchAll(/(\d+\.?\d*|\.\d+)([a-zµμ]+)/gu)) {
    total += Number(amount) * (unitsMs.get(unit) ?? 0);
  }
  return total;
}

function parseUnsigned(text: string | undefined): number | undefined {
  return text !== undefined && /^\d+$/.test(text) ? Number(text) : undefined;
}
