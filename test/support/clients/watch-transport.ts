/** A fake client transport with a scripted watch service. It records all requests and sends only the responses that the test provides. */
import * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import {
  type Connection,
  type Duplex,
  type Method,
  type Transport,
  TransportError,
  type WireCall,
} from "../../../src/client/transport/transport.js";

type PartialResponse = rpc.DeepPartial<rpc.WatchResponse>;

/** One gRPC stream, as the server sees it. */
export class ServedStream implements Duplex<rpc.WatchRequest, rpc.WatchResponse> {
  readonly endpoint: string;
  readonly token: string | undefined;
  readonly creates: rpc.WatchCreateRequest[] = [];
  readonly cancels: bigint[] = [];
  progressRequests = 0;
  cancelled = false;
  private readonly service: WatchTransport;
  private readonly outbox: rpc.WatchResponse[] = [];
  private failure: TransportError | undefined;
  private wake: (() => void) | undefined;

  constructor(service: WatchTransport, endpoint: string, call: WireCall) {
    this.service = service;
    this.endpoint = endpoint;
    this.token = call.metadata["token"];
    call.signal?.addEventListener("abort", () => this.cancel());
  }

  /** The number of messages that the client has not read yet. */
  get waiting(): number {
    return this.outbox.length;
  }

  /** Sends a response. Omitted fields have their zero values, as in etcd. */
  send(response: PartialResponse): void {
    this.outbox.push(rpc.WatchResponse.fromPartial({ header: { revision: this.service.revision }, ...response }));
    this.wake?.();
  }

  /** Confirms the create request at `index`, in order of arrival, and returns its watch ID. */
  confirm(index: number, id?: bigint): bigint {
    const watchId = id ?? this.creates[index]?.watchId ?? 0n;
    this.send({ watchId, created: true });
    return watchId;
  }

  event(watchId: bigint, modRevision: bigint, more: PartialResponse = {}): void {
    if (modRevision > this.service.revision) this.service.revision = modRevision;
    const kv = { key: new TextEncoder().encode("k"), modRevision, createRevision: modRevision, version: 1n };
    this.service.history.set(modRevision, kv);
    this.send({ watchId, events: [{ type: 0, kv }], ...more });
  }

  break(message = "broken", grpcStatus: Code = Code.UNAVAILABLE): void {
    this.fail(new TransportError(message, { grpcStatus, sent: true }));
  }

  write({ requestUnion }: rpc.WatchRequest): void {
    switch (requestUnion?.$case) {
      case "createRequest":
        this.creates.push(requestUnion.value);
        this.service.onCreate(this, requestUnion.value, this.creates.length - 1);
        return;
      case "cancelRequest":
        this.cancels.push(requestUnion.value.watchId);
        return;
      case "progressRequest":
        this.progressRequests++;
        this.service.onProgress(this);
        return;
      case undefined:
        return;
    }
  }

  end(): void {}

  cancel(): void {
    this.cancelled = true;
    this.fail(new TransportError("Cancelled on client", { grpcStatus: Code.CANCELLED, sent: true }));
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<rpc.WatchResponse> {
    for (;;) {
      const next = this.outbox.shift();
      if (next !== undefined) yield next;
      else if (this.failure !== undefined) throw this.failure;
      else
        await new Promise<void>((resolve) => {
          this.wake = resolve;
        });
    }
  }

  private fail(error: TransportError): void {
    this.failure ??= error;
    this.wake?.();
  }
}

export class WatchTransport implements Transport {
  /** The store's revision, as reported by reads and response headers. */
  revision = 10n;
  readonly streams: ServedStream[] = [];
  /** The number of Range calls at the current revision. */
  reads = 0;
  logins = 0;
  /** The key that a read at each past revision returns. */
  readonly history = new Map<
    bigint,
    rpc.DeepPartial<rpc.RangeResponse>["kvs"] extends (infer Kv)[] | undefined ? Kv : never
  >();
  /** Callbacks for create and progress requests. By default they do nothing. */
  onCreate: (stream: ServedStream, create: rpc.WatchCreateRequest, index: number) => void = () => {};
  onProgress: (stream: ServedStream) => void = () => {};

  /** Streams that the client has not cancelled. */
  get open(): readonly ServedStream[] {
    return this.streams.filter(({ cancelled }) => !cancelled);
  }

  connect(endpoint: string): Connection {
    return {
      isReady: () => true,
      ready: () => Promise.resolve(),
      unary: async (method, request) => this.respond(method, request),
      serverStream: () => {
        throw new Error("this fake does not support server streams");
      },
      duplex: (_method, call) => {
        const stream = new ServedStream(this, endpoint, call);
        this.streams.push(stream);
        // The only bidirectional stream that this fake serves is Watch, so the cast is safe.
        return stream as unknown as Duplex<never, never>;
      },
      close: () => {},
    };
  }

  private respond<Req, Res>(method: Method<Req, Res>, request: Req): Res {
    const header = { revision: this.revision, clusterId: 1n, memberId: 1n, raftTerm: 1n };
    const { revision = 0n } = request as Partial<rpc.RangeRequest>;
    if (revision === 0n && method.path.endsWith("/Range")) this.reads++;
    const then = this.history.get(revision);
    if (method.path.endsWith("/Authenticate")) {
      const reply = rpc.AuthenticateResponse.fromPartial({ header, token: `token-${++this.logins}` });
      return method.decode(rpc.AuthenticateResponse.encode(reply).finish());
    }
    return method.decode(
      rpc.RangeResponse.encode(rpc.RangeResponse.fromPartial({ header, kvs: then ? [then] : [] })).finish(),
    );
  }
}
