/** The key count in the metrics, which is maintained incrementally from applied entries. */
import { afterEach, expect, it } from "vitest";
import { KeyCount } from "../../../src/server/member/metrics.js";
import type { Applied, StateReader } from "../../../src/server/state/types.js";
import { useFixtures } from "../api/fixture.js";
import { del, op, put, txn } from "../api/wire.js";

const openFixture = useFixtures(afterEach);

it("counts the keys once, tracks applied changes even if they are reported late, and recounts after a restore", async () => {
  const { services, context, replica } = openFixture();
  let counted = 0;
  const reader: Pick<StateReader, "range"> = {
    range: (...request) => {
      counted += 1;
      return replica.state.range(...request);
    },
  };
  const keys = new KeyCount(reader);
  const batches: (readonly Applied[])[] = [];
  replica.onApplied = (batch) => void batches.push(batch);
  await services.kv.put(put("before"), context());
  expect(keys.read()).toBe(1);
  await services.kv.put(put("a"), context());
  await services.kv.put(put("a"), context());
  await services.kv.txn(txn({ success: [op.put("b"), op.put("c"), op.del("a")] }), context());
  await services.kv.deleteRange(del("nothing"), context());
  await services.kv.deleteRange(del("b", "z"), context());
  for (const batch of batches) keys.applied(batch);
  expect(keys.read()).toBe(0);
  await services.kv.put(put("d"), context());
  keys.restored();
  expect([keys.read(), counted]).toEqual([1, 2]);
});
