/**
 * Keeps a part of the files that the process may open for the member itself: for its log and state, its threads, certificates,
 * snapshots and the other members. Without it, clients that are too many would take what the next write needs.
 */
import type { Socket } from "node:net";
import { openFilesMax } from "./process.js";

/** "visits": there is room for a short visit only, as for a question about health. */
export type Entry = "stays" | "visits" | "refused";

export interface FileReserveOptions {
  /** Undefined if it is not known; then nobody is refused. */
  readonly openFilesMax: number | undefined;
  /** Called for each connection that may not stay. */
  readonly onExcess: () => void;
  /** Called when connections begin to be too many, and not again before they have been few enough for a while. */
  readonly onFull: (limits: { readonly openFilesMax: number; readonly kept: number }) => void;
  readonly nowMs?: () => number;
}

/** Of all files: as in etcd, and less of a small limit, so that some clients are served in any case. */
const keptMax = 150;
const keptShare = 1 / 3;
/** The share of the reserve that short visits may take. They are counted, since the member's own use of it comes and goes. */
const visitsShare = 1 / 5;
/** The shares of the reserve that must still be free after a visit, and after a connection from another member. */
const afterVisitsShare = 1 / 2;
const afterPeersShare = 1 / 3;

/** Without an excess for so long, the next one is news again. */
const quietMs = 60_000;

export class FileReserve {
  private readonly options: FileReserveOptions;
  private readonly filesMax: number;
  private readonly kept: number;
  private lastExcessMs = -Infinity;
  private visits = 0;

  constructor(options: FileReserveOptions) {
    this.options = options;
    this.filesMax = options.openFilesMax ?? Infinity;
    this.kept = Math.floor(Math.min(keptMax, this.filesMax * keptShare));
  }

  /** Whether a client that has just connected may stay. */
  client(socket: Socket): Entry {
    const entry = this.entry(socket, { stays: this.kept, visits: this.kept * afterVisitsShare });
    if (entry !== "visits") return entry;
    if (this.visits >= this.kept * visitsShare) return "refused";
    this.visits++;
    socket.once("close", () => this.visits--);
    return entry;
  }

  /** The same for a connection from another member, which may go further into the reserve. */
  peer(socket: Socket): Entry {
    const left = this.kept * afterPeersShare;
    return this.entry(socket, { stays: left, visits: left });
  }

  /** `left` says how many files have to be left over. */
  private entry(socket: Socket, left: Readonly<Record<"stays" | "visits", number>>): Entry {
    const number = fileNumber(socket);
    if (number < this.filesMax - left.stays) return "stays";
    this.excess();
    return number < this.filesMax - left.visits ? "visits" : "refused";
  }

  private excess(): void {
    const { onExcess, onFull, nowMs = () => performance.now() } = this.options;
    const now = nowMs();
    if (now - this.lastExcessMs > quietMs) onFull({ openFilesMax: this.filesMax, kept: this.kept });
    this.lastExcessMs = now;
    onExcess();
  }
}

/** A reserve within the limit that the process has now. */
export function fileReserve(options: Omit<FileReserveOptions, "openFilesMax">): FileReserve {
  return new FileReserve({ ...options, openFilesMax: openFilesMax() });
}

/**
 * The number of a connection's file. The system gives the lowest that is free, so all below it are taken: by whatever this
 * process does, and without counting. 0 if Node does not tell, which it does on every system with such numbers; the tests of a
 * full member fail with a version of Node that does not.
 */
function fileNumber(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, "_handle");
  const number = typeof handle === "object" && handle !== null ? (handle as { fd?: unknown }).fd : undefined;
  return typeof number === "number" ? number : 0;
}
