/**
 * Reads a range of any size at a single revision. The range is split into parts that fit in memory, so that `get` can print it
 * incrementally.
 *
 * An ordinary Range request reads the first page and provides the response header. The SDK's `scan` reads the remaining keys. It uses
 * RangeStream if the server supports it, and pagination otherwise. A range that the server must sort or filter is read in one response.
 */
import type { RangeRequest, RangeResponse, ResponseHeader } from "../../../proto/gen/etcd/rpc.js";
import { deadlineText } from "../../admin/error-text.js";
import { borrowed } from "../../admin/keys/ranges.js";
import { after } from "../../base/async/timers.js";
import { isOpenEnd } from "../../base/keys/keys.js";
import { isEtcdError } from "../../client/index.js";
import { ExitCode, Failure } from "../failure.js";
import type { RangePart } from "../output/results.js";
import type { Session } from "../session/session.js";

type Pairs = RangeResponse["kvs"];
type Chunk = Pick<RangeResponse, "kvs" | "count" | "more">;

/** Number of keys in the first page. With the server's default limit of 1.5 MiB per value, the page is at most 96 MiB. */
export const firstPageKeys = 64;
/** Number of keys formatted at a time. */
const partKeys = 512;

/**
 * Yields the range in one or more parts. The final part has the `position` "last", or "whole" if it is the only part. A client error can be
 * thrown after some parts were yielded.
 */
export async function* rangeParts(session: Session, request: RangeRequest): AsyncGenerator<RangePart> {
  if (!isScannable(request)) {
    yield* splitIntoParts(await session.raw.kv.range(request, session.deadline()));
    return;
  }
  const isSmall = request.limit > 0n && request.limit <= firstPageKeys;
  const page = isSmall ? request : { ...request, limit: BigInt(firstPageKeys) };
  const first = await session.raw.kv.range(page, session.deadline());
  const { count } = first;
  if (isSmall || !first.more) {
    yield* splitIntoParts(first);
    return;
  }
  const more = request.limit > 0n && count > request.limit;
  yield* withPositions(first.header, withTotals(scanFromFirstPage(session, request, first), { count, more }));
}

/**
 * Like `rangeParts`, but uses RangeStream and fails if the server lacks it. A range that is not sorted by key is read in one response
 * instead. The reason is that etcd 3.7 sorts each chunk of a stream separately, which repeats some keys and omits others.
 */
export async function* streamedParts(session: Session, request: RangeRequest): AsyncGenerator<RangePart> {
  // This fallback covers only a sort target without a sort order. With an explicit sort order, the request goes to RangeStream so that the
  // server rejects it with its own message.
  if (request.sortTarget !== 0 && request.sortOrder === 0) {
    yield* splitIntoParts(await session.raw.kv.range(request, session.deadline()));
    return;
  }
  // Fetch the header with a separate request. The stream sends its header last, but the header is printed first.
  const { header } = await session.raw.kv.range({ ...request, limit: 1n, keysOnly: true }, session.deadline());
  const revision = request.revision > 0n ? request.revision : (header?.revision ?? 0n);
  yield* withPositions(header, streamWithRetry(session, { ...request, revision }));
}

/**
 * Streams the range. If a lagging member does not have the revision yet, retries with a linearizable read, which waits for the member to
 * catch up.
 */
async function* streamWithRetry(session: Session, request: RangeRequest): AsyncGenerator<Chunk> {
  try {
    yield* streamChunks(session, request);
  } catch (error) {
    // The server returns FutureRev before any data, so the retry does not repeat a chunk.
    if (!request.serializable || !session.isError(error, "FutureRev")) throw error;
    yield* streamChunks(session, { ...request, serializable: false });
  }
}

/** Whether the range can be paginated, which requires that it is sorted by key and has no filters. */
function isScannable(request: RangeRequest): boolean {
  const { rangeEnd, sortOrder, sortTarget, countOnly } = request;
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = request;
  const isFiltered = [minModRevision, maxModRevision, minCreateRevision, maxCreateRevision].some((bound) => bound > 0n);
  return rangeEnd.length > 0 && sortOrder === 0 && sortTarget === 0 && !countOnly && !isFiltered;
}

