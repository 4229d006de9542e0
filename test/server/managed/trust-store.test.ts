/** Changes of the trust document under leader changes, conflicts and cancellation. */
import { expect, it } from "vitest";
import type { TrustSet } from "../../../proto/gen/internal/command.js";
import { Code, status, WireError, type WireStatus } from "../../../proto/status.js";
import type { TrustDocument } from "../../../src/server/managed/trust-document.js";
import { TrustStore } from "../../../src/server/managed/trust-store.js";
import type { Replica } from "../../../src/server/replica/types.js";

function failWith(failure: WireStatus | undefined): void {
  if (failure !== undefined) throw new WireError(failure);
}

/** Returns a store whose first reads and proposals fail with the given statuses. */
function createStore({ reads = [], proposals = [] }: { reads?: WireStatus[]; proposals?: WireStatus[] }) {
  const documents = [JSON.stringify({ rotatedSeconds: 0 })];
  const replica = {
    state: { trustVersion: () => documents.length, trustDocument: () => documents.at(-1) },
    linearizableRead: async () => failWith(reads.shift()),
    propose: async ({ value }: { value: TrustSet }) => {
      failWith(proposals.shift());
      documents.push(value.document);
    },
  };
  return new TrustStore(replica as unknown as Replica);
}

const increment = (document: TrustDocument) => ({ ...document, rotatedSeconds: (document.rotatedSeconds ?? 0) + 1 });
const wait = { signal: new AbortController().signal };

it("repeats a read after a leader change, but not after a timeout", async () => {
  const store = createStore({ reads: [status.LeaderChanged, status.Timeout, status.LeaderChanged] });
  await expect(store.change(increment, wait)).rejects.toThrow(status.Timeout.message);
  expect(await store.change(increment, wait)).toEqual({ rotatedSeconds: 1 });
});

it("outlasts hundreds of changes through other members, but never repeats a change whose outcome is unknown", async () => {
  const conflicts = Array.from({ length: 500 }, () => ({ code: Code.ABORTED, message: "conflict" }));
  const store = createStore({ proposals: [status.Timeout, ...conflicts] });
  await expect(store.change(increment, wait)).rejects.toThrow(status.Timeout.message);
  expect(await store.change(increment, wait)).toEqual({ rotatedSeconds: 1 });
});

it("skips a change that was cancelled while it was queued", async () => {
  const store = createStore({});
  const caller = new AbortController();
  const changes = [store.change(increment, wait), store.change(increment, { signal: caller.signal })];
  caller.abort();
  expect((await Promise.allSettled(changes)).map((outcome) => outcome.status)).toEqual(["fulfilled", "rejected"]);
  expect(store.local()).toEqual({ rotatedSeconds: 1 });
});

it("gives up if the leader changes or the conflicts never end", async () => {
  const flapping = createStore({ reads: Array.from({ length: 100 }, () => status.LeaderChanged) });
  await expect(flapping.latest(wait)).rejects.toThrow(status.LeaderChanged.message);
  const conflicts = Array.from({ length: 20_000 }, () => ({ code: Code.ABORTED, message: "conflict" }));
  await expect(createStore({ proposals: conflicts }).change(increment, wait)).rejects.toThrow("conflict");
});
