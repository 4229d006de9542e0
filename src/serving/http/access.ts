/** Keeps web pages from calling the server through a visitor's browser: the checks of the Host and Origin headers, and CORS. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { isIP } from "node:net";
import { isEncrypted } from "../../base/net/sockets.js";
import { errorReply, type Reply } from "./reply.js";

/** Access rules based on the request's Host header and, for browsers, its Origin. */
export interface AccessRules {
  /** Origins whose pages may send requests. `*` allows all. */
  readonly corsOrigins: readonly string[];
  /**
   * Host names allowed in plaintext requests. An empty list or `*` allows all. The list prevents DNS rebinding attacks. In such an attack,
   * a website points its own host name at this server to bypass the browser's same-origin policy.
   */
  readonly hostWhitelist: readonly string[];
  /** The advertised client URLs, whose host names belong to the operator. */
  readonly ownUrls?: readonly string[];
}

/**
 * Applies the access rules and sets the CORS headers. Returns the reply to send if the request is not allowed or the method is OPTIONS.
 * Returns undefined if the request may proceed.
 */
export function applyAccessRules(
  rules: AccessRules,
  request: IncomingMessage,
  response: ServerResponse,
): Reply | undefined {
  const refusal = checkAccess(rules, request);
  if (refusal !== undefined) return refusal;
  const origin = allowedOrigin(rules.corsOrigins, request.headers.origin);
  if (origin !== undefined) {
    response.setHeader("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
    response.setHeader("Access-Control-Allow-Origin", origin);
    response.setHeader("Access-Control-Allow-Headers", "accept, content-type, authorization");
  }
  return request.method === "OPTIONS" ? { httpStatus: 200, body: "" } : undefined;
}

/** Returns the error reply for a request or WebSocket that is not allowed, or undefined. */
export function checkAccess(rules: AccessRules, request: IncomingMessage): Reply | undefined {
  return checkHost(rules, request) ?? checkOrigin(rules, request);
}

/**
 * Returns the error reply for a request from a foreign page, or undefined. Omitting the CORS headers is not enough: a browser would still
 * send a simple POST or open a WebSocket. It adds an Origin header to both, even for the page's own origin.
 */
export function checkOrigin(rules: AccessRules, request: IncomingMessage): Reply | undefined {
  const { origin, host = "" } = request.headers;
  if (origin === undefined || allowedOrigin(rules.corsOrigins, origin) !== undefined) return undefined;
  // Many WebSocket libraries send the server's own address as the origin. After DNS rebinding, so does a foreign page.
  const [, secure, authority] = /^(?:http|ws)(s?):\/\/(.*)$/.exec(origin) ?? [];
  const isVerified = isEncrypted(request.socket) ? secure === "s" : isOwnHost(rules, hostname(host));
  if (authority === host && isVerified) return undefined;
  const why = `origin ${JSON.stringify(origin)} is not allowed`;
  return errorReply(403, `${why}: a web page can call only a member that has the page's origin in --cors`);
}

/** Whether a website cannot point this host at the server. */
function isOwnHost({ hostWhitelist, ownUrls = [] }: AccessRules, host: string): boolean {
  const advertised = ownUrls.map((url) => hostname(url.replace(/^\w+:\/\//, "")));
  return isIP(host) !== 0 || (host !== "*" && ["localhost", ...hostWhitelist, ...advertised].includes(host));
}

function checkHost({ hostWhitelist }: AccessRules, request: IncomingMessage): Reply | undefined {
  const host = hostname(request.headers.host ?? "");
  const allowsAll = hostWhitelist.length === 0 || hostWhitelist.includes("*");
  // With TLS, the browser has already verified the host name against the certificate.
  if (isEncrypted(request.socket) || allowsAll || hostWhitelist.includes(host)) return undefined;
  const why = `host ${JSON.stringify(host)} is not allowed over plaintext HTTP`;
  return errorReply(421, `${why}: use https, or add the host to --host-whitelist`);
}

function allowedOrigin(origins: readonly string[], requested: string | undefined): string | undefined {
  if (origins.includes("*")) return "*";
  return requested !== undefined && origins.includes(requested) ? requested : undefined;
}

/** Returns the host in a Host header, without the port or IPv6 brackets. */
function hostname(host: string): string {
  return /^\[([^\]]*)\](?::\d+)?$/.exec(host)?.[1] ?? host.replace(/:\d+$/, "");
}
