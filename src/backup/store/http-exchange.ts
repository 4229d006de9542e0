/**
 * One HTTP request with a timeout on every wait. It uses node:http rather than fetch, which offers no control over DNS lookups or CAs and
 * does not report the progress of an upload.
 */
import * as http from "node:http";
import * as https from "node:https";
import { type ConnectionOptions, connect } from "node:tls";
import { onAbort } from "../../base/async/abort.js";
import { errorCode, errorMessage } from "../../base/error-values.js";
import { sharedLookup, toLookupOption } from "../../base/net/shared-lookup.js";
import { openTunnel, requestProxy } from "./http-proxy.js";
import { AttemptError } from "./retry.js";

export interface HttpRequest {
  readonly method: string;
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  /** Each block that the socket accepts counts as progress. */
  readonly blocks: readonly Uint8Array[];
}

export interface HttpResponse {
  readonly status: number;
  header(name: string): string | undefined;
  /** The caller must iterate over the body, which releases the connection. */
  readonly body: AsyncIterable<Uint8Array>;
}

/** Idle connections are closed before a load balancer or NAT gateway is likely to drop them silently. */
const idleMs = 15_000;
const continueWaitMs = 1000;
const uploadFactorMax = 8;

/** An agent passes a request's options on to `createConnection`, except for `signal`. */
type TunnelOptions = http.ClientRequestArgs &
  Pick<ConnectionOptions, "servername"> & { readonly cancelled?: AbortSignal };

export class HttpConnections {
  /** The server and the proxy, for messages. */
  readonly name: string;
  /** The proxy for a server without TLS. Such requests are forwarded, because proxies usually allow tunnels only to port 443. */
  readonly #forwarder: URL | undefined;
  readonly #agent: http.Agent;
  readonly #send: typeof http.request;
  readonly #ca: { readonly ca?: string };
  readonly #stallMs: number;
  /**
   * Multiplies the timeout of large uploads. Socket buffers hide the progress of several megabytes, so a slow link looks like a stall. The
   * factor doubles after each such timeout, and is reset by an upload that did not need it.
   */
  #uploadFactor = 1;

