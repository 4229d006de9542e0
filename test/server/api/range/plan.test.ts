/** The strategy that the range planner picks for each kind of request. */
import { afterEach, describe, expect, it } from "vitest";
import type { RangeRequest } from "../../../../proto/gen/etcd/rpc.js";
import { RangeResponseCache } from "../../../../src/server/api/range/cache.js";
import { planRange, type RangeDependencies } from "../../../../src/server/api/range/plan.js";
import { serverCaller as caller } from "../../../../src/server/state/auth/auth-types.js";
import { Encoded } from "../../../../src/serving/grpc/handler-types.js";
import { useFixtures } from "../fixture.js";
import { op, put, range, times, txn } from "../wire.js";

const openFixture = useFixtures(afterEach);
const descending = { sortOrder: 2 } as const;

/** Opens a member with 1,200 keys from "k0000" on, which are too many to sort inline. */
async function openPlanner() {
  const { services, context, replica } = openFixture();
  for (let n = 0; n < 1200; n += 100) {
    const success = times(100, (m) => op.put(`k${String(n + m).padStart(4, "0")}`));
    await services.kv.txn(txn({ success }), context());
  }
  Object.assign(replica.state, { readOnWorker: () => expect.unreachable("the planner ran a read") });
  const responseCache = new RangeResponseCache(replica);
  const deps = { replica, responseCache } as Partial<RangeDependencies> as RangeDependencies;
  const plan = (request: RangeRequest) => planRange({ deps, request, context: context(), caller });
  return { services, context, replica, responseCache, plan };
}

describe("the range planner", () => {
  it("reads ranges in key order in chunks, without estimating their size", async () => {
    const { plan, replica } = await openPlanner();
    Object.assign(replica.state, { isLongRead: () => expect.unreachable("the size was estimated") });
    for (const request of [range("k0001"), range("k", "l"), range("k", "l", { sortOrder: 1, keysOnly: true })])
      expect(plan(request)).toEqual({ kind: "chunked", offload: true });
    for (const more of [{ limit: 500n }, { revision: 2n }])
      expect(plan(range("k", "l", more))).toEqual({ kind: "chunked", offload: false });
  });

  it("counts, sorts and filters few keys inline, and many keys on the worker", async () => {
    const { plan } = await openPlanner();
    const filters = [
      { minModRevision: 1n },
      { maxModRevision: 9n },
      { minCreateRevision: 1n },
      { maxCreateRevision: 9n },
    ];
    for (const more of [descending, { sortTarget: 2 } as const, ...filters])
      expect([plan(range("k", "k0100", more)).kind, plan(range("k", "l", more)).kind]).toEqual(["inline", "worker"]);
    // These load few key-value pairs, although the range has many.
    for (const more of [{ countOnly: true }, { ...descending, limit: 1n }])
      expect(plan(range("k", "l", more)).kind).toBe("inline");
  });

  it("sorts many keys inline if the member has no range thread", async () => {
    const { plan, replica } = await openPlanner();
    Object.assign(replica.state, { readOnWorker: undefined });
    expect(plan(range("k", "l", descending)).kind).toBe("inline");
  });

  it("uses a cached response until the next write, but not for another order, a filter, a count or a past revision", async () => {
    const { plan, replica, responseCache, services, context } = await openPlanner();
    const response = new Encoded([]);
    responseCache.store(range("k", "k0100"), replica.state.revision(), response);
    expect(plan(range("k", "k0100"))).toEqual({ kind: "cached", response });
    for (const more of [descending, { minModRevision: 1n }, { countOnly: true }, { revision: 2n }])
      expect(plan(range("k", "k0100", more)).kind).not.toBe("cached");
    await services.kv.put(put("other"), context());
    expect(plan(range("k", "k0100")).kind).toBe("chunked");
  });
});
