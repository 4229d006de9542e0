/** The size of V8's new space. Node 20 limits it by default; newer versions must be configured to. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { boundNewSpace, newSpaceBytes } from "../../src/runtime/v8-new-space.js";

it("keeps the new space small while many objects survive several collections", async () => {
  boundNewSpace();
  let living: unknown[] = [];
  for (let iteration = 0; iteration < 120; iteration += 1) {
    for (let n = 0; n < 20_000; n += 1) living.push({ n, more: [n] });
    if (iteration % 5 === 4) living = [];
    await nextTurn();
  }
  expect(newSpaceBytes()).toBeGreaterThan(0);
  expect(newSpaceBytes()).toBeLessThanOrEqual(64 * 1024 * 1024);
});
