/**
 * Serves snapshots, values and exports as downloads. A browser cannot send the secret header with a download, so each download gets an
 * unguessable, single-use URL. The first chunk is read in advance, so that a server error is reported before the browser opens the URL.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { PassThrough, Readable } from "node:stream";
import { onAbort } from "../../../base/abort.js";
import { bytesOf } from "../../../base/go.js";
import { common, isEmpty } from "../../../base/keys.js";
import { timerMsMax } from "../../../base/timers.js";
import { bytes } from "../../../client/index.js";
import { deadlineText } from "../../../explore/error-text.js";
import { ExitCode, Failure } from "../../../explore/failure.js";
import { ReadablePart } from "../../../explore/keys/readable-keys.js";
import { Export } from "../../../explore/transfer/export.js";
import type { Answer, Asked } from "../../messages.js";
import { type Asking, intervalOfPart } from "../question.js";

export interface Download {
  /** File name. It contains no characters that need quoting. */
  readonly name: string;
  readonly content: AsyncIterable<Uint8Array>;
}

/** The source of a download. Aborting the signal ends the content. */
interface Source {
  readonly folder: "snapshot" | "download";
  readonly name: string;
  readonly open: (signal: AbortSignal) => AsyncIterable<Uint8Array>;
}

/** A download that the browser has not started within this time is discarded. */
const patienceMs = 60_000;

/** Each method rejects if the server returns an error or the first chunk times out. The remaining chunks have no deadline. */
export class Downloads {
  private readonly waiting = new Map<string, Download>();

  snapshot(asking: Asking): Promise<Answer<"snapshot">> {
    const open: Source["open"] = (signal) => asking.client.maintenance.snapshot({ signal });
    return this.begin(asking, { folder: "snapshot", name: `snapshot-${now()}.db`, open });
  }

  async value(asking: Asking, { key, revision = 0 }: Asked<"download">): Promise<Answer<"download">> {
    const kv = await asking.client.as(bytes).get(bytesOf(key), { ...asking.options, revision });
    if (kv === undefined) throw new RangeError("key not found");
    const name = fileNameOf(key.split(asking.scope.separator).at(-1) ?? "") || "value";
    return await this.begin(asking, { folder: "download", name, open: () => Readable.from([Buffer.from(kv.value)]) });
  }

  export(asking: Asking, asked: Asked<"export">): Promise<Answer<"export">> {
    const [only, second] = asked.parts;
    const name = `${(second === undefined && fileNameOf(only?.name ?? "")) || "keys"}-${now()}.jsonl`;
    return this.begin(asking, { folder: "download", name, open: (signal) => exported(asking, asked, signal) });
  }

  /** Removes and returns the download at this path. Returns undefined if the path is unknown, used or expired. */
  take(path: string): Download | undefined {
    const found = this.waiting.get(path);
    this.waiting.delete(path);
    return found;
  }

  private async begin({ options }: Asking, { folder, name, open }: Source): Promise<Answer<"download">> {
    const { timeoutMs = timerMsMax, signal } = options;
    const abort = new AbortController();
    const unlisten = signal && onAbort(signal, () => abort.abort());
    const timer = setTimeout(() => abort.abort(), Math.min(timeoutMs, timerMsMax));
    const parts = open(abort.signal)[Symbol.asyncIterator]();
    const first = await parts
      .next()
      .catch((error: unknown) => {
        throw abort.signal.aborted ? new Failure(ExitCode.Error, deadlineText, { cause: error }) : error;
      })
      .finally(() => {
        clearTimeout(timer);
        unlisten?.();
      });
    const path = `/${folder}/${randomBytes(24).toString("base64url")}`;
    this.waiting.set(path, { name, content: joined(first, parts) });
    setTimeout(() => {
      if (this.waiting.delete(path)) void parts.return?.();
    }, patienceMs).unref();
    return { path };
  }
}

async function* joined(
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

function fileNameOf(key: string): string {
  return key
    .replace(/[^\w.-]+/g, "-")
    .replace(/^[-.]+|-+$/g, "")
    .slice(-100);
}

/** Streams an export, with backpressure from the browser. */
async function* exported(
  { scope, client }: Asking,
  { parts, revision = 0 }: Asked<"export">,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const intervals = parts
    .flatMap((part) => scope.readable.map((readable) => common(readable, intervalOfPart(part))))
    .filter((interval) => !isEmpty(interval))
    .toSorted((one, other) => (one.start < other.start ? -1 : 1));
  if (intervals.length === 0) throw new RangeError("you have no read permission on the selected keys");
  const prefix = bytesOf(parts.length === 1 && parts[0]?.kind === "prefix" ? parts[0].name : "");
  const [lines, ended] = [new PassThrough({ signal }), new AbortController()];
  const sink = async (text: string): Promise<void> => {
    if (!lines.write(text)) await once(lines, "drain", { signal: ended.signal });
  };
  const plan = { prefix, revision: BigInt(revision), withAuth: false, withTimes: false };
  new Export(scope.cluster, new ReadablePart(client, intervals), plan, sink).run().then(
    () => lines.end(),
    (error: unknown) => lines.destroy(error as Error),
  );
  try {
    yield* lines;
  } finally {
    ended.abort();
  }
}
