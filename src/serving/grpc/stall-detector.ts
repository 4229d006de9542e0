/**
 * Detects clients that have stopped reading. Node reports only completed writes, and the kernel accepts megabytes at a time. On a slow
 * link, minutes can therefore pass without a completed write. To distinguish a slow client from a stalled one, the detector also checks the
 * kernel's send queue.
 */
import { existsSync, readFileSync, readlinkSync } from "node:fs";
import type { Socket } from "node:net";
import type { ServerConnection } from "../../http2/server.js";
import type { Clock } from "../../runtime/clock.js";

/** A client that reads none of its pending data for this long is disconnected, even if the connection is already closing. */
export const stalledMsMax = 30_000;
const checkIntervalMs = 15_000;

export class StallDetector {
  private readonly socket: Socket;
  private readonly http2: ServerConnection;
  private readonly clock: Clock;
  private cancel: (() => void) | undefined;
  private lastTakenBytes = 0;
  private lastMark: string | undefined;
  private lastMoveMs: number;

  /** Starts monitoring, and destroys the connection if its output stalls. Call `close` when the connection closes. */
  constructor(socket: Socket, http2: ServerConnection, clock: Clock) {
    this.socket = socket;
    this.http2 = http2;
    this.clock = clock;
    this.lastMoveMs = clock.monotonicMs();
    this.scheduleCheck();
  }

  close(): void {
    this.cancel?.();
  }

  /** Whether data is pending for the client. The kernel's send queue counts only while the connection is closing. */
  get hasUndeliveredData(): boolean {
    if (this.http2.waitingBytes > 0) return true;
    return this.http2.hasEnded && (sendQueueBytes(this.socket, this.clock) ?? 0) > 0;
  }

  /** A value that changes whenever the client reads data, even if no write completes. */
  get progressMark(): string {
    return `${getHandle(this.socket)?.writeQueueSize} ${sendQueueBytes(this.socket, this.clock)}`;
  }

  private scheduleCheck(): void {
    this.cancel = this.clock.after(checkIntervalMs, () => this.check());
  }

  private check(): void {
    const nowMs = this.clock.monotonicMs();
    const { takenBytes } = this.http2;
    const isQuiet = this.hasUndeliveredData && takenBytes === this.lastTakenBytes;
    // Querying the kernel is expensive, so do it only for connections that appear stalled.
    const progressMark = isQuiet ? this.progressMark : undefined;
    const isStalled = progressMark !== undefined && progressMark === this.lastMark;
    if (!isQuiet || (this.lastMark !== undefined && !isStalled)) this.lastMoveMs = nowMs;
    this.lastTakenBytes = takenBytes;
    this.lastMark = progressMark;
    if (isStalled && nowMs - this.lastMoveMs >= stalledMsMax) this.http2.destroy();
    else this.scheduleCheck();
  }
}

/**
 * Undocumented fields of Node's socket handle. If Node removes them, stalled clients are still detected, but a slow client may be treated
 * as stalled.
 */
interface Handle {
  /** The socket's file descriptor. */
  readonly fd: number;
  /** Bytes that the kernel has not yet accepted. */
  readonly writeQueueSize: number;
}

function getHandle(socket: Socket): Handle | undefined {
  return (Reflect.get(socket, "_handle") as Handle | null) ?? undefined;
}

/** Returns the unacknowledged bytes in the kernel's TCP send queue. Returns undefined for Unix sockets and on systems other than Linux. */
function sendQueueBytes(socket: Socket, clock: Clock): number | undefined {
  const { fd } = getHandle(socket) ?? {};
  if (process.platform !== "linux" || fd === undefined || fd < 0) return undefined;
  try {
    const [, inode = ""] = /^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/self/fd/${fd}`)) ?? [];
    return parseSendQueue(readTcpTable(clock), inode);
  } catch {
    // The socket has closed, or /proc is not accessible.
    return undefined;
  }
}

/**
 * Cache TTL for the kernel's TCP table. The table has a line for each socket on the machine, and reading thousands of lines takes tens of
 * ms.
 */
const tableTtlMs = 1_000;
let table: { readonly atMs: number; readonly text: string } | undefined;

function readTcpTable(clock: Clock): string {
  const atMs = clock.monotonicMs();
  if (table === undefined || Math.abs(atMs - table.atMs) >= tableTtlMs) {
    // tcp6 does not exist on a machine without IPv6.
    const files = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].filter((file) => existsSync(file));
    table = { atMs, text: files.map((file) => readFileSync(file, "latin1")).join("") };
  }
  return table.text;
}

/**
 * Returns a socket's tx_queue from the TCP table. The table's columns are: slot, two addresses, state, "tx_queue:rx_queue" in hex, timer,
 * retransmits, uid, timeout, inode.
 */
function parseSendQueue(text: string, inode: string): number | undefined {
  for (let at = text.indexOf(` ${inode} `); at >= 0; at = text.indexOf(` ${inode} `, at + 1)) {
    const [, , , , queues = "", , , , , found] = text
      .slice(text.lastIndexOf("\n", at) + 1, at + inode.length + 1)
      .trim()
      .split(/ +/);
    if (found === inode) return Number.parseInt(queues, 16);
  }
  return undefined;
}
