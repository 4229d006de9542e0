/**
 * Implements `--from-snapshot` and `--from-backup`. The state is served inside this process, to an ordinary client, so a command reads it
 * like a cluster. Nothing listens on a socket.
 */
import { setMaxListeners } from "node:events";
import { tmpdir } from "node:os";
import { setImmediate as nextTick } from "node:timers/promises";
import { Code } from "../../../proto/status.js";
import type { Connection } from "../../admin/connection/connection.js";
import { describePoint } from "../../backup/format/errors.js";
import { parseStoreUrl } from "../../backup/store/url.js";
import { AsyncQueue } from "../../base/async/async-queue.js";
import { errorMessage } from "../../base/error-values.js";
import { utf8Path } from "../../base/files/file-names.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { type Transport, TransportError } from "../../client/index.js";
import { type FrozenCall, serveFrozen } from "../../server/frozen-member.js";
import { type CopyOptions, type OpenState, type ReachedPoint, WireError } from "../../server/offline/index.js";
import type { CopyFlags } from "../command-line/backup-flags.js";
import { badArguments } from "../failure.js";
import { checkKeysOrdered, type RevisionFlags } from "../session/revision-at-time.js";
import { Session, type SessionConfig } from "../session/session.js";
import { checkComplete } from "../snapshot/offline-tools.js";
import { writeError } from "../terminal/streams.js";
import { checkCertain, parseTarget, printWarnings, withBackupProgress, withBackupSource } from "./backup-source.js";
import { printable } from "./backup-timelines.js";

export interface CopySource extends CopyFlags, Pick<RevisionFlags, "changes"> {
  /** The point of a backup. A snapshot is opened with all its history. */
  readonly at: string;
  readonly rev: bigint;
  readonly revisionFlag?: string;
  /** Chooses the timeline instead of `--timeline`. Called after the flags were validated. */
  readonly findTimeline?: () => Promise<string>;
}

/** Opens the snapshot or the backup. The caller must close the session. Throws Failure. */
export async function openCopy(config: SessionConfig, source: CopySource): Promise<Session> {
  const { "from-snapshot": snapshot, "from-backup": url } = source;
  const options = { tempDir: source["temp-dir"] || tmpdir(), keeps: source["keep-copy"] && !source["no-keep"] };
  if (url === "") await checkComplete(snapshot, source);
  const state: OpenState & { readonly point?: ReachedPoint } =
    url === "" ? await openSnapshot(snapshot, options) : await openBackup(source, options);
  const closing = new AbortController();
  const call = serveFrozen(state.reader, (error) => closing.abort(error));
  const transport = { connect: () => connectInProcess(call, closing.signal) };
  setMaxListeners(0, closing.signal);
  // The handlers' timers do not keep a process running. In a server, its listeners do.
  const running = setInterval(() => undefined, 2 ** 30);
  const connection: Connection = {
    endpoints: [snapshot || url],
    options: { transport, routing: "spread", requireLeader: false, log: () => {} },
    address: () => "http://copy.invalid:2379",
  };
  const session = Session.ofCopy(config, connection, () => {
    closing.abort();
    clearInterval(running);
    state[Symbol.dispose]();
  });
  const { point } = state;
  const flags = { flag: source.revisionFlag ?? "--rev", changes: source.changes };
  return point === undefined ? session : await session.closeUnless(() => checkKeysOrdered(session, point, flags));
}

async function reportKept({ keptIn }: OpenState): Promise<void> {
  const kept = "An unencrypted copy that only you can read is kept for the next command with --keep-copy";
  if (keptIn !== undefined) await writeError(`${kept}; remove it with: rm -r ${shellQuote(keptIn)}`);
}

async function openSnapshot(path: string, options: CopyOptions): Promise<OpenState> {
  const state = await withBackupProgress((tools, { signal, onProgress }) => {
    const report = (done: number, total: number): void => onProgress?.({ step: "copy", done, total });
    return tools.openSnapshotState({ snapshot: utf8Path(path), signal, onProgress: report }, options);
  }, "open");
  await reportKept(state);
  return state;
}

async function openBackup(source: CopySource, options: CopyOptions): Promise<OpenState> {
  const { "from-backup": url, findTimeline } = source;
  try {
    parseStoreUrl(url);
  } catch (error) {
    throw badArguments(errorMessage(error));
  }
  const target = parseTarget(source);
  const timeline = (await findTimeline?.()) ?? source.timeline;
  return await withBackupSource({ ...source, url, target, timeline }, async (request) => {
    const state = await withBackupProgress((tools, controls) =>
      tools.openRestoredState({ ...request, ...controls }, { ...options, url }),
    );
    const { point } = state;
    await reportKept(state);
    if (point.doubts.length > 0) state[Symbol.dispose]();
    checkCertain(point, "Choose another point, or inspect this one with 'litectl backup restore --allow-uncertain'");
    await printWarnings(point);
    if (source.changes === undefined && point.lastCertainRevision < point.revision)
      await writeError(
        `Warning: the writes after revision ${point.lastCertainRevision} are included, but may be later than --at. To choose a revision, use --rev.`,
      );
    await writeError(`Read ${describePoint(point)} from timeline ${point.timeline} of the backup.`);
    return state;
  });
}

type Link = ReturnType<Transport["connect"]>;

/** Returns a connection that calls the handlers directly. `closing` ends all calls, and its reason is their error. */
function connectInProcess(call: FrozenCall, closing: AbortSignal): Link {
  const duplex: Link["duplex"] = (method, wire) => {
    const requests = new AsyncQueue<Uint8Array>(Number.POSITIVE_INFINITY);
    const cancelled = new AbortController();
    const cancel = (): void => {
      cancelled.abort();
      requests.end();
    };
    async function* responses(): AsyncGenerator<ReturnType<typeof method.decode>> {
      for (const signal of [closing, wire.signal])
        signal?.addEventListener("abort", cancel, { signal: cancelled.signal });
      try {
        // Otherwise a series of calls would leave no time for signals and the progress line.
        await nextTick();
        closing.throwIfAborted();
        for await (const response of call(method.path, requests, cancelled.signal)) yield method.decode(response);
        closing.throwIfAborted();
      } catch (error) {
        throw toTransportError(closing.reason ?? error);
      } finally {
        cancel();
      }
    }
    const write = (request: Parameters<typeof method.encode>[0]): void => requests.push(method.encode(request));
    return { write, end: () => requests.end(), cancel, [Symbol.asyncIterator]: responses };
  };
  const serverStream: Link["serverStream"] = (method, request, wire) => {
    const stream = duplex(method, wire);
    stream.write(request);
    return stream;
  };
  const unary: Link["unary"] = async (...args) => {
    for await (const response of serverStream(...args)) return response;
    throw toTransportError("the call had no response");
  };
  return { isReady: () => true, ready: () => Promise.resolve(), unary, serverStream, duplex, close: () => {} };
}

/** The advice of a storage failure is meant for a running member. */
function toTransportError(error: unknown): TransportError {
  const message = printable(errorMessage(error)).replace(/; replace this member$/, "");
  const grpcStatus = error instanceof WireError ? error.code : Code.DATA_LOSS;
  return new TransportError(message, { grpcStatus, sent: true });
}
