/**
 * Channel options and credentials for `@grpc/grpc-js`. They make grpc-js set up sockets, detect dead connections and reject non-gRPC
 * responses in the same way as the built-in gRPC transport.
 */
import type { Socket } from "node:net";
import { CallCredentials, ChannelCredentials, type ChannelInterface, type ChannelOptions, status } from "@grpc/grpc-js";
import { timerMsMax } from "../../base/async/timers.js";
import { isGrpcContentType } from "../../grpc/frames.js";
import { onSilence } from "./connection-pings.js";
import type { EndpointUrl } from "./endpoint-urls.js";
import { nonGrpcStatus } from "./grpc-call.js";
import type { SocketConnector } from "./socket-connector.js";
import type { ConnectionSettings } from "./transport.js";

/** Reconnect backoff. The delays are short, because calls have their own retry backoff. */
const reconnectBackoffMs = { initial: 100, max: 1_000 };
/** Flow-control window per stream: enough for 100 MB/s at a round-trip time of 10 ms. */
const streamWindowBytes = 1024 * 1024;

export function channelOptions(settings: ConnectionSettings, url: EndpointUrl): ChannelOptions {
  const { keepAlive, tls } = settings;
  return {
    "grpc.max_receive_message_length": settings.responseBytesMax ?? -1,
    "grpc.max_send_message_length": -1,
    ...(settings.name ? { "grpc.secondary_user_agent": `(${settings.name})` } : {}),
    "grpc.initial_reconnect_backoff_ms": reconnectBackoffMs.initial,
    "grpc.max_reconnect_backoff_ms": reconnectBackoffMs.max,
    // Repeat the DNS lookup after each failed attempt, since a member may have restarted with a different address. By default, grpc-js
    // waits 30 s between lookups.
    "grpc.dns_min_time_between_resolutions_ms": reconnectBackoffMs.initial,
    "grpc.service_config_disable_resolution": 1,
    "grpc.use_local_subchannel_pool": 1,
    "grpc.enable_http_proxy": 0,
    // Disable channelz. Its statistics add to the cost of every call, and nothing reads them.
    "grpc.enable_channelz": 0,
    "grpc-node.flow_control_window": streamWindowBytes,
    ...(keepAlive === false
      ? {}
      : // Let grpc-js send pings, but disable its ping timeout. `onSilence` detects dead connections from the number of bytes received.
        { "grpc.keepalive_time_ms": keepAlive.timeMs, "grpc.keepalive_timeout_ms": timerMsMax }),
    "grpc.default_authority": (url.secure ? tls?.serverName : undefined) ?? url.authority,
  };
}

/**
 * Makes the channel's calls fail on the headers of a non-gRPC response. grpc-js ignores the content type, and would buffer an endless body
 * as one message. The check runs below the interceptors, which may replace the headers.
 */
export function rejectNonGrpcResponses(channel: ChannelInterface): void {
  const createCall = channel.createCall.bind(channel);
  channel.createCall = (...args) => {
    const call = createCall(...args);
    const start = call.start.bind(call);
    call.start = (metadata, listener) =>
      start(metadata, {
        ...listener,
        onReceiveMetadata: (headers) => {
          const type = String(headers.get("content-type")[0] ?? "");
          if (isGrpcContentType(type)) return listener.onReceiveMetadata(headers);
          const failure = nonGrpcStatus({ ":status": findHttpStatus(call as CallLayer), "content-type": type });
          if (failure !== undefined) call.cancelWithStatus(toGrpcJsCode(failure.code), failure.message);
        },
      });
    return call;
  };
}

function toGrpcJsCode(code: number): status {
  return status[status[code] as keyof typeof status];
}

/** The private fields that link the layers of a grpc-js call. */
interface CallLayer {
  readonly httpStatusCode?: number;
  readonly child?: CallLayer | null;
  readonly underlyingCalls?: readonly { readonly call: CallLayer }[];
}

/** Returns the HTTP status of a call's response, which decides whether the call is retried. grpc-js has no public API for this status. */
function findHttpStatus({ httpStatusCode, child, underlyingCalls }: CallLayer): string {
  const inner = child ?? underlyingCalls?.at(-1)?.call;
  return inner === undefined ? String(httpStatusCode ?? "unknown") : findHttpStatus(inner);
}

type GrpcConnector = ReturnType<ChannelCredentials["_createSecureConnector"]>;

/**
 * Channel credentials that delegate handshakes to a {@link SocketConnector}. The built-in credentials of grpc-js would send an IP address
 * as the TLS server name, and would not report why a handshake failed.
 */
export class SocketCredentials extends ChannelCredentials {
  private readonly connector: SocketConnector;
  private readonly keepAlive: ConnectionSettings["keepAlive"];

  constructor(connector: SocketConnector, keepAlive: ConnectionSettings["keepAlive"]) {
    super();
    this.connector = connector;
    this.keepAlive = keepAlive;
  }

  override _isSecure(): boolean {
    return this.connector.secure;
  }

  override _equals(other: ChannelCredentials): boolean {
    return this === other;
  }

  /** grpc-js creates one connector per address, and reuses it for every attempt to connect to that address. */
  override _createSecureConnector(_target: unknown, _options: unknown, calls?: CallCredentials): GrpcConnector {
    const attempt = this.connector.attempt();
    const { secure } = this.connector;
    return {
      waitForReady: () => attempt.begin(),
      connect: async (wire) => {
        const socket = await attempt.open(wire);
        this.destroyWhenSilent(wire, socket);
        return { socket, secure };
      },
      getCallCredentials: () => calls ?? CallCredentials.createEmpty(),
      destroy: () => attempt.end(),
    };
  }

  /** Destroys the socket if it receives nothing while grpc-js has calls and pings in flight. */
  private destroyWhenSilent(wire: Socket, socket: Socket): void {
    if (this.keepAlive === false) return;
    const { timeMs, timeoutMs } = this.keepAlive;
    const isBusy = trackCalls(socket);
    onSilence({ wire, isBusy }, timeMs + timeoutMs, () => {
      socket.destroy();
    });
  }
}

/**
 * Returns a function that reports whether calls are in flight. grpc-js calls `socket.ref()` when its first call starts and `socket.unref()`
 * when its last call ends, so this function intercepts both methods.
 */
function trackCalls(socket: Socket): () => boolean {
  let hasCalls = false;
  const [ref, unref] = [socket.ref.bind(socket), socket.unref.bind(socket)];
  socket.ref = () => {
    hasCalls = true;
    return ref();
  };
  socket.unref = () => {
    hasCalls = false;
    return unref();
  };
  return () => hasCalls;
}
