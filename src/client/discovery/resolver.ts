/**
 * A grpc-js name resolver for `etcd:///service`, which keeps a channel's addresses in sync with the registered endpoints. Each loaded copy
 * of grpc-js has its own (experimental) resolver registry. This resolver is registered only with the copy that this package loads.
 */
import { experimental, Metadata, status } from "@grpc/grpc-js";
import { optionNames } from "../../base/option-names.js";
import type { Kv } from "../index.js";
import { endpoints } from "./register.js";

type ResolverClass = Parameters<typeof experimental.registerResolver>[1];
type Listener = experimental.ResolverListener;

const known = optionNames<NonNullable<Parameters<typeof registerEtcdResolver>[1]>>()("registerEtcdResolver()", [
  "scheme",
]);

/**
 * Registers a name resolver, so that every grpc-js client in this process can dial `etcd:///service`. If this function is called again,
 * channels created afterwards use the new `client`. Addresses must be `host:port` or `unix:path`.
 *
 * By default, a channel sends all calls to the first endpoint that responds. To balance the load, set the channel option
 * `"grpc.service_config": '{"loadBalancingConfig":[{"round_robin":{}}]}'`.
 */
export function registerEtcdResolver(
  client: Pick<Kv, "follow">,
  options: {
    /** The URI scheme to register. Defaults to "etcd". */
    readonly scheme?: string | undefined;
  } = {},
): void {
  known.check(options);
  const resolver: ResolverClass = class extends Resolution {
    constructor(target: experimental.GrpcUri, listener: Listener) {
      super(client, target.path, listener);
    }

    static getDefaultAuthority({ path }: experimental.GrpcUri): string {
      return path;
    }
  };
  experimental.registerResolver(options.scheme ?? "etcd", resolver);
}

/** Tracks the endpoints of one service for one channel. */
class Resolution {
  private readonly client: Pick<Kv, "follow">;
  private readonly service: string;
  private readonly listener: Listener;
  private following: AbortController | undefined;

  constructor(client: Pick<Kv, "follow">, service: string, listener: Listener) {
    this.client = client;
    this.service = service;
    this.listener = listener;
  }

  /** Starts watching the service's endpoints. gRPC calls this method repeatedly, and it does nothing while the watch is running. */
  updateResolution(): void {
    if (this.following !== undefined) return;
    this.following = new AbortController();
    void this.follow(this.following);
  }

  destroy(): void {
    this.following?.abort();
    this.following = undefined;
  }

  /** Runs until `destroy` is called. Never rejects: a failure is reported to the channel, which retries after a backoff. */
  private async follow(following: AbortController): Promise<void> {
    const { signal } = following;
    let failure: unknown = new Error("the client is closed");
    try {
      for await (const found of endpoints(this.client, this.service, { signal })) {
        if (signal.aborted) return;
        const addresses = found.map(({ addr }) => ({ addresses: [subchannel(addr)] }));
        const accepted = this.listener(experimental.statusOrFromValue(addresses), {}, null, "");
        // Report an empty list as an error. Otherwise some load-balancing policies would make calls wait forever.
        if (!accepted && addresses.length === 0) this.fail(`no endpoints are registered for service ${this.service}`);
      }
    } catch (error) {
      failure = error;
    }
    if (signal.aborted) return;
    this.following = undefined;
    this.fail(`failed to watch the endpoints of ${this.service}: ${String(failure)}`);
  }

  private fail(details: string): void {
    const error = { code: status.UNAVAILABLE, details, metadata: new Metadata() };
    this.listener(experimental.statusOrFromError(error), {}, null, "");
  }
}

/** An address without a port uses gRPC's default port, as in the built-in resolvers. */
function subchannel(addr: string): { readonly path: string } | { readonly host: string; readonly port: number } {
  if (addr.startsWith("unix:")) return { path: addr.slice("unix:".length) };
  const { host, port = 443 } = experimental.splitHostPort(addr) ?? { host: addr };
  return { host, port };
}