/** Yields the first page and the following ones, up to the request's limit. */
async function* scanFromFirstPage(
  session: Session,
  request: RangeRequest,
  first: RangeResponse,
): AsyncGenerator<Pairs> {
  yield first.kvs;
  const from = Buffer.concat([first.kvs.at(-1)?.key ?? request.key, Uint8Array.of(0)]);
  const isOpen = isOpenEnd(request.rangeEnd);
  const range = isOpen ? { from } : { from, to: request.rangeEnd };
  const pages = session.client
    .as(borrowed)
    .scan(range, {
      ...session.deadline(),
      revision: request.revision > 0n ? request.revision : (first.header?.revision ?? 0n),
      consistency: request.serializable ? "serializable" : "linearizable",
      keysOnly: request.keysOnly,
    })
    .pages();
  let left = request.limit === 0n ? Number.POSITIVE_INFINITY : Number(request.limit) - first.kvs.length;
  for await (const { kvs } of pages) {
    yield kvs.slice(0, left).map(({ keyBytes: key, value, createRevision, modRevision, version, lease = 0n }) => {
      return { key, createRevision, modRevision, version: BigInt(version), value, lease };
    });
    left -= kvs.length;
    if (left <= 0) return;
  }
}

async function* withTotals(parts: AsyncIterable<Pairs>, totals: Omit<Chunk, "kvs">): AsyncGenerator<Chunk> {
  for await (const kvs of parts) yield { kvs, ...totals };
}

/** Yields the chunks of a RangeStream call. The timeout restarts for each chunk, and does not count time spent blocked on stdout. */
async function* streamChunks(session: Session, request: RangeRequest): AsyncGenerator<Chunk> {
  const stalled = new AbortController();
  const { timeoutMs } = session.deadline();
  const options = { timeoutMs: Number.POSITIVE_INFINITY, signal: stalled.signal };
  const responses = session.raw.kv.rangeStream(request, options)[Symbol.asyncIterator]();
  try {
    for (;;) {
      const timer = after(timeoutMs, () => stalled.abort());
      const { done, value } = await responses.next().finally(timer.cancel);
      if (done === true) return;
      if (value.rangeResponse !== undefined) yield value.rangeResponse;
    }
  } catch (error) {
    if (!stalled.signal.aborted || !isEtcdError(error)) throw error;
    throw new Failure(ExitCode.Error, deadlineText, { cause: error });
  } finally {
    await responses.return?.(undefined);
  }
}

/** Splits a response into parts, so that it is formatted incrementally. */
function* splitIntoParts({ header, kvs, count, more }: RangeResponse): Generator<RangePart> {
  for (let at = 0; at === 0 || at < kvs.length; at += partKeys) {
    const isLast = at + partKeys >= kvs.length;
    const position = at === 0 ? (isLast ? "whole" : "first") : isLast ? "last" : "middle";
    yield { position, response: { header, kvs: kvs.slice(at, at + partKeys), count, more } };
  }
}

/**
 * Labels each part with its position in the range. A part is held back until the next one arrives, to find out whether it is the last.
 * Empty parts are skipped, unless all parts are empty.
 */
async function* withPositions(
  header: ResponseHeader | undefined,
  chunks: AsyncIterable<Chunk>,
): AsyncGenerator<RangePart> {
  let held: Chunk | undefined;
  let begun = false;
  for await (const { kvs, count, more } of chunks) {
    const totals = { count: count > (held?.count ?? 0n) ? count : (held?.count ?? 0n), more };
    if (held !== undefined && held.kvs.length > 0 && kvs.length > 0) {
      yield { position: begun ? "middle" : "first", response: { ...held, header } };
      begun = true;
      held = { kvs, ...totals };
    } else {
      held = { kvs: kvs.length > 0 ? kvs : (held?.kvs ?? []), ...totals };
    }
  }
  const response = { ...(held ?? { kvs: [], count: 0n, more: false }), header };
  yield { position: begun ? "last" : "whole", response };
}
