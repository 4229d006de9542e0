/** An HTTP proxy in front of a test's S3 server that injects faults. It keeps the Host header, so signatures stay valid. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import type { S3Server, S3Variables } from "./s3-server.js";

export interface SeenRequest {
  readonly method: string;
  /** The path and the query. */
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
}

export type Fault =
  /** Responds without forwarding the request. */
  | {
      readonly kind: "respond";
      readonly status: number;
      readonly body: string;
      readonly headers?: Record<string, string>;
    }
  /** Closes the connection, or never responds, without forwarding the request. */
  | { readonly kind: "drop" | "hang" }
  /** Forwards the request, and closes the connection instead of sending the response. */
  | { readonly kind: "loseResponse" }
  /** Sends the start of the response's body, and then closes the connection or falls silent. */
  | { readonly kind: "cut" | "stall"; readonly afterBytes: number };

/** An error document. With status 200 it imitates a failure after S3 has sent the headers. */
export function s3Error(
  status: number,
  code: string,
  headers: Record<string, string> = {},
  message = "Injected.",
): Fault {
  const body = `<?xml version="1.0" encoding="UTF-8"?>\n<Error><Code>${code}</Code><Message>${message}</Message></Error>`;
  return { kind: "respond", status, body, headers };
}

export const throttle: Fault = s3Error(503, "SlowDown");

export const lockedObject: Fault = s3Error(409, "ObjectLockedByBucketPolicy");

interface Rule {
  readonly fault: Fault;
  readonly pattern: RegExp;
  times: number;
}

export class S3Proxy {
  /** Every request so far, including those that met a fault. */
  readonly requests: SeenRequest[] = [];
  /** Objects whose key matches are listed as GLACIER, and cannot be read. */
  archived: RegExp | undefined;
  /** Objects whose key matches cannot be deleted. While this is set, batch deletes are refused as a whole. */
  locked: RegExp | undefined;
  readonly #target: S3Server;
  readonly #server = createServer({ requestTimeout: 0 }, (incoming, response) => this.#handle(incoming, response));
  #rules: Rule[] = [];
  #outage: Fault | undefined;

  private constructor(target: S3Server) {
    this.#target = target;
  }

  static async start(target: S3Server): Promise<S3Proxy> {
    const proxy = new S3Proxy(target);
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  /** The server's variables with the proxy as the endpoint. */
  get env(): S3Variables {
    const { port } = this.#server.address() as AddressInfo;
    return { ...this.#target.env, AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${port}` };
  }

  /** Applies a fault to the next `times` requests whose "METHOD /path?query" matches. Earlier rules take precedence. */
  inject(fault: Fault, pattern = /./, times = 1): void {
    this.#rules.push({ fault, pattern, times });
  }

  /** Closes all connections and applies a fault to every request until {@link endOutage}. */
  startOutage(fault: Fault = { kind: "drop" }): void {
    this.#outage = fault;
    this.#server.closeAllConnections();
  }

  /** Also removes the injected faults, and closes the connections that hang. */
  endOutage(): void {
    this.#outage = undefined;
    this.#rules = [];
    this.#server.closeAllConnections();
  }

  async stop(): Promise<void> {
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    await closed;
  }

  #handle(incoming: IncomingMessage, response: ServerResponse): void {
    const { method = "", url = "", headers } = incoming;
    this.requests.push({ method, url, headers });
    const rule = this.#rules.find(({ pattern, times }) => times > 0 && pattern.test(`${method} ${url}`));
    if (rule !== undefined && this.#outage === undefined) rule.times--;
    const fault = this.#outage ?? rule?.fault ?? this.#objectFault(method, url);
    if (fault?.kind === "drop") response.destroy();
    else if (fault?.kind === "respond") {
      incoming.resume().on("end", () => response.writeHead(fault.status, fault.headers).end(fault.body));
    } else if (fault?.kind !== "hang") this.#forward(incoming, response, fault);
  }

  #objectFault(method: string, url: string): Fault | undefined {
    if (this.locked !== undefined && url.endsWith("?delete=")) return lockedObject;
    if (url.includes("?")) return undefined;
    const key = decodeURIComponent(url).split("/").slice(2).join("/");
    if (method === "GET" && this.archived?.test(key)) return s3Error(403, "InvalidObjectState");
    return method === "DELETE" && this.locked?.test(key) ? lockedObject : undefined;
  }

  #markArchived(listing: string): string {
    return listing.replace(/(<Key>(.*?)<\/Key>.*?<StorageClass>)\w+/gs, (entry, start: string, key: string) =>
      this.archived?.test(key) ? `${start}GLACIER` : entry,
    );
  }

  #forward(incoming: IncomingMessage, response: ServerResponse, fault: Fault | undefined): void {
    const { method, url: path, headers } = incoming;
    // The proxy has already sent "100 Continue" itself.
    const { expect: _, ...forwarded } = headers;
    const upstream = request(this.#target.endpoint, { method, path, headers: forwarded, agent: false }, (reply) => {
      reply.on("error", () => response.destroy());
      if (fault?.kind === "loseResponse") {
        reply.resume().on("end", () => response.destroy());
        return;
      }
      if (fault === undefined && this.archived !== undefined && path?.includes("list-type=")) {
        text(reply).then(
          (listing) => response.writeHead(reply.statusCode ?? 502).end(this.#markArchived(listing)),
          () => response.destroy(),
        );
        return;
      }
      response.writeHead(reply.statusCode ?? 502, reply.headers);
      if (fault?.kind === "cut" || fault?.kind === "stall") {
        void sendStart(reply, response, fault.afterBytes).then(() => fault.kind === "cut" && response.socket?.end());
      } else pipeline(reply, response, () => {});
    });
    upstream.on("error", () => response.destroy());
    response.on("close", () => upstream.destroy());
    incoming.pipe(upstream);
  }
}

/** Resolves when `length` bytes have been written. A shorter body is sent completely. */
function sendStart(reply: IncomingMessage, response: ServerResponse, length: number): Promise<void> {
  return new Promise((resolve) => {
    let left = length;
    response.flushHeaders();
    reply.on("data", (chunk: Buffer) => {
      if (left < 0) return;
      const start = chunk.subarray(0, left);
      left -= chunk.length;
      response.write(start, left < 0 ? () => resolve() : undefined);
    });
    reply.on("end", () => left >= 0 && response.end());
  });
}
