/** A watch client that may read slowly or start at old revisions, and resumes on a random member when its watch breaks. */
import type { Event } from "../../../proto/gen/etcd/kv.js";
import { Event_EventType } from "../../../proto/gen/etcd/kv.js";
import type { WatchCreateRequest, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { WatchCreateRequest_FilterType as Filter } from "../../../proto/gen/etcd/rpc.js";
import { latin1, pairText, versionText } from "../../checkers/sequential-model.js";
import {
  type WatchedEvent,
  type WatchHistory,
  type WatchSpec,
  WatchValidator,
} from "../../checkers/watch-validators.js";
import type { RandomStream } from "../world/random.js";
import { Violation } from "../world/world.js";
import type { ClientContext } from "./kv-client.js";
import { ClientWatchStream } from "./watch-stream.js";

const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"));

/** Maximum delay per message, so that every client can catch up at the end of a run. */
const slowestMs = 5000;

export class WatchClient {
  private readonly shared: ClientContext;
  private readonly random: RandomStream;
  private readonly name: string;
  private readonly history: WatchHistory;
  /** Mean delay per message. Nonzero for slow clients. */
  private readonly slowMs: number;
  private validator: WatchValidator | undefined;
  private stream: ClientWatchStream | undefined;
  private spec: WatchSpec | undefined;

  constructor(shared: ClientContext, name: string) {
    this.shared = shared;
    this.name = name;
    this.random = shared.world.random(`watcher ${name}`);
    this.slowMs = this.random.chance(0.3) ? this.random.between(10, 2000) : 0;
    const { model } = shared.history;
    this.history = {
      get revision() {
        return model.revision;
      },
      get compactRevision() {
        return model.compactRevision;
      },
      changesAt: (revision) => model.changesAt(revision),
    };
  }

  /** The next revision that the client expects, or undefined while it has no watch. */
  get waitsFor(): number | undefined {
    return this.stream === undefined ? undefined : this.validator?.resumeRevision;
  }

  async run(): Promise<void> {
    const { world } = this.shared;
    while (!this.shared.stopping()) {
      const spec = this.nextSpec();
      this.spec = spec;
      await this.watch(spec);
      this.stream = undefined;
      await world.sleep(10 + this.random.around(200));
    }
  }

  /** Checks that every event up to `revision` has arrived. */
  settle(revision: number): void {
    if (this.stream === undefined || this.validator === undefined) return;
    this.validator.quiet(revision);
    this.report();
  }

  /** Closes the current stream. */
  close(): void {
    this.stream?.end();
  }

  /** Returns the options of the next watch, which usually resumes where the last one ended. */
  private nextSpec(): WatchSpec {
    const { random } = this;
    const before = this.validator?.resumeRevision;
    if (this.spec !== undefined && before !== undefined && random.chance(0.8))
      return { ...this.spec, startRevision: before };
    const startRevision = this.nextStart();
    const key = `k${String(random.below(this.shared.keyCount)).padStart(2, "0")}`;
    const everything = random.chance(0.4);
    return {
      key: everything ? "\0" : key,
      rangeEnd: everything ? "\0" : random.pick(["", "", "k~"]),
      startRevision,
      puts: !random.chance(0.1),
      deletes: !random.chance(0.1),
      previousKv: random.chance(0.3),
    };
  }

  /** Picks a start revision: the current one, a recent one, a future one, or exactly the compaction revision. */
  private nextStart(): number {
    const { random } = this;
    const { observedRevision, model } = this.shared.history;
    if (model.compactRevision > 0 && random.chance(0.2)) return model.compactRevision;
    return random.chance(0.5) ? 0 : Math.max(1, model.compactRevision, observedRevision + random.between(-30, 5));
  }

  private async watch(spec: WatchSpec): Promise<void> {
    const port = this.random.pick(this.shared.ports())();
    if (port === undefined) return;
    const stream = new ClientWatchStream(port);
    this.validator = undefined;
    this.stream = stream;
    stream.create(this.toCreateRequest(spec));
    const endsAtMs = this.shared.world.nowMs + this.random.around(60_000);
    for (;;) {
      const response = await stream.next();
      if (response === undefined || !this.handleResponse(response, spec)) break;
      if (!this.shared.stopping()) {
        if (this.slowMs > 0) await this.shared.world.sleep(Math.min(this.random.around(this.slowMs), slowestMs));
        if (this.random.chance(0.05)) stream.requestProgress();
        if (this.shared.world.nowMs > endsAtMs) break;
      }
    }
    stream.end();
  }

  private toCreateRequest({ key, rangeEnd, startRevision, puts, deletes, previousKv }: WatchSpec): WatchCreateRequest {
    return {
      key: bytes(key),
      rangeEnd: bytes(rangeEnd),
      startRevision: BigInt(startRevision),
      progressNotify: this.random.chance(0.3),
      filters: [...(puts ? [] : [Filter.NOPUT]), ...(deletes ? [] : [Filter.NODELETE])],
      prevKv: previousKv,
      watchId: 0n,
      fragment: this.random.chance(0.2),
    };
  }

  /** Validates a response. Returns whether the watch is still open. */
  private handleResponse(response: WatchResponse, spec: WatchSpec): boolean {
    const { world, counts } = this.shared;
    const revision = Number(response.header?.revision);
    world.note(`${this.name} got ${response.events.length}`, revision);
    if (response.canceled) {
      // The compacted events are lost, so the next watch does not resume from this one.
      this.validator = undefined;
      return false;
    }
    if (response.created) {
      this.validator = new WatchValidator(spec, revision, this.history, versionText);
      return true;
    }
    if (this.validator === undefined)
      throw new Violation("watch", `${this.name} received a message before its watch was created`);
    counts.events += response.events.length;
    if (response.events.length > 0)
      this.validator.events(response.events.map(toWatchedEvent), { fragment: response.fragment });
    else this.validator.progress(revision);
    if (revision > this.shared.history.model.revision)
      throw new Violation("watch", `${this.name} received revision ${revision}, which does not exist`);
    this.report();
    return true;
  }

  private report(): void {
    const [finding] = this.validator?.findings ?? [];
    if (finding === undefined) return;
    const what = JSON.stringify(this.spec);
    throw new Violation(`watch ${finding.problem}`, `${this.name} ${what}: ${finding.detail}`);
  }
}

function toWatchedEvent({ type, kv, prevKv }: Event): WatchedEvent {
  const kind = type === Event_EventType.PUT ? "put" : "delete";
  return {
    kind,
    key: latin1(kv?.key ?? new Uint8Array(0)),
    revision: Number(kv?.modRevision),
    createRevision: Number(kv?.createRevision),
    version: Number(kv?.version),
    value: latin1(kv?.value ?? new Uint8Array(0)),
    lease: kv?.lease ?? 0n,
    previous: prevKv === undefined ? undefined : pairText(prevKv),
  };
}
