/** Host name lookups that connections share. */
import { promises as dns, type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { toError } from "./error-values.js";

export type HostAddresses = readonly LookupAddress[];

const lookups = new Map<string, Promise<HostAddresses>>();

/**
 * A lookup blocks a thread of libuv's pool until the resolver gives up, and cannot be cancelled. All connections to a host share one, so
 * that retries against a silent DNS server do not occupy more threads.
 */
export function sharedLookup(host: string): Promise<HostAddresses> {
  const lookup = lookups.get(host) ?? dns.lookup(host, { all: true }).finally(() => lookups.delete(host));
  lookups.set(host, lookup);
  return lookup;
}

/** Adapts a resolver to the `lookup` option of a socket. */
export function toLookupOption(resolve: (host: string) => Promise<HostAddresses>): LookupFunction {
  return (host, { all }, respond) => {
    resolve(host).then(
      (found) => (all === true ? respond(null, [...found]) : respond(null, found[0]?.address ?? "", found[0]?.family)),
      (error: unknown) => respond(toError(error), ""),
    );
  };
}
