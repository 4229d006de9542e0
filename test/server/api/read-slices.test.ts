/** Many slow reads that are released at once do not run in one event-loop iteration. */
import { afterEach, expect, it, vi } from "vitest";
import { systemClock } from "../../../src/runtime/clock.js";
import type { Services } from "../../../src/server/api/types.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { useFixtures } from "./fixture.js";
import { all, op, put, range, txn } from "./wire.js";

const openFixture = useFixtures(afterEach);

/** Each read of the state takes `readMs`. `slices` has the number of reads between two yields to the event loop. */
async function openMember(readMs: number) {
  let nowMs = 0;
  const slices = [0];
  const after = (delayMs: number, callback: () => void) =>
    systemClock.after(delayMs, () => {
      slices.push(0);
      callback();
    });
  const fixture = openFixture({ clock: { ...systemClock, monotonicMs: () => nowMs, after } });
  await fixture.services.kv.put(put("k"), fixture.context());
  const { state } = fixture.replica;
  for (const name of ["range", "rangeChunk", "readTxn"] as const) {
    const read = state[name].bind(state) as (...request: unknown[]) => never;
    vi.spyOn(state, name).mockImplementation((...request: unknown[]) => {
      nowMs += readMs;
      slices.push((slices.pop() ?? 0) + 1);
      return read(...request);
    });
  }
  return { fixture, slices };
}

it.each<[string, (services: Services, key: string, context: CallContext) => Promise<unknown>]>([
  ["gets", ({ kv }, key, context) => kv.range(range(key), context)],
  ["gets at a revision", ({ kv }, key, context) => kv.range(range(key, "", { revision: 2n }), context)],
  ["counts", ({ kv }, key, context) => kv.range(range(key, "", { countOnly: true }), context)],
  ["streamed ranges", ({ kv }, key, context) => all(kv.rangeStream(range(key), context))],
  ["read-only transactions", ({ kv }, key, context) => kv.txn(txn({ success: [op.range(key)] }), context)],
])("simultaneous slow %s run in time slices", async (_what, call) => {
  const { fixture, slices } = await openMember(1);
  await Promise.all(Array.from({ length: 100 }, (_, n) => call(fixture.services, `k${n}`, fixture.context())));
  expect(slices.reduce((sum, count) => sum + count)).toBe(100);
  expect(Math.max(...slices)).toBeLessThanOrEqual(15);
});

it("quick gets never wait", async () => {
  const { fixture, slices } = await openMember(0.05);
  await Promise.all(
    Array.from({ length: 500 }, (_, n) => fixture.services.kv.range(range(`k${n}`), fixture.context())),
  );
  expect(slices).toEqual([500]);
});

it("a get that is cancelled while it waits is not read", async () => {
  const { fixture, slices } = await openMember(10);
  await fixture.services.kv.range(range("a"), fixture.context());
  const abort = new AbortController();
  const waiting = fixture.services.kv.range(range("b", "", { serializable: true }), fixture.context(abort.signal));
  abort.abort();
  await expect(waiting).rejects.toThrow();
  expect(slices).toEqual([1, 0]);
});
