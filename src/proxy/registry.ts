/**
 * Proxy registration for `--resolver-prefix`. Each proxy writes a key with a lease under the prefix. In response to MemberList, a proxy
 * returns all registered proxies instead of the cluster's members.
 */

import { hostname } from "node:os";
import { Member } from "../../proto/gen/etcd/rpc.js";
import { sleep } from "../base/async/abort.js";
import { errorMessage } from "../base/error-values.js";
import { endpoints, register, type ServiceEndpoint, type ServiceRegistration } from "../client/discovery/index.js";
import { type ClientOptions, createClient, type EtcdClient } from "../client/index.js";
import type { Logger } from "../runtime/logger.js";

export interface ProxyRegistryOptions {
  readonly client: ClientOptions;
  /** The key prefix for registrations, including the namespace if there is one. */
  readonly prefix: string;
  /** TTL of the registration's lease, in seconds. */
  readonly ttl: number;
  readonly address: string;
  readonly logger: Logger;
}

const retryMs = 1_000;
const withdrawMsMax = 2_000;

/** Returns this proxy's own entry for the member list. */
export function selfAsMember(address: string): Member {
  return Member.create({ name: hostname(), clientURLs: [address] });
}

export class ProxyRegistry {
  private readonly options: ProxyRegistryOptions;
  private readonly client: EtcdClient;
  private readonly closing = new AbortController();
  private registration: ServiceRegistration | undefined;
  private found: readonly ServiceEndpoint[] = [];

  constructor(options: ProxyRegistryOptions) {
    this.options = options;
    this.client = createClient(options.client);
    void this.runWithRetry("failed to register the proxy", () => this.register());
    void this.runWithRetry("failed to list the proxies", () => this.follow());
  }

  /**
   * Returns the registered proxies. If none is known yet, returns only this proxy, because an empty list would leave clients without
   * endpoints.
   */
  members(): Member[] {
    if (this.found.length === 0) return [selfAsMember(this.options.address)];
    return this.found.map(({ addr, metadata }) => Member.create({ name: parseName(metadata), clientURLs: [addr] }));
  }

  /** Removes the registration. If no member responds in time, the registration ends when its lease expires. */
  async close(): Promise<void> {
    this.closing.abort();
    const withdrawn = this.registration?.close().catch((error: unknown) => {
      this.options.logger.warn("failed to deregister the proxy", { error: String(error) });
    });
    await Promise.race([withdrawn, sleep(withdrawMsMax, AbortSignal.timeout(withdrawMsMax))]);
    void this.client.close();
  }

  /** Registers this proxy. As in etcd's proxy, the registration's metadata is a string that contains JSON. */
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

  private async runWithRetry(failureMessage: string, work: () => Promise<void>): Promise<void> {
    const { signal } = this.closing;
    for (let lastLogged = ""; !signal.aborted; await sleep(retryMs, signal)) {
      try {
        return await work();
      } catch (error) {
        const text = errorMessage(error);
        if (!signal.aborted && text !== lastLogged) this.options.logger.warn(failureMessage, { error: text });
        lastLogged = text;
      }
    }
  }
}

function parseName(metadata: unknown): string {
  try {
    const { name } = JSON.parse(String(metadata)) as { name?: unknown };
    return typeof name === "string" ? name : "";
  } catch {
    // The metadata is not JSON, so another program wrote this entry. The entry's address may still be usable.
    return "";
  }
}
