/**
 * Reserves file descriptors for the member's own use: its log and state, threads, certificates, snapshots and peer connections. Without the
 * reserve, client connections could use up all descriptors, and the next disk write could fail.
 */
import type { Socket } from "node:net";
import { openFilesMax } from "./os-integration.js";

/** The decision about a new connection. "short-lived" accepts the connection only for a few seconds, which is enough for a health check. */
export type AcceptDecision = "normal" | "short-lived" | "refused";

export interface FileReserveOptions {
  /** The open file limit. If undefined, no connection is refused. */
  readonly openFilesMax: number | undefined;
  /** Called for each excess connection, which is a connection that is refused or accepted only as short-lived. */
  readonly onExcess: () => void;
  /** Called when the connection limit is first reached. It is called again only after a minute without excess connections. */
  readonly onFull: (limits: { readonly openFilesMax: number; readonly reserved: number }) => void;
  readonly nowMs?: () => number;
}

/** Size of the reserve: 150 descriptors as in etcd, but at most a third of the limit, so that some clients can always connect. */
export const reservedMax = 150;
const reservedShare = 1 / 3;
/**
 * Fraction of the reserve that short-lived connections may use. They are counted directly, because the member's own descriptor use varies
 * and would distort a limit based on descriptor numbers.
 */
const shortLivedShare = 1 / 5;
/**
 * Fractions of the reserve that must remain free after a connection is accepted. The first is for short-lived connections, and the second
 * for peer connections.
 */
const afterShortLivedShare = 1 / 2;
const afterPeersShare = 1 / 3;

/** After this long without an excess connection, `onFull` is called again for the next excess connection. */
const quietMs = 60_000;

export class FileReserve {
  private readonly options: FileReserveOptions;
  private readonly filesMax: number;
  private readonly reserved: number;
  private lastExcessMs = -Infinity;
  private shortLivedCount = 0;

  constructor(options: FileReserveOptions) {
    this.options = options;
    this.filesMax = options.openFilesMax ?? Infinity;
    this.reserved = Math.floor(Math.min(reservedMax, this.filesMax * reservedShare));
  }

  /** Decides whether to accept a new client connection. */
  client(socket: Socket): AcceptDecision {
    const entry = this.entry(socket, { normal: this.reserved, "short-lived": this.reserved * afterShortLivedShare });
    if (entry !== "short-lived") return entry;
    if (this.shortLivedCount >= this.reserved * shortLivedShare) return "refused";
    this.shortLivedCount++;
    socket.once("close", () => this.shortLivedCount--);
    return entry;
  }

  /** Decides whether to accept a new peer connection. Peers may use more of the reserve than clients. */
  peer(socket: Socket): AcceptDecision {
    const freeRequired = this.reserved * afterPeersShare;
    return this.entry(socket, { normal: freeRequired, "short-lived": freeRequired });
  }

  /** Decides from the socket's descriptor number. `freeRequired` is the number of descriptors that must remain free for each decision. */
  private entry(socket: Socket, freeRequired: Readonly<Record<"normal" | "short-lived", number>>): AcceptDecision {
    const number = fileDescriptor(socket);
    if (number < this.filesMax - freeRequired.normal) return "normal";
    this.reportExcess();
    return number < this.filesMax - freeRequired["short-lived"] ? "short-lived" : "refused";
  }

  private reportExcess(): void {
    const { onExcess, onFull, nowMs = () => performance.now() } = this.options;
    const now = nowMs();
    if (now - this.lastExcessMs > quietMs) onFull({ openFilesMax: this.filesMax, reserved: this.reserved });
    this.lastExcessMs = now;
    onExcess();
  }
}

/** Creates a reserve based on the process's current open file limit. */
export function fileReserve(options: Omit<FileReserveOptions, "openFilesMax">): FileReserve {
  return new FileReserve({ ...options, openFilesMax: openFilesMax() });
}

/**
 * Returns a socket's file descriptor. The OS assigns the lowest free descriptor, so the number shows roughly how many descriptors are in
 * use.
 *
 * Returns 0 if Node does not expose the descriptor. Node exposes it through the internal `_handle.fd` on every system that has file
 * descriptors. The connection limit tests fail if that changes.
 */
function fileDescriptor(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, "_handle");
  const number = typeof handle === "object" && handle !== null ? (handle as { fd?: unknown }).fd : undefined;
  return typeof number === "number" ? number : 0;
}
