/**
 * Network fault injection for a local cluster. A TCP proxy in front of every peer and client port applies separate conditions to each
 * direction of each pair. As with TCP, no data is lost: blocked data is delivered once the block is lifted. The connecting member is
 * identified through /proc, so this needs Linux.
 */
import { readdirSync, readlinkSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { connect, createServer, type Server, type Socket } from "node:net";

/** The conditions of one direction of a link. */
export interface LinkConditions {
  /** Whether data, and also the closing of a connection, is held back. */
  readonly blocked: boolean;
  readonly delayMs: number;
  /** Bandwidth limit, applied to each connection separately. */
  readonly bytesPerSecondMax: number;
}

/** The name that identifies all clients. */
export const clients = "clients";

const healthy: LinkConditions = { blocked: false, delayMs: 0, bytesPerSecondMax: Number.POSITIVE_INFINITY };
/** Bytes that a pump buffers before it applies backpressure, as a network would. */
const heldBytesMax = 1 << 20;
/** Maximum chunk size, so that a slow link delivers data gradually. */
const chunkBytesMax = 16 << 10;

/** Returns the names of the processes that may connect, by process ID. */
type Dialers = () => ReadonlyMap<number, string>;

/** The proxies of one cluster. The creator must dispose of it. */
export class Links {
  readonly #dialers: Dialers;
  readonly #conditions = new Map<string, LinkConditions>();
  readonly #servers: Server[] = [];
  readonly #connections = new Set<Connection>();
  readonly #inodes = new SocketInodes();
  #disposed = false;

  /** `dialers` returns the current process ID of each member. */
  constructor(dialers: Dialers) {
    this.#dialers = dialers;
  }

  /** Starts a proxy in front of a member's peer port and returns the URL to advertise. */
  async inFrontOfPeers(listenPeerUrl: string, name: string): Promise<string> {
    const { port } = new URL(listenPeerUrl);
    return `http://127.0.0.1:${await this.#serve(Number(port), name, (socket) => this.#identifyDialer(socket))}`;
  }

  /** Starts a proxy in front of a member's client port ("host:port") and returns the "host:port" for clients. */
  async inFrontOfClients(endpoint: string, name: string): Promise<string> {
    const port = Number(endpoint.split(":").at(-1));
    return `127.0.0.1:${await this.#serve(port, name, () => Promise.resolve(clients))}`;
  }

  /** Changes the conditions of one direction of a link. */
  set(from: string, to: string, change: Partial<LinkConditions>): void {
    this.#conditions.set(directionKey(from, to), { ...this.#at(from, to), ...change });
    for (const connection of this.#connections) connection.wake();
  }

  /** Changes the conditions of both directions of a link. */
  setBoth(one: string, other: string, change: Partial<LinkConditions>): void {
    this.set(one, other, change);
    this.set(other, one, change);
  }

  /** Clears all faults and delivers the data that was held back. */
  heal(): void {
    this.#conditions.clear();
    for (const connection of this.#connections) connection.wake();
  }

  /** Resets every connection between the two, whichever end opened it. */
  reset(one: string, other: string): void {
    for (const connection of this.#connections) {
      if (connection.joins(one, other)) connection.destroy();
    }
  }

  async dispose(): Promise<void> {
    this.#disposed = true;
    for (const connection of this.#connections) connection.destroy();
    await Promise.all(this.#servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  #at(from: string, to: string): LinkConditions {
    return this.#conditions.get(directionKey(from, to)) ?? healthy;
  }

  async #serve(targetPort: number, name: string, dialler: Dialler): Promise<number> {
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      socket.on("error", () => undefined);
      void dialler(socket).then((from) => this.#join({ from, to: name, socket, targetPort }));
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    this.#servers.push(server);
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the proxy is not bound to a TCP port");
    return address.port;
  }

  #join({ from, ...ends }: Omit<Ends, "from"> & { readonly from: string | undefined }): void {
    // The connecting process has already exited, or is not a member.
    if (from === undefined || this.#disposed) return void ends.socket.destroy();
    const connection = new Connection({ from, ...ends }, (a, b) => this.#at(a, b));
    this.#connections.add(connection);
    void connection.closed.then(() => this.#connections.delete(connection));
  }

  async #identifyDialer(socket: Socket): Promise<string | undefined> {
    const inode = await this.#inodes.of(socket.remotePort ?? 0, socket.localPort ?? 0);
    if (inode === undefined) return undefined;
    for (const [pid, name] of this.#dialers()) if (holds(pid, `socket:[${inode}]`)) return name;
    return undefined;
  }
}

/** Identifies the member at the other end of a socket. */
type Dialler = (socket: Socket) => Promise<string | undefined>;

function directionKey(from: string, to: string): string {
  return `${from}>${to}`;
}

/** Looks up sockets in /proc/net/tcp. Reading it takes milliseconds, so concurrent lookups share the next read. */
class SocketInodes {
  #next: Promise<ReadonlyMap<string, string>> | undefined;
  #current: Promise<unknown> = Promise.resolve();

  /** Returns the inode of the 127.0.0.1 socket with these local and remote ports. */
  async of(localPort: number, remotePort: number): Promise<string | undefined> {
    this.#next ??= this.#readNext();
    return (await this.#next).get(`0100007F:${hex(localPort)} 0100007F:${hex(remotePort)}`);
  }

  async #readNext(): Promise<ReadonlyMap<string, string>> {
    await this.#current;
    // Later lookups need a new read, because this one may miss their sockets.
    this.#next = undefined;
    const reading = readFile("/proc/net/tcp", "utf8");
    this.#current = reading.catch(() => undefined);
    const rows = (await reading)
      .split("\n")
      .slice(1)
      .map((line) => line.trim().split(/\s+/));
    return new Map(rows.map((columns) => [`${columns[1]} ${columns[2]}`, columns[9] ?? ""]));
  }
}

/** Formats a port as /proc/net/tcp does. */
function hex(port: number): string {
  return port.toString(16).toUpperCase().padStart(4, "0");
}

function holds(pid: number, link: string): boolean {
  const directory = `/proc/${pid}/fd`;
  try {
    return readdirSync(directory).some((descriptor) => tryReadLink(`${directory}/${descriptor}`) === link);
  } catch {
    // The process has exited.
    return false;
  }
}

function tryReadLink(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    // The descriptor was closed after the directory was listed.
    return undefined;
  }
}

interface Ends {
  readonly from: string;
  readonly to: string;
  readonly socket: Socket;
  readonly targetPort: number;
}

/** One connection through a proxy: two sockets and a pump for each direction. */
class Connection {
  readonly closed: Promise<void>;
  readonly #ends: readonly [string, string];
  readonly #sockets: readonly [Socket, Socket];
  readonly #pumps: readonly [Pump, Pump];

  constructor({ from, to, socket, targetPort }: Ends, conditions: (from: string, to: string) => LinkConditions) {
    const target = connect({ port: targetPort, host: "127.0.0.1", allowHalfOpen: true });
    for (const one of [socket, target]) one.setNoDelay(true);
    this.#ends = [from, to];
    this.#sockets = [socket, target];
    this.#pumps = [
      new Pump(socket, target, () => conditions(from, to)),
      new Pump(target, socket, () => conditions(to, from)),
    ];
    this.closed = new Promise((resolve) => {
      let open = 2;
      for (const one of this.#sockets) one.once("close", () => --open === 0 && resolve());
    });
  }

  joins(one: string, other: string): boolean {
    return this.#ends.includes(one) && this.#ends.includes(other);
  }

  wake(): void {
    for (const pump of this.#pumps) pump.flush();
  }

  destroy(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy();
  }
}

/** Forwards data, and finally the close, in one direction. */
class Pump {
  readonly #source: Socket;
  readonly #sink: Socket;
  readonly #conditions: () => LinkConditions;
  readonly #held: { readonly chunk: Buffer; readonly dueMs: number }[] = [];
  #heldBytes = 0;
  /** The earliest time at which the bandwidth limit allows the next chunk. */
  #freeMs = 0;
  /** How the source socket ended, or undefined while it is open. */
  #ended: "end" | "reset" | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(source: Socket, sink: Socket, conditions: () => LinkConditions) {
    this.#source = source;
    this.#sink = sink;
    this.#conditions = conditions;
    source.on("data", (chunk: Buffer) => this.#take(chunk));
    source.on("end", () => this.#end("end"));
    source.on("error", () => this.#end("reset"));
    source.on("close", () => this.#end("reset"));
    sink.on("drain", () => this.flush());
    sink.on("close", () => clearTimeout(this.#timer));
  }

  #take(chunk: Buffer): void {
    const dueMs = performance.now() + this.#conditions().delayMs;
    for (let from = 0; from < chunk.length; from += chunkBytesMax) {
      this.#held.push({ chunk: chunk.subarray(from, from + chunkBytesMax), dueMs });
    }
    this.#heldBytes += chunk.length;
    if (this.#heldBytes > heldBytesMax) this.#source.pause();
    this.flush();
  }

  #end(how: "end" | "reset"): void {
    // Ignore the close event that follows a clean end.
    this.#ended ??= how;
    this.flush();
  }

  /** Forwards all data that is due. */
  flush(): void {
    clearTimeout(this.#timer);
    if (this.#conditions().blocked || this.#sink.destroyed) return;
    const nowMs = performance.now();
    while (this.#sink.writableLength < heldBytesMax) {
      const next = this.#held[0];
      if (next === undefined) break;
      const readyMs = Math.max(next.dueMs, this.#freeMs);
      if (readyMs > nowMs) {
        this.#timer = setTimeout(() => this.flush(), readyMs - nowMs);
        break;
      }
      this.#freeMs = nowMs + (1_000 * next.chunk.length) / this.#conditions().bytesPerSecondMax;
      this.#held.shift();
      this.#heldBytes -= next.chunk.length;
      this.#sink.write(next.chunk);
    }
    if (this.#heldBytes <= heldBytesMax && this.#source.isPaused()) this.#source.resume();
    if (this.#held.length > 0 || this.#ended === undefined) return;
    if (this.#ended === "end") this.#sink.end();
    else this.#sink.destroy();
  }
}
