/** Writes a backup into a directory from a real state machine, without a cluster. The caller chooses every entry, time and object. */
import { createHash } from "node:crypto";
import { appendFileSync, createReadStream, mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { PutRequest } from "../../../proto/gen/etcd/rpc.js";
import { newTimelineId, type Segment, type Snapshot } from "../../../src/backup/format/names.js";
import type { WriteOptions } from "../../../src/backup/format/payload.js";
import { encodeEntries, type SegmentDraft, writeSegment } from "../../../src/backup/format/segment.js";
import { type SnapshotUpload, writeSnapshot } from "../../../src/backup/format/snapshot.js";
import { openStore } from "../../../src/backup/store/open.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { encodeCommand, encodeTimeMark } from "../../../src/server/state/command-codec.js";
import { openState } from "../../../src/server/state/file/open-state.js";
import { packSpan } from "../../../src/server/state/time/timestamp-milliseconds.js";
import type { CommandBody, State } from "../../../src/server/state/types.js";

/** 2026-12-10T00:00:00Z. The state machine ignores times before December 2026. */
export const startMs = Date.UTC(2026, 11, 10);

const clusterId = 0xc1n;
const request = { origin: 1n, boot: 1, sequence: 1 };

export interface BackupWriterOptions {
  /** The directory of the store. */
  readonly path: string;
  readonly timeline?: string;
  readonly recipients?: readonly string[];
}

export class BackupWriter implements Disposable {
  readonly state: State;
  readonly options: WriteOptions;
  /** The leader's clock at the last mark. */
  timeMs = startMs;
  readonly #dir = mkdtempSync(join(tmpdir(), "litecd-backup-writer-"));
  /** The entries after `#before`, each with its time if it is a mark. */
  #log: (Entry & { readonly timeMs: number })[] = [];
  #before = { index: 1, term: 1 };
  #applied = 1;
  #shipped = 1;
  #term = 1;

  private constructor(options: WriteOptions) {
    this.options = options;
    const members = [{ id: 1n, name: "one", peerUrls: ["http://localhost:2380"], clientUrls: [], learner: false }];
    const bootstrap = { kind: "initial", members } as const;
    this.state = openState({ dir: this.#dir, file: "state-1.db", clusterId, bootstrap, unsafeNoFsync: true });
  }

  static async open({ path, timeline = newTimelineId(), recipients = [] }: BackupWriterOptions): Promise<BackupWriter> {
    const store = await openStore(pathToFileURL(path).href, { env: {} });
    return new BackupWriter({ store, timeline, recipients, signal: new AbortController().signal });
  }

  get index(): number {
    return this.#before.index + this.#log.length;
  }

  /** Appends an entry. It is applied by the next call of {@link BackupWriter.apply}. */
  append(kind: Entry["kind"], data: Uint8Array, timeMs = 0): this {
    this.#log.push({ index: this.index + 1, term: this.#term, kind, data, timeMs });
    return this;
  }

  command(body: CommandBody): this {
    return this.append("command", encodeCommand(request, body));
  }

  put(key: string, value: string | Uint8Array = "v", lease = 0n): this {
    const fields = { key: Buffer.from(key), value: Buffer.from(value), lease };
    return this.command({ $case: "put", value: { ...PutRequest.create(), ...fields } });
  }

  /** Appends a time mark, `offsetMs` after {@link startMs}. */
  mark(offsetMs: number): this {
    this.timeMs = startMs + offsetMs;
    const mark = { seconds: Math.floor(this.timeMs / 1000), span: packSpan({ startMs: this.timeMs, spanMs: 1 }) };
    return this.append("command", encodeTimeMark(request, mark), this.timeMs);
  }

  /** Appends the mark of a leader that does not trust its clock. */
  undatedMark(): this {
    return this.append("command", encodeTimeMark(request, { seconds: 0, span: 0 }));
  }

  newLeader(): this {
    this.#term++;
    return this.append("noop", new Uint8Array());
  }

  /** Applies the appended entries, and returns the state's position. */
  apply() {
    this.state.apply(this.#log.slice(this.#applied - this.#before.index));
    this.#applied = this.index;
    return this.state.reader.committedState();
  }

  /** Stores the entries from `first` on. By default, these are the entries that no segment has yet. */
  async ship(overrides: Partial<SegmentDraft> = {}): Promise<Segment> {
    const { first = this.#shipped + 1 } = overrides;
    const at = first - this.#before.index - 1;
    const entries = this.#log.slice(at);
    const times = entries.map(({ timeMs }) => timeMs).filter((timeMs) => timeMs !== 0);
    const { index: last, term, revision, hash } = this.apply();
    this.#shipped = last;
    const draft = {
      first,
      last,
      previousTerm: (this.#log[at - 1] ?? this.#before).term,
      term,
      fromMs: times.length === 0 ? 0 : Math.min(...times),
      toMs: Math.max(0, ...times),
      encoded: [encodeEntries(entries)],
      checkpoint: { revision, hash },
    };
    return await writeSegment({ ...draft, ...overrides }, this.options);
  }

  /** Applies and forgets the log, as if it had been compacted. Entries that no segment has leave a gap. */
  dropLog(): this {
    const { index, term } = this.apply();
    [this.#before, this.#log, this.#shipped] = [{ index, term }, [], index];
    return this;
  }

  /** Stores a snapshot of the current state, after `edit` has changed its file. The next segment follows a `base` snapshot. */
  async snapshot(
    kind: Snapshot["kind"],
    overrides: Partial<SnapshotUpload> = {},
    edit?: (path: string) => void,
  ): Promise<Omit<Snapshot, "storedMs">> {
    const { index, term, revision, timeMs: recordedMs } = this.apply();
    const timeMs = Math.max(this.timeMs, recordedMs);
    if (kind === "base") this.#shipped = index;
    const path = join(this.#dir, "snapshot.db");
    this.state.exportTo(path);
    try {
      edit?.(path);
      const hash = createHash("sha256");
      for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
      appendFileSync(path, hash.digest());
      const file = { content: createReadStream(path), fileBytes: statSync(path).size, clusterId };
      return await writeSnapshot({ index, term, revision, timeMs, kind, ...file, ...overrides }, this.options);
    } finally {
      rmSync(path);
    }
  }

  [Symbol.dispose](): void {
    this.state.close();
    this.options.store.close();
    rmSync(this.#dir, { recursive: true });
  }
}
