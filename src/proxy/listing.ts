/** Proxies that share `--resolver-prefix`: each registers there under a lease, and tells its clients of all as the members. */
import { hostname } from "node:os";
import { Member } from "../../proto/gen/etcd/rpc.js";
import { sleep } from "../base/abort.js";
import { endpoints, register, type ServiceEndpoint, type ServiceRegistration } from "../client/discovery/index.js";
import { type ClientOptions, createClient, type EtcdClient } from "../client/index.js";
import type { Logger } from "../server/runtime/logger.js";

export interface ListingOptions {
  readonly client: ClientOptions;
  /** With the namespace, if there is one. */
  readonly prefix: string;
  /** Seconds. */
  readonly ttl: number;
  readonly address: string;
  readonly logger: Logger;
}

const retryMs = 1_000;
const withdrawMsMax = 2_000;

/** What a proxy says of itself. */
export function itself(address: string): Member {
  return Member.create({ name: hostname(), clientURLs: [address] });
}

export class Listing {
  private readonly options: ListingOptions;
  private readonly client: EtcdClient;
  private readonly closing = new AbortController();
  private registration: ServiceRegistration | undefined;
  private found: readonly ServiceEndpoint[] = [];

  constructor(options: ListingOptions) {
    this.options = options;
    this.client = createClient(options.client);
    void this.keepTrying("failed to register the proxy", () => this.register());
    void this.keepTrying("failed to list the proxies", () => this.follow());
  }

  /** Itself, while none is known: a client that is told of no member has nowhere to go. */
  members(): Member[] {
    if (this.found.length === 0) return [itself(this.options.address)];
    return this.found.map(({ addr, metadata }) => Member.create({ name: nameIn(metadata), clientURLs: [addr] }));
  }

  /** If no member answers in time, the lease runs out. */
  async close(): Promise<void> {
    this.closing.abort();
    const withdrawn = this.registration?.close().catch((error: unknown) => {
      this.options.logger.warn("failed to withdraw the proxy", { error: String(error) });
    });
    await Promise.race([withdrawn, sleep(withdrawMsMax, AbortSignal.timeout(withdrawMsMax))]);
    void this.client.close();
  }

  /** As etcd's proxy has it, the metadata is JSON within a text. */
  private async register(): Promise<void> {
    const { prefix, address, ttl, logger } = this.options;
    const metadata = JSON.stringify({ name: hostname() });
    this.registration = await register(this.client, prefix, address, { ttl, metadata });
    logger.info("registered session with lease", { addr: address, "lease-ttl": ttl });
  }

  private async follow(): Promise<void> {
    const { signal } = this.closing;
    for await (const found of endpoints(this.client, this.options.prefix, { signal })) this.found = found;
  }

  private async keepTrying(complaint: string, work: () => Promise<void>): Promise<void> {
    const { signal } = this.closing;
    for (let told = ""; !signal.aborted; await sleep(retryMs, signal)) {
      try {
        return await work();
      } catch (error) {
        const text = error instanceof Error ? error.message : String(error);
        if (!signal.aborted && text !== told) this.options.logger.warn(complaint, { error: text });
        told = text;
      }
    }
  }
}

function nameIn(metadata: unknown): string {
  try {
    const { name } = JSON.parse(String(metadata)) as { name?: unknown };
    return typeof name === "string" ? name : "";
  } catch {
    // Something else has registered there; its address may serve all the same.
    return "";
  }
}
