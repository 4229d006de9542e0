/**
 * Loop detection for the gateway, which cannot tag the connections that it forwards. In a loop, connections pile up and none gets a
 * response. The gateway then sends a probe with a random token to the endpoint, and checks whether the probe comes back as a client.
 */
import { randomUUID } from "node:crypto";
import { connect, type Socket } from "node:net";
import type { Address } from "./addresses.js";

/** Number of open connections without a response that triggers a probe. */
const silentMax = 64;
const probeMsMax = 5_000;

/** Monitors one endpoint. */
export class LoopDetector {
  private readonly address: Address;
  /** A request that is harmless to a member. */
  private readonly request = Buffer.from(`GET /version HTTP/1.0\r\nLitecd-Gateway-Probe: ${randomUUID()}\r\n\r\n`);
  /** Connections opened since the endpoint's last response or the last probe. */
  private readonly silent = new Set<Socket>();

  constructor(address: Address) {
    this.address = address;
  }

  /** Registers a new connection to the endpoint. The caller must start reading from it in the same event-loop iteration. */
  track(connection: Socket): void {
    this.silent.add(connection);
    connection.once("data", () => this.silent.clear()).once("close", () => this.silent.delete(connection));
    if (this.silent.size < silentMax) return;
    this.silent.clear();
    const probe = connect({ ...this.address, signal: AbortSignal.timeout(probeMsMax) });
    // Ignore errors: only the probe's arrival at this gateway matters, and client connections report an unreachable endpoint.
    probe.on("error", () => probe.destroy()).unref();
    probe.resume().write(this.request);
  }

  /** Whether a client's first bytes are the probe, which proves a loop. */
  isProbe(firstBytes: Buffer): boolean {
    return firstBytes.equals(this.request);
  }
}
