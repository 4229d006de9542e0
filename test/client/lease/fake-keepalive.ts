/** A fake LeaseKeepAlive transport for tests with fake timers. Records when each renewal arrives and responds as the test configures. */
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  type ResponseHeader,
  StatusResponse,
} from "../../../proto/gen/etcd/rpc.js";
import { Code } from "../../../proto/status.js";
import { onAbort } from "../../../src/base/async/abort.js";
import type { Connection, Duplex, Method, Transport, WireCall } from "../../../src/client/index.js";
import { TransportError } from "../../../src/client/transport/transport.js";

export interface FakeEndpoint {
  readonly memberId: bigint;
  /** "silent" accepts renewals but never responds. "ending" ends each stream without an error. */
  mode: "responds" | "silent" | "ending" | "refuses" | "no leader";
  /** The lease ID and arrival time of each renewal. */
  readonly renewals: { readonly id: bigint; readonly atMs: number }[];
  streamCount: number;
}

/** Assigns the member IDs 1, 2, … to the given endpoints, in order. */
export class FakeKeepAlive implements Transport {
  readonly endpoints = new Map<string, FakeEndpoint>();
  leader = 1n;
  term = 2n;
  ttlSeconds = 9n;
  /** Delay of each renewal response. */
  delayMs = 0;
  /** If set, LeaseRevoke fails with this error. */
  revocation: TransportError | undefined;

  constructor(names: readonly string[]) {
    names.forEach((name, index) => {
      this.endpoints.set(name, { memberId: BigInt(index + 1), mode: "responds", renewals: [], streamCount: 0 });
    });
  }

  at(name: string): FakeEndpoint {
    const endpoint = this.endpoints.get(name);
    if (endpoint === undefined) throw new Error(`unknown endpoint ${name}`);
    return endpoint;
  }

  connect(name: string): Connection {
    const endpoint = this.at(name);
    return {
      isReady: () => endpoint.mode !== "refuses",
      ready: async () => {
        if (endpoint.mode === "refuses") throw refused();
      },
      unary: async (method, request) => this.unary(endpoint, method, request),
      serverStream: () => {
        throw new Error("FakeKeepAlive does not support server streams");
      },
      duplex: <Req, Res>(method: Method<Req, Res>, call: WireCall) => {
        endpoint.streamCount++;
        const stream = new FakeStream(this, endpoint, method);
        if (call.signal !== undefined) onAbort(call.signal, () => stream.cancel());
        return stream;
      },
      close: () => {},
    };
  }

  header({ memberId }: FakeEndpoint): ResponseHeader {
    return { clusterId: 7n, memberId, revision: 1n, raftTerm: this.term, leaderId: undefined };
  }

  private unary<Req, Res>(endpoint: FakeEndpoint, method: Method<Req, Res>, request: Req): Res {
    if (endpoint.mode === "refuses") throw refused();
    const header = this.header(endpoint);
    const name = method.path.slice(method.path.lastIndexOf("/") + 1);
    switch (name) {
      case "LeaseGrant": {
        const { ID } = LeaseGrantRequest.decode(method.encode(request));
        const reply = LeaseGrantResponse.fromPartial({ header, ID, TTL: this.ttlSeconds });
        return method.decode(LeaseGrantResponse.encode(reply).finish());
      }
      case "LeaseRevoke":
        if (this.revocation !== undefined) throw this.revocation;
        return method.decode(new Uint8Array(0));
      case "Status": {
        const reply = StatusResponse.fromPartial({
          header,
          leader: this.leader,
          raftTerm: this.term,
          version: "3.7.0",
        });
        return method.decode(StatusResponse.encode(reply).finish());
      }
    }
    throw new TransportError(`${name} is unknown`, { grpcStatus: Code.UNIMPLEMENTED, sent: true });
  }
}

class FakeStream<Req, Res> implements Duplex<Req, Res> {
  private readonly cluster: FakeKeepAlive;
  private readonly endpoint: FakeEndpoint;
  private readonly method: Method<Req, Res>;
  private readonly responses: Res[] = [];
  private endReason: TransportError | "end" | undefined;
  private wake: () => void = () => {};

  constructor(cluster: FakeKeepAlive, endpoint: FakeEndpoint, method: Method<Req, Res>) {
    this.cluster = cluster;
    this.endpoint = endpoint;
    this.method = method;
    if (endpoint.mode === "ending") this.endReason = "end";
    if (endpoint.mode === "no leader") {
      this.endReason = new TransportError("etcdserver: no leader", { grpcStatus: Code.UNAVAILABLE, sent: true });
    }
  }

  write(request: Req): void {
    const { ID: id } = LeaseKeepAliveRequest.decode(this.method.encode(request));
    this.endpoint.renewals.push({ id, atMs: performance.now() });
    if (this.endpoint.mode !== "responds") return;
    const header = this.cluster.header(this.endpoint);
    const reply = LeaseKeepAliveResponse.fromPartial({ header, ID: id, TTL: this.cluster.ttlSeconds });
    const arrive = (): void => {
      if (this.endReason !== undefined) return;
      this.responses.push(this.method.decode(LeaseKeepAliveResponse.encode(reply).finish()));
      this.wake();
    };
    if (this.cluster.delayMs === 0) arrive();
    else setTimeout(arrive, this.cluster.delayMs);
  }

  end(): void {
    this.endReason ??= "end";
    this.wake();
  }

  cancel(): void {
    this.endReason ??= new TransportError("cancelled", { grpcStatus: Code.CANCELLED, sent: true });
    this.wake();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Res> {
    for (;;) {
      const response = this.responses.shift();
      if (response !== undefined) yield response;
      else if (this.endReason === "end") return;
      else if (this.endReason !== undefined) throw this.endReason;
      else
        await new Promise<void>((resolve) => {
          this.wake = resolve;
        });
    }
  }
}

function refused(): TransportError {
  return new TransportError("refused", { grpcStatus: Code.UNAVAILABLE, sent: false });
}
