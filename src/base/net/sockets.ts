/** Remote address and TLS status of an accepted connection. */
import { isIPv6, type Socket } from "node:net";

const unixNumbers = new WeakMap<Socket, number>();
let lastUnixNumber = 0;

/** Returns `host:port`, which identifies the connection. A Unix socket has neither, so it gets `unix` and a serial number. */
export function formatRemoteAddress(socket: Socket): string {
  const { remoteAddress, remotePort } = socket;
  if (remoteAddress === undefined) {
    if (!unixNumbers.has(socket)) unixNumbers.set(socket, ++lastUnixNumber);
    return `unix:${unixNumbers.get(socket)}`;
  }
  const address = plainAddress(remoteAddress);
  return address.includes(":") ? `[${address}]:${remotePort}` : `${address}:${remotePort}`;
}

/** Converts an IPv4-mapped address, which a dual-stack listener reports for IPv4 clients, to plain IPv4. */
export function plainAddress(address: string): string {
  return /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address)?.[1] ?? address;
}

/** Returns an IPv6 address, with or without brackets, in the form that a socket reports. Returns any other text unchanged. */
export function canonicalAddress(text: string): string {
  const bare = text.replace(/^\[(.*)\]$/, "$1");
  if (!isIPv6(bare)) return text;
  const [address = "", ...zone] = bare.split("%");
  return [plainAddress(canonicalIpv6(address)), ...zone].join("%");
}

/** Returns the shortest spelling of an IPv6 address that has no zone. Bun's `SocketAddress` would keep the given spelling. */
export function canonicalIpv6(address: string): string {
  const shortest = new URL(`http://[${address}]`).hostname.slice(1, -1);
  const groups = /^::ffff:(\w+):(\w+)$/
    .exec(shortest)
    ?.slice(1)
    .map((group) => Number.parseInt(group, 16));
  return groups === undefined ? shortest : `::ffff:${groups.flatMap((group) => [group >> 8, group & 255]).join(".")}`;
}

/** Whether the connection uses TLS. */
export function isEncrypted(socket: Socket): boolean {
  return "encrypted" in socket && socket.encrypted === true;
}
