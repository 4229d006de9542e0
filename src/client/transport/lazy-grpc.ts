/**
 * Lazy loading of the built-in transports. Each transport's code is loaded on its first connection. An application that imports this
 * package but never connects therefore avoids the load time.
 */
import { Code } from "../../../proto/status.js";
import { errorMessage } from "../../base/error-values.js";
import { EndpointError, parseEndpoint } from "./endpoint-urls.js";
import {
  type Connection,
  type ConnectionSettings,
  type Duplex,
  type Method,
  notSent,
  type Transport,
  TransportError,
  type WireCall,
} from "./transport.js";

type Connect = (endpoint: string, settings: ConnectionSettings) => Connection;

/** The default transport. Uses the built-in gRPC client, unless interceptors are configured. Interceptors require `@grpc/grpc-js`. */
export const grpcTransport: Transport = {
  connect(endpoint, settings) {
    const isIntercepted = (settings.interceptors?.length ?? 0) > 0;
    return new LazyConnection(endpoint, settings, isIntercepted ? loadGrpcJs : loadGrpc);
  },
};

export const grpcJsTransport: Transport = {
  connect: (endpoint, settings) => new LazyConnection(endpoint, settings, loadGrpcJs),
};

async function loadGrpc(): Promise<Connect> {
  return (await import("./grpc.js")).connectGrpc;
}

async function loadGrpcJs(): Promise<Connect> {
  try {
    return (await import("./grpc-js.js")).connectGrpcJs;
  } catch (cause) {
    // In litecd-client, the package is optional.
    throw new TransportError(errorMessage(cause), { grpcStatus: Code.UNAVAILABLE, sent: false, lasting: true, cause });
  }
}

/** A connection that loads its transport in `ready()`. The client always calls `ready()` before its first call. */
class LazyConnection implements Connection {
  private readonly endpoint: string;
  private readonly settings: ConnectionSettings;
  private readonly load: () => Promise<Connect>;
  private inner: Connection | undefined;
  private closed = false;

  constructor(endpoint: string, settings: ConnectionSettings, load: () => Promise<Connect>) {
    this.endpoint = endpoint;
    this.settings = settings;
    this.load = load;
  }

  isReady(): boolean {
    return this.inner?.isReady() ?? false;
  }

  async ready(options: { timeoutMs: number; signal: AbortSignal | undefined }): Promise<void> {
    if (this.inner === undefined) {
      this.checkEndpoint();
      const connect = await this.load();
      if (this.closed) throw closedError();
      this.inner ??= connect(this.endpoint, this.settings);
    }
    return this.inner.ready(options);
  }

  unary<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): Promise<Res> {
    return this.inner === undefined ? Promise.reject(closedError()) : this.inner.unary(method, request, call);
  }

  serverStream<Req, Res>(method: Method<Req, Res>, request: Req, call: WireCall): AsyncIterable<Res> {
    return this.opened().serverStream(method, request, call);
  }

  duplex<Req, Res>(method: Method<Req, Res>, call: WireCall): Duplex<Req, Res> {
    return this.opened().duplex(method, call);
  }

  close(): void {
    this.closed = true;
    this.inner?.close();
  }

  /**
   * Throws a `lasting` TransportError if the endpoint is invalid. Unlike a TypeError, this error lets the client fail over to other
   * endpoints.
   */
  private checkEndpoint(): void {
    try {
      parseEndpoint(this.endpoint, this.settings.tls !== undefined);
    } catch (cause) {
      const message = cause instanceof EndpointError ? cause.why : String(cause);
      throw new TransportError(message, { grpcStatus: Code.UNAVAILABLE, sent: false, lasting: true, cause });
    }
  }

  private opened(): Connection {
    if (this.inner === undefined) throw closedError();
    return this.inner;
  }
}

function closedError(): TransportError {
  return notSent("the connection is not open");
}
