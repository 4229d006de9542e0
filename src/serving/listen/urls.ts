/** Inspects listen URLs and advertised URLs. */
import { decodeUrlHost } from "../../base/net/ipv6-zones.js";

/** Returns the host of a URL, without IPv6 brackets. Returns undefined for Unix sockets. */
export function parseHost(url: string): string | undefined {
  if (/^unixs?:/.test(url)) return undefined;
  const [, name, ipv6] = /^\w+:\/\/(?:[^@/]*@)?(\[([^\]]*)\]|[^:]*):\d+$/.exec(url) ?? [];
  const host = ipv6 ?? name;
  return host === undefined ? undefined : decodeUrlHost(host);
}

/**
 * Parses `host:port` or `[ipv6]:port`. Returns undefined if the text has another form. "localhost" can resolve to IPv4 or IPv6, so it
 * becomes 127.0.0.1, and listener and dialer always use the same address. `name` is the host as written.
 */
export function parseHostAndPort(
  text: string,
): { readonly name: string; readonly host: string; readonly port: number } | undefined {
  const [, ipv6, plain, port] = /^(?:\[([^\]]+)\]|([^:/]+)):(\d+)$/.exec(text) ?? [];
  const name = ipv6 ?? plain;
  if (name === undefined) return undefined;
  return { name, host: name === "localhost" ? "127.0.0.1" : decodeUrlHost(name), port: Number(port) };
}

/** Whether a URL uses TLS. */
export function isSecureUrl(url: string): boolean {
  return /^(https|unixs):/.test(url);
}
