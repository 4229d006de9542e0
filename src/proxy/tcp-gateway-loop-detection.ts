/**
 * Detects an endpoint that leads back to the TCP gateway itself. The gateway forwards raw bytes, so it cannot tag its connections. In a
 * loop, connections pile up and none gets a response. When that happens, the gateway sends a probe with a random token to the endpoint. If
 * the probe arrives at the gateway's own port, the endpoint is a loop.
 */
import { randomUUID } from "node:crypto";
import { connect, type Socket } from "node:net";
import type { HostPort } from "../base/net/dns-lookup.js";

/** Number of open connections without a response that triggers a probe. */
const connectionsWithoutResponseMax = 64;
const probeMsMax = 5_000;

/** Monitors one endpoint. */
export class LoopDetector {
  private readonly address: HostPort;
  /** The probe: an HTTP request that is harmless to a member. */
  private readonly request = Buffer.from(`GET /version HTTP/1.0\r\nLitecd-Gateway-Probe: ${randomUUID()}\r\n\r\n`);
  /** Open connections that were made since the endpoint last responded or was last probed. */
  private readonly connectionsWithoutResponse = new Set<Socket>();

  constructor(address: HostPort) {
    this.address = address;
  }

  /** Registers a new connection to the endpoint. The caller must start reading from the connection in the same event-loop iteration. */
  track(connection: Socket): void {
    this.connectionsWithoutResponse.add(connection);
    connection
      .once("data", () => this.connectionsWithoutResponse.clear())
      .once("close", () => this.connectionsWithoutResponse.delete(connection));
    if (this.connectionsWithoutResponse.size < connectionsWithoutResponseMax) return;
    this.connectionsWithoutResponse.clear();
    const probe = connect({ ...this.address, signal: AbortSignal.timeout(probeMsMax) });
    // Ignore errors: all that matters is whether the probe arrives back at this gateway. If the endpoint is unreachable, failing client
    // connections will report the problem.
    probe.on("error", () => probe.destroy()).unref();
    probe.resume().write(this.request);
  }

  /** Whether a client's first bytes are the probe, which proves a loop. */
  isProbe(firstBytes: Buffer): boolean {
    return firstBytes.equals(this.request);
  }
}
