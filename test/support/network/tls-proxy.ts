/** A TLS-terminating proxy whose certificate and trusted client CAs can be changed while it runs. */
import { type AddressInfo, connect, type Socket } from "node:net";
import { createServer, type SecureContextOptions } from "node:tls";

export interface TlsProxy extends AsyncDisposable {
  /** `https://127.0.0.1:port` */
  readonly endpoint: string;
  /** Closes every connection and uses this context for new ones. Its `ca` lists the trusted client CAs. */
  present(context: SecureContextOptions): void;
}

/** Listens on a free port and forwards to `target`, a URL with host and port. Clients must present a certificate. */
export async function startTlsProxy(target: string, context: SecureContextOptions): Promise<TlsProxy> {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  const server = createServer({ ...context, requestCert: true, rejectUnauthorized: true, ALPNProtocols: ["h2"] });
  server.on("secureConnection", (client) => {
    const inner = connect(Number(port), hostname);
    client.pipe(inner).pipe(client);
    for (const [socket, other] of [
      [client, inner],
      [inner, client],
    ] as const) {
      sockets.add(socket);
      socket.on("error", () => {});
      socket.on("close", () => {
        sockets.delete(socket);
        other.destroy();
      });
    }
  });
  server.on("tlsClientError", () => {});
  const cut = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    endpoint: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
    present(next) {
      server.setSecureContext(next);
      cut();
    },
    async [Symbol.asyncDispose]() {
      cut();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}
