/** Checks that a peer's certificate lists the address that the peer connects from, either as an IP address or as a DNS name. */
import type { X509Certificate } from "node:crypto";
import { lookup, reverse } from "node:dns/promises";
import { plainAddress } from "../../base/net/sockets.js";
import { type Clock, systemClock } from "../../runtime/clock.js";
import { getAlternativeNames, isValidForHost } from "./certificate-names.js";

/** The DNS lookups that the check needs. */
export interface NameService {
  /** Returns the host names of an address. */
  reverse(address: string): Promise<readonly string[]>;
  /** Returns the addresses of a host name. */
  addresses(name: string): Promise<readonly string[]>;
}

/** The system's resolver. */
export const systemNames: NameService = {
  reverse: (address) => reverse(address),
  addresses: async (name) => (await lookup(name, { all: true })).map(({ address }) => address),
};

/** Delay before starting the next lookup while the previous one is still pending. */
const staggerMs = 100;
/** Maximum number of entries in `lastMatch`. No real cluster has this many addresses. */
const rememberedMax = 256;

interface Lookup {
  readonly kind: keyof NameService;
  /** The name or the address to look up. */
  readonly subject: string;
  readonly matches: (result: string) => boolean;
}

/**
 * Checks a peer's address against its certificate. The check succeeds as soon as one DNS lookup matches.
 *
 * Lookups cannot be cancelled, and while DNS is unresponsive, each lookup blocks one of the process's few resolver threads. To use fewer
 * threads, lookups start a short delay apart, beginning with the lookup that matched last time. Concurrent handshakes share identical
 * lookups. Results are not cached, so a DNS change takes effect immediately.
 */
export class AddressCheck {
  private readonly names: NameService;
  private readonly clock: Pick<Clock, "after">;
  private readonly inFlight = new Map<string, Promise<readonly string[]>>();
  /** Maps a peer address to the `subject` of the lookup that last matched for that peer. */
  private readonly lastMatch = new Map<string, string>();

  constructor(names: NameService, clock: Pick<Clock, "after"> = systemClock) {
    this.names = names;
    this.clock = clock;
  }

  /**
   * Returns an error message unless the certificate lists the peer's IP address or a name that resolves to that address. As in etcd, a
   * certificate without subject alternative names is valid from any address.
   */
  async problem(certificate: X509Certificate, remote: string): Promise<string | undefined> {
    const address = plainAddress(remote);
    const { dnsNames, addresses } = getAlternativeNames(certificate);
    if (dnsNames.length === 0 && addresses.length === 0) return undefined;
    if (addresses.length > 0 && isValidForHost(certificate, address)) return undefined;
    const last = this.lastMatch.get(address);
    const match = await this.firstMatch(
      lookupsFor(address, dnsNames).toSorted((a, b) => Number(b.subject === last) - Number(a.subject === last)),
    );
    if (match === undefined) {
      const known = [...addresses, ...dnsNames].map((name) => JSON.stringify(name)).join(", ");
      return `the certificate is valid for ${known}, but the peer connected from ${address}`;
    }
    if (this.lastMatch.size >= rememberedMax) this.lastMatch.clear();
    this.lastMatch.set(address, match.subject);
    return undefined;
  }

  /** Resolves with the first lookup that matches, or with undefined if none matches. */
  private async firstMatch(lookups: readonly Lookup[]): Promise<Lookup | undefined> {
    const waiting = [...lookups];
    const running = new Map<Lookup, Promise<readonly [Lookup, readonly string[]]>>();
    while (waiting.length > 0 || running.size > 0) {
      const next = waiting.shift();
      if (next !== undefined)
        running.set(
          next,
          this.resolve(next).then((results) => [next, results]),
        );
      let cancel: (() => void) | undefined;
      const stagger = new Promise<undefined>((resolve) => {
        if (waiting.length > 0) cancel = this.clock.after(staggerMs, () => resolve(undefined));
      });
      const finished = await Promise.race([...running.values(), stagger]);
      cancel?.();
      if (finished === undefined) continue;
      const [done, results] = finished;
      if (results.some(done.matches)) return done;
      running.delete(done);
    }
    return undefined;
  }

  /** Runs a lookup. A failed lookup returns an empty list instead of throwing, since another name may still match. */
  private resolve({ kind, subject }: Lookup): Promise<readonly string[]> {
    const key = `${kind} ${subject}`;
    const results =
      this.inFlight.get(key) ??
      this.names[kind](subject)
        .catch(() => [])
        .finally(() => this.inFlight.delete(key));
    this.inFlight.set(key, results);
    return results;
  }
}

/**
 * Returns a forward lookup for each name, followed by a reverse lookup of the address. Only the reverse lookup can match a wildcard name.
 */
function lookupsFor(address: string, dnsNames: readonly string[]): readonly Lookup[] {
  if (dnsNames.length === 0) return [];
  const hosts = dnsNames.map((name) => name.toLowerCase());
  const matchesHost = (result: string): boolean => {
    const name = result.replace(/\.$/, "").toLowerCase();
    return hosts.some((host) => (host.startsWith("*.") ? name.endsWith(host.slice(1)) : name === host));
  };
  return [
    ...hosts
      .filter((host) => !host.startsWith("*."))
      .map((host): Lookup => ({ kind: "addresses", subject: host, matches: (result) => result === address })),
    { kind: "reverse", subject: address, matches: matchesHost },
  ];
}
