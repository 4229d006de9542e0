/**
 * Snapshots as downloads. A browser takes a download from an address and cannot send the secret with it, so each has an address that nobody
 * can guess, and that is good for once. What a server has against a snapshot is known before the browser is sent there.
 */
import { randomBytes } from "node:crypto";
import { onAbort } from "../../../base/abort.js";
import { timerMsMax } from "../../../base/timers.js";
import type { CallOptions, EtcdClient } from "../../../client/index.js";
import { deadlineText } from "../../../explore/error-text.js";
import { ExitCode, Failure } from "../../../explore/failure.js";

type Parts = AsyncIterator<Uint8Array>;

/** A download that nobody has begun by then ends. */
const patienceMs = 60_000;

export class Downloads {
  private readonly client: EtcdClient;
  private readonly waiting = new Map<string, { readonly first: IteratorResult<Uint8Array>; readonly parts: Parts }>();

  constructor(client: EtcdClient) {
    this.client = client;
  }

  /** Resolves with the path of the address. Rejects with what the server says, or if it says nothing in time; the rest has no deadline. */
  async begin({ timeoutMs, signal }: CallOptions): Promise<string> {
    const abort = new AbortController();
    const unlisten = signal && onAbort(signal, () => abort.abort());
    const timer = setTimeout(() => abort.abort(), Math.min(timeoutMs ?? timerMsMax, timerMsMax));
    const parts = this.client.maintenance.snapshot({ signal: abort.signal })[Symbol.asyncIterator]();
    const first = await parts
      .next()
      .catch((error: unknown) => {
        throw abort.signal.aborted ? new Failure(ExitCode.Error, deadlineText, { cause: error }) : error;
      })
      .finally(() => {
        clearTimeout(timer);
        unlisten?.();
      });
    const path = `/snapshot/${randomBytes(24).toString("base64url")}`;
    this.waiting.set(path, { first, parts });
    setTimeout(() => {
      if (this.waiting.delete(path)) void parts.return?.();
    }, patienceMs).unref();
    return path;
  }

  /** undefined if there is none at this path, or no more. */
  take(path: string): AsyncIterable<Uint8Array> | undefined {
    const found = this.waiting.get(path);
    this.waiting.delete(path);
    return found === undefined ? undefined : joined(found.first, found.parts);
  }
}

async function* joined(first: IteratorResult<Uint8Array>, parts: Parts): AsyncGenerator<Uint8Array> {
  try {
    for (let part = first; part.done !== true; part = await parts.next()) yield part.value;
  } finally {
    await parts.return?.();
  }
}
