/** A plaintext gRPC proxy at which a test can hold back a call, to act at an exact step of a program. */
import { once } from "node:events";
import { connect, createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import type { Duplex, Readable } from "node:stream";

export interface CallGate extends Disposable {
  readonly endpoint: string;
  /** Called with the name of each method, such as "Txn". The call waits for the result, which may be "drop" or "drop the response". */
  onCall: (method: string) => unknown;
}

/** Returns a stream through which the response bytes of a call pass, or undefined to leave them unchanged. */
export type ResponseFilter = (method: string, request: Readable) => Duplex | undefined;

export async function startCallGate(target: string, filter?: ResponseFilter): Promise<CallGate> {
  const server = createServer();
  const sessions: { destroy(): void }[] = [];
  server.on("session", (session) => {
    const upstream = connect(`http://${target}`).on("error", () => session.destroy());
    sessions.push(session, upstream);
    session.on("close", () => upstream.close()).on("error", () => {});
    upstream.on("close", () => session.destroy());
    const forward = async (stream: ServerHttp2Stream, headers: IncomingHttpHeaders): Promise<void> => {
      stream.on("error", () => {});
      const method = String(headers[":path"]).split("/").at(-1) ?? "";
      const verdict = await gate.onCall(method);
      if (verdict === "drop" || stream.destroyed || upstream.closed || upstream.destroyed) return void stream.destroy();
      const call = upstream.request(headers).on("error", () => stream.destroy());
      const through = filter?.(method, stream);
      let trailers: IncomingHttpHeaders = {};
      stream.on("close", () => call.close()).on("wantTrailers", () => stream.sendTrailers(trailers));
      call.on("trailers", (received) => (trailers = received));
      call.on("response", (response) => {
        if (verdict === "drop the response") stream.destroy();
        if (stream.destroyed) return;
        const endStream = "grpc-status" in response;
        stream.respond(response, { endStream, waitForTrailers: !endStream });
        if (!endStream) (through === undefined ? call : call.pipe(through)).pipe(stream);
      });
      stream.pipe(call);
    };
    session.on("stream", (stream: ServerHttp2Stream, headers) => void forward(stream, headers));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const gate: CallGate = {
    endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    onCall: () => {},
    [Symbol.dispose]: () => {
      for (const session of sessions) session.destroy();
      server.close();
    },
  };
  return gate;
}
