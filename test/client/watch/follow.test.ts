/** Error handling of `follow`, tested with a scripted source. */
import { describe, expect, it } from "vitest";
import { CompactedError, EtcdError, type Kv, type Scan, type Watch } from "../../../src/client/index.js";
import { startFollow } from "../../../src/client/watch/follow.js";

type Source = Pick<Kv, "scan" | "watch">;

function failing(error: Error): AsyncIterator<never> {
  return {
    next: async () => {
      throw error;
    },
  };
}

/**
 * Returns a source whose watches always fail as compacted. Each scan throws the next entry of `failures`, or is empty if that entry is
 * undefined.
 */
function sourceWith(failures: (EtcdError | undefined)[]): Source {
  let revision = 10n;
  const scan = (): Scan<string> => ({
    async *pages() {
      const failure = failures.shift();
      if (failure !== undefined) throw failure;
      yield { revision: revision++, kvs: [] };
    },
    [Symbol.asyncIterator]: () => failing(new Error("follow must read pages, not single keys")),
  });
  const watch = (): Watch<string> =>
    ({
      [Symbol.asyncIterator]: () => failing(new CompactedError({ compactRevision: revision, resumeRevision: 1n }, {})),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    }) as unknown as Watch<string>;
  return { scan, watch };
}

function makeError(fields: {
  code: "ConnectFailed" | "ClientClosed" | "PermissionDenied";
  retryable: boolean;
}): EtcdError {
  return new EtcdError("no", { grpcStatus: 14, outcome: "not-applied", ...fields });
}

const unreachable = makeError({ code: "ConnectFailed", retryable: true });

describe("a follow that reloads after a compaction", () => {
  it("retries while the servers are unreachable, as its watch does", async () => {
    const steps = startFollow(sourceWith([undefined, unreachable, unreachable, undefined]), "k", {})[
      Symbol.asyncIterator
    ]();
    expect((await steps.next()).value).toMatchObject({ kind: "snapshot", resync: false });
    expect((await steps.next()).value).toMatchObject({ kind: "snapshot", resync: true, revision: 11n });
  });

  it("throws the last error after maxDisconnectedMs", async () => {
    const source = sourceWith([undefined, unreachable, unreachable, undefined]);
    const steps = startFollow(source, "k", { maxDisconnectedMs: 0 })[Symbol.asyncIterator]();
    await steps.next();
    await expect(steps.next()).rejects.toBe(unreachable);
  });

  it("throws a non-retryable error, but ends without an error if its client is closed", async () => {
    const refused = makeError({ code: "PermissionDenied", retryable: false });
    const refusing = startFollow(sourceWith([undefined, refused]), "k", {})[Symbol.asyncIterator]();
    await refusing.next();
    await expect(refusing.next()).rejects.toBe(refused);
    const closed = makeError({ code: "ClientClosed", retryable: false });
    const closing = startFollow(sourceWith([undefined, closed]), "k", {})[Symbol.asyncIterator]();
    await closing.next();
    expect(await closing.next()).toMatchObject({ done: true });
  });

  it("fails immediately if the first snapshot cannot be read", async () => {
    const steps = startFollow(sourceWith([unreachable]), "k", {})[Symbol.asyncIterator]();
    await expect(steps.next()).rejects.toBe(unreachable);
  });
});
