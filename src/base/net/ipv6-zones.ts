/** IPv6 zone identifiers (`fe80::1%eth0`). Link-local addresses need a zone, because the same address can exist on every interface. */

/** Decodes the host of a URL for use by the OS. In a URL, the % before a zone is encoded as %25. */
export function decodeUrlHost(host: string): string {
  return host.includes(":") ? host.replace(/%25(?=.)/, "%") : host;
}

/** Strips the zone, for use in certificates and headers. A zone is only meaningful on the local machine. */
export function withoutZone(host: string): string {
  return host.includes(":") ? host.replace(/%.*$/s, "") : host;
}
