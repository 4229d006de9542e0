/** Sends raw HTTP/2 requests, including ones that no gRPC library would send. */

import { type ClientHttp2Session, connect, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http2";

export interface RawReply {
  readonly httpStatus: number | undefined;
  readonly headers: IncomingHttpHeaders;
  /** `grpc-status` from the trailers, or from the headers of a trailers-only response. */
  readonly code: number | undefined;
  readonly message: string;
  readonly body: Buffer;
}

const REPLY_MS = 5000;

/** Prepends the five-byte gRPC message prefix. */
export function frame(message: Uint8Array, compressed = 0): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt8(compressed, 0);
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

/** Sends headers and body unchanged. Rejects if the stream fails or the response is not complete within five seconds. */
export async function http2Call(endpoint: string, headers: OutgoingHttpHeaders, body: Buffer): Promise<RawReply> {
  const session = connect(`http://${endpoint}`);
  try {
    return await exchange(session, headers, body);
  } finally {
    session.destroy();
  }
}

/** Makes a gRPC call to `path` that sends `message` in a frame, or else the raw `body`. */
export function grpcCall(
  endpoint: string,
  path: string,
  {
    message = Buffer.alloc(0),
    body = frame(message),
    headers = {},
  }: {
    message?: Uint8Array;
    body?: Buffer;
    headers?: OutgoingHttpHeaders;
  },
): Promise<RawReply> {
  const all = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers", ...headers };
  return http2Call(endpoint, all, body);
}

function exchange(session: ClientHttp2Session, headers: OutgoingHttpHeaders, body: Buffer): Promise<RawReply> {
  // A GET ends with its HEADERS frame. A POST ends with a DATA frame, even if the body is empty.
  const isBodyless = headers[":method"] === "GET";
  return new Promise((resolve, reject) => {
    const stream = session.request(headers, { endStream: isBodyless });
    const timer = setTimeout(() => reject(new Error(`no reply within ${REPLY_MS} ms`)), REPLY_MS);
    session.once("error", reject);
    const chunks: Buffer[] = [];
    let head: IncomingHttpHeaders = {};
    let trailers: IncomingHttpHeaders = {};
    stream.once("response", (received) => {
      head = received;
    });
    stream.once("trailers", (received) => {
      trailers = received;
    });
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.once("error", reject);
    stream.once("close", () => {
      clearTimeout(timer);
      const code = trailers["grpc-status"] ?? head["grpc-status"];
      const message = trailers["grpc-message"] ?? head["grpc-message"] ?? "";
      resolve({
        httpStatus: head[":status"] === undefined ? undefined : Number(head[":status"]),
        headers: head,
        code: code === undefined ? undefined : Number(code),
        message: decodeURIComponent(String(message)),
        body: Buffer.concat(chunks),
      });
    });
    if (!isBodyless) stream.end(body);
  });
}
