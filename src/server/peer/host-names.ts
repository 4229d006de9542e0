/**
 * Resolves the host names of peers before a connection is opened, so that a slow name server does not use up the connect timeout. While
 * lookups are slow or fail temporarily, the last result is used. An outdated address is harmless, because the handshake verifies the member.
 */
import { isIP, type LookupFunction } from "node:net";
import { errorCode } from "../../base/error-values.js";
import { type HostAddresses, sharedLookup, toLookupOption } from "../../base/net/shared-lookup.js";
import { type Clock, systemClock } from "../../runtime/clock.js";

/** Maximum wait for a lookup if an earlier result is available. */
const refreshMs = 100;
/** Maximum wait for a lookup otherwise. With glibc's defaults, two silent name servers take 10 s before the third is tried. */
const lookupMsMax = 30_000;
/** Callers can announce any host name, so the results are limited. */
const hostsMax = 256;

export interface NamedEndpoint {
  /** The address in the form that node:net expects. An IPv6 address has no brackets. */
  readonly address:
    | { readonly host: string; readonly port: number; readonly lookup?: LookupFunction }
    | { readonly path: string };
  /** The host from the URL, or the path of a Unix socket. With TLS over TCP, the peer's certificate must match this name. */
  readonly name: string;
}

interface LastLookup {
  readonly addresses: HostAddresses | undefined;
  readonly durationMs: number;
}

/** Returns `URL#ADDRESS`, which is dialed at that IP address without a lookup. Returns nothing if the URL has no host name. */
export function pinUrl(url: string, address: string): readonly string[] {
  const host = /^https?:\/\/([^:[]+):/.exec(url)?.[1];
  return host === undefined || isIP(host) !== 0 ? [] : [`${url}#${address}`];
}

/** The inverse of {@link pinUrl}. Returns any other URL unchanged. */
export function unpinUrl(url: string): string {
  return url.replace(/^(https?:.*)#.*/, "$1");
}

export class HostNames {
  private readonly lookup: (host: string) => Promise<HostAddresses>;
  private readonly clock: Clock;
  private readonly last = new Map<string, LastLookup>();

  constructor(lookup = sharedLookup, clock = systemClock) {
    this.lookup = lookup;
    this.clock = clock;
  }

  /** Returns the duration of the last finished lookup of a host. A slow lookup is repeated, so that the next call can show a repair. */
  durationMs(host: string): number | undefined {
    const durationMs = this.last.get(host)?.durationMs;
    if (durationMs !== undefined && durationMs > refreshMs) void this.refresh(host);
    return durationMs;
  }

  /** Returns an endpoint that connects without another lookup, or the reason why the name cannot be resolved. */
  async resolve<Endpoint extends NamedEndpoint>(endpoint: Endpoint): Promise<Endpoint | string> {
    const { address, name } = endpoint;
    if ("path" in address || isIP(name) !== 0 || isIP(address.host) !== 0) return endpoint;
    const waitMs = this.last.get(name)?.addresses === undefined ? lookupMsMax : refreshMs;
    const problem = await new Promise<string | undefined>((resolve) => {
      const cancel = this.clock.after(waitMs, () => resolve(`no response within ${waitMs} ms`));
      void this.refresh(name).then(resolve).finally(cancel);
    });
    const addresses = this.last.get(name)?.addresses;
    if (addresses === undefined) return `the DNS lookup of ${name} failed: ${problem}`;
    return { ...endpoint, address: { ...address, lookup: toLookupOption(() => Promise.resolve(addresses)) } };
  }

  /** Returns the problem, if any. */
  private async refresh(host: string): Promise<string | undefined> {
    const beganMs = this.clock.monotonicMs();
    const record = (addresses: HostAddresses | undefined): void => {
      if (this.last.size >= hostsMax && !this.last.has(host)) this.last.clear();
      this.last.set(host, { addresses, durationMs: this.clock.monotonicMs() - beganMs });
    };
    // Callers that share a lookup finish in the order in which they started. Only the first has seen its whole duration.
    const before = this.last.get(host);
    try {
      const addresses = await this.lookup(host);
      if (this.last.get(host) === before) record(addresses);
      return undefined;
    } catch (error) {
      const isUnknown = errorCode(error) === "ENOTFOUND";
      if (this.last.get(host) === before) record(isUnknown ? undefined : before?.addresses);
      return isUnknown ? "no such host" : errorCode(error);
    }
  }
}

/** Shared by all peer connections of the process. */
export const hostNames = new HostNames();
