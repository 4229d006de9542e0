/** Complete HTTP responses, with the headers that Go's net/http sets. */
import type { ServerResponse } from "node:http";

/** A complete HTTP response. */
export interface Reply {
  readonly httpStatus: number;
  readonly body: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const plainText = "text/plain; charset=utf-8";

/** Returns an error reply in the format of Go's http.Error: a trailing newline and a header that disables content sniffing. */
export function errorReply(httpStatus: number, text: string, headers: Readonly<Record<string, string>> = {}): Reply {
  const always = { "Content-Type": plainText, "X-Content-Type-Options": "nosniff" };
  return { httpStatus, body: `${text}\n`, headers: { ...headers, ...always } };
}

export function textReply(body: string, headers: Readonly<Record<string, string>> = {}): Reply {
  return { httpStatus: 200, body, headers: { "Content-Type": plainText, ...headers } };
}

export function jsonReply(httpStatus: number, value: unknown): Reply {
  return { httpStatus, body: JSON.stringify(value), headers: { "Content-Type": "application/json" } };
}

export const notFound: Reply = errorReply(404, "404 page not found");
export const methodNotAllowed: Reply = errorReply(405, "Method Not Allowed", { Allow: "GET" });

/** Sends a reply. Node omits the body for HEAD requests. */
export function send(response: ServerResponse, reply: Reply): void {
  const length = { "Content-Length": String(Buffer.byteLength(reply.body)) };
  response.writeHead(reply.httpStatus, { ...reply.headers, ...length });
  response.end(reply.body);
}
