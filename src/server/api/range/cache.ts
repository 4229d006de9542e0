/** The cached strategy: identical requests share a response until the next write. Only reads of the latest revision are cached. */

import type { RangeRequest } from "../../../../proto/gen/etcd/rpc.js";
import { keyText } from "../../../base/keys/keys.js";
import { Encoded } from "../../../serving/grpc/handler-types.js";
import type { Replica } from "../../replica/types.js";
import type { Caller } from "../../state/auth/auth-types.js";
import type { ApiDependencies } from "../dependencies.js";

/** Size limits of the whole cache and of a single response. */
const bytesMax = 4 * 2 ** 20;
const responseBytesMax = 2 ** 20;
/** Estimated memory overhead of a cache entry. */
const overheadBytes = 500;

/** Looks up a cached response. Calls `onRead` for a cache hit or a permission error, but not for a cache miss. */
export function readCached(
  {
    responseCache,
    clock,
    onRead,
  }: Pick<ApiDependencies, "clock" | "onRead"> & { readonly responseCache: Pick<RangeResponseCache, "find"> },
  request: RangeRequest,
  caller: Caller,
): Encoded | undefined {
  if (onRead === undefined) return responseCache.find(request, caller);
  const startedMs = clock.monotonicMs();
  try {
    const response = responseCache.find(request, caller);
    if (response !== undefined) onRead({ kind: "range", request, result: "cached" }, clock.monotonicMs() - startedMs);
    return response;
  } catch (error) {
    onRead({ kind: "range", request, result: undefined }, clock.monotonicMs() - startedMs);
    throw error;
  }
}

type Generation = Map<string, Encoded>;

export class RangeResponseCache {
  private readonly replica: Replica;
  /**
   * The cache has two generations, and the older generation is evicted as a whole. Evicting one entry at a time would be slow: to find the
   * oldest entry, a Map iterator has to skip all previously deleted entries.
   */
  private newer: Generation = new Map();
  private older: Generation = new Map();
  /** Size of the newer generation. */
  private bytes = 0;
  private revision = 0;
  private term = 0;

  constructor(replica: Replica) {
    this.replica = replica;
  }

  /** Returns the cached response, if any. Throws a WireError if the caller has no read permission on the range. */
  find(request: RangeRequest, caller: Caller): Encoded | undefined {
    if (request.revision > 0n) return undefined;
    const { state } = this.replica;
    this.invalidateIfStale(state.revision());
    const text = cacheKey(request);
    const found = this.newer.get(text) ?? this.older.get(text);
    if (found !== undefined && state.auth().isEnforcedFor(caller))
      state.assertAllowed({ caller, accessType: "read" }, request);
    return found;
  }

  /** Caches a response that was read at `revision`, and returns the response to send. */
  store(request: RangeRequest, revision: number, response: Encoded): Encoded {
    const bytes = overheadBytes + response.chunks.reduce((sum, { length }) => sum + length, 0);
    if (request.revision > 0n || bytes > responseBytesMax) return response;
    this.invalidateIfStale(this.replica.state.revision());
    if (revision !== this.revision) return response;
    if (this.bytes + bytes > bytesMax / 2) this.startGeneration(this.newer);
    const complete = response.chunks.length === 1 ? response : new Encoded(response.produce());
    this.newer.set(cacheKey(request), complete);
    this.bytes += bytes;
    return complete;
  }

  /** Clears the cache if the revision or the term has changed, since response headers contain both. */
  private invalidateIfStale(revision: number): void {
    const { term } = this.replica.status();
    if (revision === this.revision && term === this.term) return;
    this.revision = revision;
    this.term = term;
    if (this.newer.size + this.older.size > 0) this.startGeneration(new Map());
  }

  private startGeneration(older: Generation): void {
    this.older = older;
    this.newer = new Map();
    this.bytes = 0;
  }
}

/** Returns the cache key of a request. The key contains every field that affects a cacheable response. */
function cacheKey({ key, rangeEnd, limit, keysOnly }: RangeRequest): string {
  return `${key.length} ${limit} ${keysOnly} ${keyText(key)}${keyText(rangeEnd)}`;
}
