/** Host name lookups that connections share. */
import type { LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { toError } from "../error-values.js";
import { nodeDns } from "../lazy-builtins.js";

export type HostAddresses = readonly LookupAddress[];

const lookups = new Map<string, { readonly addresses: Promise<HostAddresses>; readonly startedMs: number }>();

/**
 * A lookup blocks a thread of libuv's pool until the resolver gives up, and cannot be cancelled. All connections to a host share one, so
 * that retries against a silent DNS server do not occupy more threads.
 */
export function sharedLookup(host: string): Promise<HostAddresses> {
  const lookup = lookups.get(host) ?? {
    startedMs: performance.now(),
    addresses: nodeDns()
      .lookup(host, { all: true })
      .finally(() => lookups.delete(host)),
  };
  lookups.set(host, lookup);
  return lookup.addresses;
}

/** Returns the monotonic time at which the pending lookup of a host started. */
export function lookupStartedMs(host: string): number | undefined {
  return lookups.get(host)?.startedMs;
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
