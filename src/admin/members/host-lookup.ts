/** Resolves host names before a probe starts its timeout, so that a slow name server does not make a member look unresponsive. */
import { isIP, type LookupFunction } from "node:net";
import { after } from "../../base/async/timers.js";
import { errorCode } from "../../base/error-values.js";
import { type HostAddresses, lookupStartedMs, sharedLookup, toLookupOption } from "../../base/net/shared-lookup.js";

export interface HostLookup {
  /** Socket options that connect without another lookup. After a failed lookup, connecting fails with `problem`. */
  readonly options: { readonly lookup?: LookupFunction };
  /** Why there is no address. */
  readonly problem?: string;
  /** Set if the lookup succeeded, but slowly. */
  readonly slow?: { readonly ms: number; readonly text: string };
}

const slowMs = 1_000;
/** With glibc's defaults, two silent name servers take 10 s before the third is tried. */
const lookupMsMax = 15_000;
/** The result of a slow lookup is reused for a minute, and refreshed in the background. Otherwise every probe would wait for DNS. */
const cacheMs = { refresh: 20_000, expiry: 60_000 };
const cache = new Map<string, { readonly result: HostLookup; readonly atMs: number }>();

/** Resolves the host of a URL. Never rejects. */
export function lookUpHost(url: string): Promise<HostLookup> {
  const host = /^https?:\/\/([^:/[]+)/.exec(url)?.[1];
  if (host === undefined || isIP(host) !== 0) return Promise.resolve({ options: {} });
  const cached = cache.get(host);
  const ageMs = performance.now() - (cached?.atMs ?? 0);
  if (cached === undefined || ageMs > cacheMs.expiry) return timeLookup(host);
  if (ageMs > cacheMs.refresh) void timeLookup(host);
  return Promise.resolve(cached.result);
}

/** Extends the timeout of a client's first call by the time that the client will spend on a slow lookup. Waits at most `waitMs`. */
export async function withLookupTime(
  timeoutMs: number,
  urls: readonly string[],
  waitMs = lookupMsMax,
): Promise<number> {
  const givenUp = new Promise<HostLookup[]>((resolve) => after(waitMs, () => resolve([])).unref());
  const lookups = await Promise.race([Promise.all(urls.map(lookUpHost)), givenUp]);
  return timeoutMs + Math.max(0, ...lookups.map(({ slow }) => slow?.ms ?? 0));
}

async function timeLookup(host: string): Promise<HostLookup> {
  const startedMs = lookupStartedMs(host) ?? performance.now();
  const addresses = new Promise<HostAddresses>((resolve, reject) => {
    const timer = after(lookupMsMax, () => reject(new Error("timeout"))).unref();
    void sharedLookup(host).then(resolve, reject).finally(timer.cancel);
  });
  const problem = await addresses.then(
    () => undefined,
    (error: unknown) =>
      `cannot resolve host ${host}${errorCode(error) === "ENOTFOUND" ? "" : ": the DNS lookup failed or timed out"}`,
  );
  const ms = Math.round(performance.now() - startedMs);
  const options = { lookup: toLookupOption(() => (problem ? Promise.reject(new Error(problem)) : addresses)) };
  const slow = { ms, text: `DNS lookup of ${host} took ${(ms / 1_000).toFixed(1)} s on this machine` };
  const result = problem !== undefined ? { options, problem } : ms < slowMs ? { options } : { options, slow };
  if (ms < slowMs) cache.delete(host);
  else cache.set(host, { result, atMs: performance.now() });
  return result;
}
