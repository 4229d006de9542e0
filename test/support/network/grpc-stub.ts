/** A minimal gRPC server for connection tests. It responds to every call with the same bytes, or never responds. */
import * as http2 from "node:http2";
import type { AddressInfo } from "node:net";
import type { TLSSocket } from "node:tls";

export interface GrpcStubOptions {
  /** Serves TLS with these options. */
  readonly tls?: http2.SecureServerOptions;
  /** Listens on this Unix socket instead of a port. */
  readonly path?: string;
  /** Listens on this address instead of a free port of 127.0.0.1. */
  readonly at?: { readonly host: string; readonly port: number };
  /** The response message, empty by default. With null, calls stay open. */
  readonly response?: Uint8Array | null;
  /** How many times a streaming call sends the response. Defaults to 1. */
  readonly streamLength?: number;
}

export interface GrpcStub extends AsyncDisposable {
  /** `http://127.0.0.1:port`, `https://…`, `unix:path`. */
  readonly endpoint: string;
  /** The request headers of every call, in order. */
  readonly headers: readonly http2.IncomingHttpHeaders[];
  /** The serial number of each connection's client certificate, in order, or "" if it had none. */
  readonly clientSerials: readonly string[];
  readonly connectionCount: number;
  /** Closes every connection. */
  cut(): void;
}

/** Starts a stub server. The caller must dispose of it. */
export async function startGrpcStub(options: GrpcStubOptions = {}): Promise<GrpcStub> {
  const { tls, path, at = { host: "127.0.0.1", port: 0 }, response = new Uint8Array(), streamLength = 1 } = options;
  const server = tls === undefined ? http2.createServer() : http2.createSecureServer(tls);
  const sessions = new Set<http2.ServerHttp2Session>();
  const headers: http2.IncomingHttpHeaders[] = [];
  const clientSerials: string[] = [];
  server.on("secureConnection", (socket: TLSSocket) => {
    clientSerials.push(socket.getPeerX509Certificate()?.serialNumber.toLowerCase() ?? "");
  });
  server.on("session", (session: http2.ServerHttp2Session) => {
    sessions.add(session);
    session.on("close", () => sessions.delete(session));
    session.on("error", () => session.destroy());
  });
  server.on("stream", (stream: http2.ServerHttp2Stream, received: http2.IncomingHttpHeaders) => {
    headers.push(received);
    stream.on("error", () => stream.destroy());
    const isStream = String(received[":path"]).endsWith("Stream");
    if (response !== null) respond(stream, response, isStream ? streamLength : 1);
  });
  await new Promise<void>((resolve) => {
    if (path === undefined) server.listen(at.port, at.host, resolve);
    else server.listen(path, resolve);
  });
  const port = (server.address() as AddressInfo).port;
  const cut = (): void => {
    for (const session of sessions) session.destroy();
  };
  return {
    endpoint: path === undefined ? `${tls === undefined ? "http" : "https"}://${at.host}:${port}` : `unix:${path}`,
    headers,
    clientSerials,
    get connectionCount() {
      return sessions.size;
    },
    cut,
    [Symbol.asyncDispose]: async () => {
      cut();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

function respond(stream: http2.ServerHttp2Stream, response: Uint8Array, times: number): void {
  stream.resume();
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  const frame = Buffer.alloc(5 + response.length);
  frame.writeUInt32BE(response.length, 1);
  frame.set(response, 5);
  stream.end(Buffer.concat(Array.from({ length: times }, () => frame)));
}