  constructor(url: URL, ca: string | undefined, stallMs: number, proxy?: URL) {
    this.name = proxy === undefined ? url.host : `${url.host} (through the proxy ${proxy.host})`;
    this.#forwarder = url.protocol === "http:" ? proxy : undefined;
    const { Agent, request } = (this.#forwarder ?? url).protocol === "https:" ? https : http;
    this.#agent = new Agent({ keepAlive: true, timeout: idleMs });
    this.#send = request;
    this.#ca = ca === undefined ? {} : { ca };
    this.#stallMs = stallMs;
    if (proxy === undefined || this.#forwarder !== undefined) return;
    this.#agent.createConnection = ({ host, servername, cancelled }: TunnelOptions, respond): undefined => {
      openTunnel({ proxy, server: url }, { ...this.#ca, lookup: toLookupOption(sharedLookup), signal: cancelled })
        .then((socket) => respond?.(null, connect({ ...this.#ca, socket, host: host ?? "", servername })))
        .catch(respond as (error: unknown) => void);
    };
  }

  /** Resolves when the response's headers arrive. Rejects, as does the body, with an {@link AttemptError} or the signal's reason. */
  async exchange({ method, url, headers, blocks }: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    signal.throwIfAborted();
    const expect = blocks.length > 1 ? { expect: "100-continue" } : {};
    const cancel = new AbortController();
    const options = {
      cancelled: cancel.signal,
      method,
      headers: { ...headers, ...expect, host: url.host },
      agent: this.#agent,
      lookup: toLookupOption(sharedLookup),
      ...this.#ca,
    };
    const request =
      this.#forwarder === undefined
        ? this.#send(url, options)
        : requestProxy(this.#forwarder, { ...options, path: url.href });
    const [isLarge, startedMs] = [blocks.length > 1, performance.now()];
    const stallMs = this.#stallMs * (isLarge ? this.#uploadFactor : 1);
    const watchdog = new Watchdog(this.name, stallMs, signal, () => {
      request.destroy();
      cancel.abort();
    });
    const responded = new Promise<http.IncomingMessage>((resolve, reject) => {
      request.on("response", (message) => resolve(message.on("error", () => {})));
      request.on("error", reject);
    });
    const stopSending = sendBody(request, blocks, watchdog);
    const message = await watchdog.wait(responded).finally(() => {
      stopSending();
      if (isLarge && watchdog.hasStalled) this.#uploadFactor = Math.min(2 * this.#uploadFactor, uploadFactorMax);
    });
    if (isLarge && performance.now() - startedMs < this.#stallMs) this.#uploadFactor = 1;
    const body = async function* (): AsyncIterable<Uint8Array> {
      const chunks: AsyncIterator<Uint8Array> = message[Symbol.asyncIterator]();
      let isComplete = false;
      try {
        while (!isComplete) {
          const next = await watchdog.wait(chunks.next());
          if (next.done === true) isComplete = true;
          else yield next.value;
        }
      } finally {
        if (!isComplete || !request.writableEnded) request.destroy();
      }
    };
    return { status: message.statusCode ?? 0, header: (name) => message.headers[name]?.toString(), body: body() };
  }

  close(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }
}

/** Returns a response's body, or undefined if it exceeds `bytesMax`. */
export async function readText(response: HttpResponse, bytesMax: number): Promise<string | undefined> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of response.body) {
    sizeBytes += chunk.length;
    if (sizeBytes > bytesMax) return undefined;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/**
 * Returns a function that stops the sending. A large body waits for "100 Continue", because a server that rejects the request closes the
 * connection, and the failing write would then hide the server's response. Not every proxy sends that status, so the wait is short.
 */
function sendBody(request: http.ClientRequest, blocks: readonly Uint8Array[], watchdog: Watchdog): () => void {
  if (blocks.length <= 1) {
    request.end(blocks[0]);
    return () => {};
  }
  let isStopped = false;
  const write = (index: number): void => {
    if (index === blocks.length - 1) {
      request.end(blocks[index]);
      return;
    }
    request.write(blocks[index], (error) => {
      watchdog.recordProgress();
      if (!isStopped && !error) write(index + 1);
    });
  };
  const stopWaiting = (): void => {
    clearTimeout(timer);
    request.off("continue", start);
  };
  const start = (): void => {
    stopWaiting();
    write(0);
  };
  const timer = setTimeout(start, continueWaitMs);
  request.on("continue", start).flushHeaders();
  return () => {
    isStopped = true;
    stopWaiting();
  };
}

/** Ends a wait on an abort, a stall or a network error. No timer runs between waits, so a slow consumer is not a stall. */
class Watchdog {
  hasStalled = false;
  readonly #host: string;
  readonly #stallMs: number;
  readonly #signal: AbortSignal;
  readonly #cancel: () => void;
  #timer: NodeJS.Timeout | undefined;

  constructor(host: string, stallMs: number, signal: AbortSignal, cancel: () => void) {
    this.#host = host;
    this.#stallMs = stallMs;
    this.#signal = signal;
    this.#cancel = cancel;
  }

  recordProgress(): void {
    this.#timer?.refresh();
  }

  async wait<T>(event: Promise<T>): Promise<T> {
    let unsubscribe: (() => void) | undefined;
    try {
      return await new Promise<T>((resolve, reject) => {
        this.#timer = setTimeout(() => {
          this.hasStalled = true;
          reject(new AttemptError("unavailable", `${this.#host} did not respond within ${this.#stallMs / 1000} s`));
        }, this.#stallMs);
        unsubscribe = onAbort(this.#signal, () => reject(this.#signal.reason));
        event.then(resolve, (error: unknown) => reject(networkError(error, this.#host)));
      });
    } catch (error) {
      this.#cancel();
      throw error;
    } finally {
      clearTimeout(this.#timer);
      this.#timer = undefined;
      unsubscribe?.();
    }
  }
}

const networkProblems: Readonly<Record<string, string>> = {
  EAI_AGAIN: "the DNS lookup failed",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "the connection was closed",
  EHOSTUNREACH: "no route to host",
  ENETUNREACH: "network is unreachable",
  ENOTFOUND: "no such host",
  EPIPE: "the connection was closed",
  ETIMEDOUT: "the connection timed out",
};

/** The original error is dropped, because it may refer to the request and its credentials. */
function networkError(error: unknown, host: string): AttemptError {
  if (error instanceof AttemptError) return error;
  const code = errorCode(error);
  const message = errorMessage(error);
  if (code.includes("ALTNAME"))
    return new AttemptError(
      "refused",
      `the certificate of ${host} is for another host; use one of its names in the endpoint`,
    );
  if (/CERT|SELF_SIGNED|UNABLE_TO_VERIFY/.test(code)) {
    const advice = /EXPIRED|NOT_YET/.test(code) ? "" : "; for a private CA, set AWS_CA_BUNDLE";
    return new AttemptError("refused", `the certificate of ${host} is not trusted: ${message}${advice}`);
  }
  if (/wrong.version.number|packet.length.too.long/i.test(`${code} ${message}`)) {
    return new AttemptError("refused", `${host} does not use TLS; check the scheme of the endpoint`);
  }
  return new AttemptError("unavailable", `${host}: ${networkProblems[code] ?? (message.trim() || code)}`);
}
