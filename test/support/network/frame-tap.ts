/** A proxy for plaintext HTTP/2 that records the frames that the server sends. */
import { connect, createServer, type Server, type Socket } from "node:net";
import { parseFrames, type WholeFrame } from "../../server/attacks/frames.js";

/** The caller must dispose of it. */
export class FrameTap implements AsyncDisposable {
  /** "host:port" for clients. */
  readonly endpoint: string;
  readonly #server: Server;
  readonly #connections: Connection[];

  private constructor(server: Server, connections: Connection[]) {
    const { port } = server.address() as { port: number };
    this.endpoint = `127.0.0.1:${port}`;
    this.#server = server;
    this.#connections = connections;
  }

  /** Opens a proxy in front of "host:port". */
  static async open(endpoint: string): Promise<FrameTap> {
    const connections: Connection[] = [];
    const server = createServer({ noDelay: true }, (client) => void connections.push(join(client, endpoint)));
    await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
    return new FrameTap(server, connections);
  }

  /** The number of connections so far, including closed ones. */
  get connectionCount(): number {
    return this.#connections.length;
  }

  /** The frames that the server has sent so far, ordered by connection. */
  get frames(): readonly WholeFrame[] {
    return this.#connections.flatMap(({ chunks }) => parseFrames(Buffer.concat(chunks)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { client } of this.#connections) client.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}

interface Connection {
  readonly client: Socket;
  readonly chunks: readonly Buffer[];
}

function join(client: Socket, endpoint: string): Connection {
  const [host, port] = endpoint.split(":");
  const server = connect({ host, port: Number(port), noDelay: true });
  const chunks: Buffer[] = [];
  server.on("data", (chunk: Buffer) => void chunks.push(chunk));
  for (const [from, to] of [
    [client, server],
    [server, client],
  ] as const) {
    from.pipe(to);
    from.on("error", () => undefined); // "close" follows
    from.once("close", () => to.destroy());
  }
  return { client, chunks };
}
