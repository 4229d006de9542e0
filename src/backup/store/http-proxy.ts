/** Chooses the HTTP proxy for a server from the usual variables, and opens tunnels through it. Errors never quote the proxy's credentials. */
import * as http from "node:http";
import * as https from "node:https";
import { BlockList, isIP, type Socket } from "node:net";
import { unescape as decodePercent } from "node:querystring";
import { AttemptError } from "./retry.js";
import type { StoreOptions } from "./types.js";
import { firstVariable } from "./variables.js";

/** Returns undefined for a direct connection. Throws if the variable is invalid. */
export function findProxy(server: URL, env: StoreOptions["env"]): URL | undefined {
  const name = server.protocol.replace(":", "_proxy");
  const [text, source] = firstVariable(env, name, name.toUpperCase()) ?? [];
  const [exempt = ""] = firstVariable(env, "no_proxy", "NO_PROXY") ?? [];
  if (text === undefined || exempt.split(/[\s,]+/).some((entry) => isExempt(server, entry))) return undefined;
  const url = text.includes("://") ? text : `http://${text}`;
  if (/^https?:\/\/[^/\\?#]+\/?$/i.test(url) && URL.canParse(url)) return new URL(url);
  throw new Error(`invalid ${source}: use http[s]://[USER:PASSWORD@]HOST[:PORT], and percent-encode the password`);
}

/** An entry is `*`, a CIDR range, or an address or domain with an optional port. A domain includes its subdomains. */
function isExempt(server: URL, entry: string): boolean {
  const host = withoutBrackets(server.hostname);
  const [pattern = "", bits] = withoutBrackets(
    isIP(entry) ? entry : entry.replace(new RegExp(`:${port(server)}$`), ""),
  ).split("/");
  if (pattern === "*") return true;
  if (isIP(host) === 0) return pattern !== "" && `.${host}`.endsWith(pattern.toLowerCase().replace(/^\*?\.?/, "."));
  const [family, bitsMax] = isIP(host) === 4 ? (["ipv4", 32] as const) : (["ipv6", 128] as const);
  if (isIP(pattern) !== isIP(host) || !/^\d+$/.test(bits ?? "0") || Number(bits) > bitsMax) return false;
  const range = new BlockList();
  range.addSubnet(pattern, Number(bits ?? bitsMax), family);
  return range.check(host, family);
}

const withoutBrackets = (host: string): string => host.replace(/[[\]]/g, "");
const port = (url: URL): string => url.port || (url.protocol === "https:" ? "443" : "80");

type ProxyRequest = Omit<https.RequestOptions, "headers"> & { readonly headers?: http.OutgoingHttpHeaders };

/** Starts a request to the proxy itself. */
export function requestProxy(proxy: URL, options: ProxyRequest): http.ClientRequest {
  const login = Buffer.from(decodePercent(`${proxy.username}:${proxy.password}`)).toString("base64");
  const headers = { ...options.headers, ...(proxy.username ? { "proxy-authorization": `Basic ${login}` } : {}) };
  // By default, the proxy's certificate would be checked against the Host header.
  const servername = isIP(withoutBrackets(proxy.hostname)) ? "" : proxy.hostname;
  return (proxy.protocol === "https:" ? https : http).request(proxy.origin, { ...options, headers, servername });
}

/** Resolves with a connection to the server. The caller bounds the wait with `options.signal`. */
export function openTunnel(
  { proxy, server }: Readonly<Record<"proxy" | "server", URL>>,
  options: ProxyRequest,
): Promise<Socket> {
  const path = `${server.hostname}:${port(server)}`;
  const request = requestProxy(proxy, { ...options, method: "CONNECT", path, headers: { host: path }, agent: false });
  return new Promise((resolve, reject) => {
    request.on("error", reject).on("connect", ({ statusCode = 0 }, socket) => {
      if (statusCode >= 200 && statusCode < 300) return resolve(socket);
      socket.destroy();
      const isTemporary = statusCode >= 500 || statusCode === 408 || statusCode === 429;
      const problem = `the proxy ${proxy.host} returned HTTP ${statusCode} for a connection to ${path}`;
      const advice = isTemporary ? "" : "; check the proxy's rules, and the user and password in HTTPS_PROXY";
      reject(new AttemptError(isTemporary ? "unavailable" : "refused", problem + advice));
    });
    request.end();
  });
}
