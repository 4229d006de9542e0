/** Servers that are not etcd, for tests of a mistaken endpoint. */
import { once } from "node:events";
import { createServer, type OutgoingHttpHeaders } from "node:http2";
import type { AddressInfo, Server, Socket } from "node:net";
import { onTestFinished } from "vitest";

/** Listens on a free port until the current test ends. Returns `host:port`. */
export async function listenDuringTest(server: Server): Promise<string> {
  const sockets: Socket[] = [];
  server.on("connection", (socket) => sockets.push(socket.on("error", () => {})));
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Creates a plaintext HTTP/2 server whose HTML responses never end. `closed` has a promise for the closing of each stream. */
export function createEndlessWebServer(headers: OutgoingHttpHeaders = {}): { server: Server; closed: Promise<void>[] } {
  const closed: Promise<void>[] = [];
  const server = createServer().on("stream", (stream) => {
    closed.push(new Promise((resolve) => stream.on("error", () => {}).once("close", resolve)));
    stream.resume().respond({ "content-type": "text/html", ...headers });
    // Less than a gRPC frame header, so that no limit on the message size ends the call.
    stream.write("<p>");
  });
  return { server, closed };
}
