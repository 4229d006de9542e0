/** The console's detection of a lost quorum. */
import { expect, it, vi } from "vitest";
import { createClient } from "../../src/client/index.js";
import { Quorum } from "../../src/console/host/quorum-fallback.js";
import { isOutage } from "../../src/console/host/request-context.js";
import { freePort } from "../support/free-ports.js";

it("immediately fails a read that needs a quorum while the quorum is known to be lost", async () => {
  await using client = createClient({ endpoints: `127.0.0.1:${await freePort()}` });
  const quorum = new Quorum({ client, deadline: () => ({ timeoutMs: 50 }) });
  await quorum.probe();
  const read = vi.fn<() => Promise<void>>();
  const error = await quorum.readOrExplain(read).catch((reason: unknown) => reason);
  expect(String(error)).toContain("until the cluster has a quorum again");
  expect([isOutage(error), read.mock.calls]).toEqual([true, []]);
  await quorum.probe();
});
