/**
 * Loop detection for the gateway, which cannot mark the connections that it passes on. In a loop, connections pile up and none gets
 * a response. The gateway then sends a request with a random token to the endpoint, and checks whether that arrives as a client.
 */
import { randomUUID } from "node:crypto";
import { connect, type Socket } from "node:net";
import type { Address } from "./addresses.js";

/** Open connections without a response that trigger a probe. */
const silentMax = 64;
const probeMsMax = 5_000;

/** Monitors one endpoint. */
export class LoopDetector {
  private readonly address: Address;
  /** A request that is harmless to a member. */
  private readonly request = Buffer.from(`GET /version HTTP/1.0\r\nLitecd-Gateway-Probe: ${randomUUID()}\r\n\r\n`);
  /** Opened since the endpoint's last response or the last probe. */
  private readonly silent = new Set<Socket>();

  constructor(address: Address) {
    this.address = address;
  }

  /** Registers a new connection to the endpoint. The caller must start to read it in the same tick. */
  track(connection: Socket): void {
    this.silent.add(connection);
    connection.once("data", () => this.silent.clear()).once("close", () => this.silent.delete(connection));
    if (this.silent.size < silentMax) return;
    this.silent.clear();
    const probe = connect({ ...this.address, signal: AbortSignal.timeout(probeMsMax) });
    // Only its arrival at this gateway matters. Clients' connections report an unreachable endpoint.
    probe.on("error", () => probe.destroy()).unref();
    probe.resume().write(this.request);
  }

  /** Whether a client's first bytes are the probe, which proves a loop. */
  isProbe(firstBytes: Buffer): boolean {
    return firstBytes.equals(this.request);
  }
}
