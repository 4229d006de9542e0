/**
 * Serves snapshots, values and exports as downloads. API requests are authenticated by a secret in a header, but a browser cannot send that
 * header with a download. Each download therefore gets an unguessable, single-use URL.
 *
 * The first chunk is read in advance, so that a server error is reported before the browser opens the URL.
 */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { PassThrough, Readable } from "node:stream";
import { ConfigSnapshot, formatConfig } from "../../../admin/config/export-config.js";
import { deadlineText } from "../../../admin/error-text.js";
import { readerOf } from "../../../admin/keys/readable-keys.js";
import { findSource } from "../../../admin/members/snapshot-source.js";
import { OperationError } from "../../../admin/operation-error.js";
import { Export } from "../../../admin/transfer/export.js";
import { onAbort } from "../../../base/async/abort.js";
import { timerMsMax } from "../../../base/async/timers.js";
import { byteTextToBytes } from "../../../base/go/go-formats.js";
import { endsInName, intersectIntervals, isEmpty } from "../../../base/keys/keys.js";
import { bytes } from "../../../client/index.js";
import type { ApiRequest, ApiResponse } from "../../messages.js";
import { intervalOfPart, type RequestContext } from "../request-context.js";

export interface Download {
  /** File name. It contains no characters that need quoting. */
  readonly name: string;
  readonly content: AsyncIterable<Uint8Array>;
}

/** The source of a download. Aborting the signal that is passed to `open` ends the stream. */
interface Source {
  readonly folder: "snapshot" | "download";
  readonly name: string;
  readonly open: (signal: AbortSignal) => AsyncIterable<Uint8Array>;
}

/** A download that the browser has not started within this time is discarded. */
const unclaimedMsMax = 60_000;

/**
 * Prepares downloads and holds them until the browser requests them. Preparation fails if the server returns an error or the first chunk
 * does not arrive in time. The remaining chunks have no deadline.
 */
export class Downloads {
  private readonly waiting = new Map<string, Download>();

  /** `advertised` has the endpoints of the members, which the configured endpoints may not all reach. */
  async snapshot(
    context: RequestContext,
    { allowsStale }: ApiRequest<"snapshot">,
    advertised: readonly string[],
  ): Promise<ApiResponse<"snapshot">> {
    const { cluster } = context.scope;
    const source = await findSource(
      cluster,
      [...new Set([...cluster.endpoints, ...advertised])],
      context.options.signal,
    );
    const { doubt } = source;
    if (doubt !== undefined && allowsStale !== true) return { doubt };
    const open: Source["open"] = (signal) =>
      context.client.maintenance.snapshot(cluster.at(source.endpoint, { signal }));
    const name = `snapshot-${now()}${doubt === undefined ? "" : "-possibly-stale"}.db`;
    return await this.begin(context, { folder: "snapshot", name, open });
  }

  async value(
    context: RequestContext,
    { key, revision = 0 }: ApiRequest<"download">,
  ): Promise<ApiResponse<"download">> {
    const kv = await context.client.as(bytes).get(byteTextToBytes(key), { ...context.options, revision });
    if (kv === undefined) throw new RangeError("key not found");
    const name = toFileName(key.split(context.scope.separator).at(-1) ?? "") || "value";
    return await this.begin(context, { folder: "download", name, open: () => Readable.from([Buffer.from(kv.value)]) });
  }

  async export(context: RequestContext, request: ApiRequest<"export">): Promise<ApiResponse<"export">> {
    const {
      parts: [only, second],
      format = "jsonl",
      revision = 0,
    } = request;
    const name = `${(second === undefined && toFileName(only?.name ?? "")) || "keys"}-${now()}.${toFileName(format)}`;
    if (format === "jsonl")
      return await this.begin(context, {
        folder: "download",
        name,
        open: (signal) => streamExport(context, request, signal),
      });
    if (only?.kind !== "prefix" || second !== undefined || endsInName(only.name))
      throw new RangeError('only a prefix that ends in a separator such as "/" can be exported as configuration');
    const snapshot = new ConfigSnapshot();
    const reader = readerOf(context.client, context.scope.readable);
    await snapshot.read(reader, byteTextToBytes(only.name), { ...context.options, revision: BigInt(revision) });
    const content = Buffer.from(await formatConfig(format, snapshot.entries));
    const download = await this.begin(context, { folder: "download", name, open: () => Readable.from([content]) });
    return { ...download, leased: snapshot.leased };
  }

  /** Removes and returns the download at this path. Returns undefined if the path is unknown, was already used or has expired. */
  take(path: string): Download | undefined {
    const found = this.waiting.get(path);
    this.waiting.delete(path);
    return found;
  }

  private async begin({ options }: RequestContext, { folder, name, open }: Source): Promise<ApiResponse<"download">> {
    const { timeoutMs = timerMsMax, signal } = options;
    const abort = new AbortController();
    const unlisten = signal && onAbort(signal, () => abort.abort());
    const timer = setTimeout(() => abort.abort(), Math.min(timeoutMs, timerMsMax));
    const parts = open(abort.signal)[Symbol.asyncIterator]();
    const first = await parts
      .next()
      .catch((error: unknown) => {
        throw abort.signal.aborted ? new OperationError("failed", deadlineText, { cause: error }) : error;
      })
      .finally(() => {
        clearTimeout(timer);
        unlisten?.();
      });
    const path = `/${folder}/${randomBytes(24).toString("base64url")}`;
    this.waiting.set(path, { name, content: prependChunk(first, parts) });
    setTimeout(() => {
      if (this.waiting.delete(path)) void parts.return?.();
    }, unclaimedMsMax).unref();
    return { path };
  }
}

async function* prependChunk(
  first: IteratorResult<Uint8Array>,
  parts: AsyncIterator<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  try {
    for (let part = first; part.done !== true; part = await parts.next()) yield part.value;
  } finally {
    await parts.return?.();
  }
}

const now = (): string => new Date().toISOString().slice(0, 19).replaceAll(":", "-");

function toFileName(key: string): string {
  return key
    .replace(/[^\w.-]+/g, "-")
    .replace(/^[-.]+|-+$/g, "")
    .slice(-100);
}

/** Streams an export, with backpressure from the browser. */
async function* streamExport(
  { scope, client }: RequestContext,
  { parts, revision = 0 }: ApiRequest<"export">,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const intervals = parts
    .flatMap((part) => scope.readable.map((readable) => intersectIntervals(readable, intervalOfPart(part))))
    .filter((interval) => !isEmpty(interval))
    .toSorted((one, other) => (one.start < other.start ? -1 : 1));
  if (intervals.length === 0) throw new RangeError("you have no read permission on the selected keys");
  const prefix = byteTextToBytes(parts.length === 1 && parts[0]?.kind === "prefix" ? parts[0].name : "");
  const [lines, ended] = [new PassThrough({ signal }), new AbortController()];
  const sink = async (text: string): Promise<void> => {
    if (!lines.write(text)) await once(lines, "drain", { signal: ended.signal });
  };
  const plan = { prefix, revision: BigInt(revision), withAuth: false, withTimes: false };
  new Export(scope.cluster, readerOf(client, intervals), plan, sink).run().then(
    () => lines.end(),
    (error: unknown) => lines.destroy(error as Error),
  );
  try {
    yield* lines;
  } finally {
    ended.abort();
  }
}
