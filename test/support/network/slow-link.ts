/** A TCP proxy with limited bandwidth, which simulates a slow network link. */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

export interface SlowLink extends AsyncDisposable {
  /** `http://127.0.0.1:port` */
  readonly endpoint: string;
  /** Silently stops forwarding, while the connections stay open. */
  blackHole(): void;
}

const tickMs = 10;

/** Listens on a free port and forwards to `target`, a URL with host and port. The limit applies to each connection separately. */
export async function startSlowLink(target: string, bytesPerSecond: number): Promise<SlowLink> {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  const queues = new Map<Socket, Buffer[]>();
  const open = (socket: Socket, other: Socket): void => {
    sockets.add(socket);
    queues.set(socket, []);
    socket.on("data", (bytes: Buffer) => queues.get(other)?.push(bytes));
    socket.on("error", () => {});
    socket.on("close", () => {
      sockets.delete(socket);
      queues.delete(socket);
      other.destroy();
    });
  };
  const server = createServer((client) => {
    const inner = connect(Number(port), hostname);
    open(client, inner);
    open(inner, client);
  });
  const timer = setInterval(() => {
    for (const [socket, queue] of queues) {
      const waiting = Buffer.concat(queue.splice(0));
      const bytes = (bytesPerSecond * tickMs) / 1_000;
      if (waiting.length > 0) socket.write(waiting.subarray(0, bytes));
      if (waiting.length > bytes) queue.push(waiting.subarray(bytes));
    }
  }, tickMs);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    blackHole: () => clearInterval(timer),
    async [Symbol.asyncDispose]() {
      clearInterval(timer);
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}
