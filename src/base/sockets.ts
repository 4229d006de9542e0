/** Remote address and TLS status of an accepted connection. */
import type { Socket } from "node:net";

/** Formats the remote address for logs and handlers: `address:port`, or `unix` for a Unix socket. */
export function formatRemoteAddress({ remoteAddress, remotePort }: Socket): string {
  if (remoteAddress === undefined) return "unix";
  const address = plainAddress(remoteAddress);
  return address.includes(":") ? `[${address}]:${remotePort}` : `${address}:${remotePort}`;
}

/** Converts an IPv4-mapped address, which a dual-stack listener reports for IPv4 clients, to plain IPv4. */
export function plainAddress(address: string): string {
  return /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(address)?.[1] ?? address;
}

/** Whether the connection uses TLS. */
export function isEncrypted(socket: Socket): boolean {
  return "encrypted" in socket && socket.encrypted === true;
}
