/**
 * Replays past changes through `etcd grpc-proxy`, which ignores progress requests. A watch on some keys therefore cannot detect the end of
 * the history. Every revision changes a key, so a watch on all keys can: it ends with an event of the last revision.
 */

import { randomBytes } from "node:crypto";
import { after } from "../../base/async/timers.js";
import { contains, keyBytes } from "../../base/keys/keys.js";
import { bytes, isEtcdError } from "../../client/index.js";
import { OperationError } from "../operation-error.js";
import {
  type ChangeSource,
  comparePositions,
  isInSpan,
  type KeyChange,
  lastRevision,
  type Span,
  toKeyChange,
  watchStart,
} from "./change.js";

/**
 * Whether watches are served by etcd's gRPC proxy. Every server rejects a watch on an empty range, and only that proxy omits the store's
 * revision from the rejection. The member list is no evidence: litecd's proxy returns the same list, and both can be set to forward it.
 */
export async function isEtcdProxy({ client, options }: ChangeSource): Promise<boolean> {
  const key = Uint8Array.of(1);
  await using watch = client.raw.watch({ key, rangeEnd: key }, options);
  for await (const { header } of watch) return (header?.revision ?? 0n) === 0n;
  return false;
}

/**
 * Returns a range of practically all keys that no other client watches. The proxy merges watches on the same range after their first
 * response, and a watch that was still catching up then misses the rest of the history.
 */
function uniqueRangeOfAllKeys(): Record<"from" | "to", Uint8Array> {
  return { from: keyBytes("\0"), to: Buffer.concat([Buffer.alloc(256, 0xff), randomBytes(16)]) };
}

/** A server sends a batch of past events every 100 ms, so this much silence means that no more will come. */
const silenceMsMax = 5_000;

/**
 * Like `replayChanges`. Throws OperationError if the user may not read all keys, or if the last revision does not arrive, as when the proxy
 * serves only a namespace.
 */
export async function* replayThroughProxy(
  { client, intervals, options }: ChangeSource,
  span: Span,
  { previous }: { readonly previous: boolean },
): AsyncGenerator<readonly KeyChange[]> {
  const until = lastRevision(span);
  // The first revision is the empty store, and has no event.
  if (until <= 1n) return;
  const waitMs = Math.min(silenceMsMax, options.timeoutMs ?? Infinity);
  await using watch = client.as(bytes).watch(uniqueRangeOfAllKeys(), { ...options, from: watchStart(span), previous });
  const batches = watch[Symbol.asyncIterator]();
  for (let through = 0n; through < until; ) {
    const timer = after(waitMs, () => void watch.close());
    const { done, value: batch } = await batches.next().catch(explainDenial).finally(timer.cancel);
    if (done === true)
      throw proxyError(
        `revision ${until} did not arrive within ${waitMs / 1_000}s, which happens if the proxy has a --namespace or the server is overloaded`,
      );
    const all = batch.events.map(toKeyChange);
    through = all.at(-1)?.revision ?? through;
    const changes = all.filter(
      (change) => isInSpan(span, change) && intervals.some((part) => contains(part, change.key)),
    );
    if (changes.length > 0) yield changes.toSorted(comparePositions);
  }
}

function explainDenial(error: unknown): never {
  throw isEtcdError(error, "PermissionDenied") ? proxyError("this requires permission to read all keys", error) : error;
}

function proxyError(reason: string, cause?: unknown): OperationError {
  const advice = "set --endpoints to the address of a member";
  return new OperationError("failed", `failed to read the history through etcd's gRPC proxy: ${reason}; ${advice}`, {
    cause,
  });
}
