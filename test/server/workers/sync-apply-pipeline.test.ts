/** Tests of pipelining: durable entries are applied while later entries are being synced, and no entry is applied before it is durable. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { beforeEach, describe, expect, it, vi } from "vitest";
import type { LogBatch, PipelinedLogStore } from "../../../src/server/raft-log/types.js";
import { Pipeline } from "../../../src/server/workers/sync-apply-pipeline.js";

const none = { hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };

function batch(from: number, to = from): LogBatch {
  const indexes = Array.from({ length: to - from + 1 }, (_, at) => from + at);
  return { ...none, entries: indexes.map((index) => ({ index, term: 1, kind: "noop", data: new Uint8Array() })) };
}

/** A fake log whose asynchronous syncs complete when the test calls `endSync`. */
class SlowLog implements Pick<PipelinedLogStore, "append" | "write" | "sync" | "syncAsync" | "durableIndex"> {
  durableIndex = 0;
  private last = 0;
  private readonly syncs: ((failure?: unknown) => void)[] = [];

  append({ entries }: LogBatch): void {
    events.push(`append ${entries.length}`);
    this.last = entries.at(-1)?.index ?? this.last;
    this.durableIndex = this.last;
  }

  write({ entries }: LogBatch): void {
    events.push(`write ${entries.length}`);
    this.last = entries.at(-1)?.index ?? this.last;
  }

  sync(): void {
    events.push("sync");
    this.durableIndex = this.last;
  }

  syncAsync(done: (failure?: unknown) => void): void {
    const reached = this.last;
    events.push(`start async sync to ${reached}`);
    this.syncs.push((failure) => {
      if (failure === undefined) this.durableIndex = reached;
      done(failure);
    });
  }

  endSync(failure?: unknown): void {
    this.syncs.shift()?.(failure);
  }
}

let events: string[];
let log: SlowLog;
let pipeline: Pipeline;

beforeEach(() => {
  events = [];
  log = new SlowLog();
  pipeline = new Pipeline(log as unknown as PipelinedLogStore);
});

function append(one: LogBatch, name: string): void {
  pipeline.append(one, (failure) => events.push(failure === undefined ? `${name} durable` : `${name} failed`));
}

function apply(index: number): void {
  pipeline.perform(index, () => events.push(`applied ${index}`));
}

/** Waits for pending work to settle, and returns the events since the last call. */
async function takeEvents(): Promise<string[]> {
  for (let iteration = 0; iteration < 5; iteration += 1) await nextTurn();
  return events.splice(0);
}

describe("the log and the state in one thread", () => {
  it("sync synchronously if there is nothing to apply meanwhile", async () => {
    append(batch(1), "first");
    apply(1);
    expect(await takeEvents()).toEqual(["write 1", "sync", "first durable", "applied 1"]);
  });

  it("apply durable entries while later entries are being synced", async () => {
    append(batch(1), "first");
    apply(1);
    append(batch(2, 3), "second");
    apply(3);
    expect(await takeEvents()).toEqual([
      "write 1",
      "sync",
      "first durable",
      "write 2",
      "start async sync to 3",
      "applied 1",
    ]);
    log.endSync();
    expect(await takeEvents()).toEqual(["second durable", "applied 3"]);
  });

  it("write batches that arrive during a sync, and sync them after it", async () => {
    append(batch(1), "first");
    apply(1);
    append(batch(2), "second");
    append(batch(3), "third");
    append(batch(4), "fourth");
    apply(2);
    apply(4);
    await takeEvents();
    log.endSync();
    expect(await takeEvents()).toEqual(["second durable", "start async sync to 4", "applied 2"]);
    log.endSync();
    expect(await takeEvents()).toEqual(["third durable", "fourth durable", "applied 4"]);
  });

  it("replace entries only with a synchronous, durable append", async () => {
    append(batch(1), "first");
    apply(1);
    append({ ...batch(1), truncateFrom: 1 }, "second");
    expect(await takeEvents()).toEqual(["write 1", "sync", "first durable", "append 1", "second durable", "applied 1"]);
  });

  it("do nothing more after a sync has failed", async () => {
    append(batch(1), "first");
    apply(1);
    append(batch(2), "second");
    apply(2);
    await takeEvents();
    log.endSync(new Error("from the disk"));
    expect(await takeEvents()).toEqual(["second failed"]);
  });

  it("do nothing more after a write has failed, not even work that was queued earlier", async () => {
    append(batch(1), "first");
    apply(1);
    vi.spyOn(log, "write").mockImplementation(() => {
      throw new Error("from the disk");
    });
    expect(() => append(batch(2), "second")).toThrow("from the disk");
    apply(2);
    expect(await takeEvents()).toEqual(["write 1", "sync", "first durable"]);
  });
});

describe("long work on the state", () => {
  it.each([
    [undefined, ["applied 3"]],
    [new Error("EIO"), ["second failed"]],
  ])("completes all writes with one sync, and still gets the background sync's failure: %s", async (failure, later) => {
    append(batch(1), "first");
    pipeline.perform(1, () =>
      pipeline.run(() => {
        events.length = 0;
        events.push(`may nest: ${pipeline.canRunAtOnce(1)}`);
        append(batch(3), "third");
        pipeline.syncNow();
        events.push("work ends");
      }),
    );
    append(batch(2), "second");
    expect(await takeEvents()).toEqual([
      "may nest: false",
      "write 1",
      "sync",
      "second durable",
      "third durable",
      "work ends",
    ]);
    log.endSync(failure);
    apply(3);
    expect(await takeEvents()).toEqual(later);
  });
});
