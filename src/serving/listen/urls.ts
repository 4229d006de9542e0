/** Inspects listen URLs and advertised URLs that are already validated. */
import { decodeUrlHost } from "../../base/ipv6-zones.js";

/** Returns the host of a URL, without IPv6 brackets. Returns undefined for Unix sockets. */
export function parseHost(url: string): string | undefined {
  if (/^unixs?:/.test(url)) return undefined;
  const [, name, ipv6] = /^\w+:\/\/(?:[^@/]*@)?(\[([^\]]*)\]|[^:]*):\d+$/.exec(url) ?? [];
  const host = ipv6 ?? name;
  return host === undefined ? undefined : decodeUrlHost(host);
}

/** Whether a URL uses TLS. */
export function isSecureUrl(url: string): boolean {
  return /^(https|unixs):/.test(url);
}
