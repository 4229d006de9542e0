/** The comparison of an advertised address with the chosen endpoint, on seeded models of stores with the same IDs. */
import { expect, it } from "vitest";
import { matchStore, type StoreCalls } from "../../../src/base/revisions/separate-stores.js";
import { SeededRandom } from "../../crash/plan.js";
import { seedOfRun } from "../../support/settings.js";

interface Store {
  index: bigint;
  readonly hasQuorum: boolean;
  /** Returns how many entries other clients have appended since the last call. */
  readonly traffic: () => number;
}

/** A member lags by one call, unless the call is linearizable. */
function memberOf(store: Store, memberId: bigint): StoreCalls {
  const header = { clusterId: 7n, memberId, revision: 1n };
  const members = [1n, 2n].map((ID) => ({ ID, name: `m${ID}`, clientURLs: [] }));
  let seen = store.index;
  return {
    status: async () => {
      const raftIndex = seen;
      seen = store.index += BigInt(store.traffic());
      return { header, version: "3.5.0", raftIndex };
    },
    memberList: async (linearizable) => {
      if (linearizable) seen = store.index;
      return linearizable && !store.hasQuorum ? undefined : { header, members };
    },
    advanceLog: async () => (seen = store.index += store.hasQuorum ? 1n : 0n),
  };
}

const idle = (index: number, hasQuorum = true): Store => ({ index: BigInt(index), hasQuorum, traffic: () => 0 });

it.for([0, 1, 2, 3].map(seedOfRun))("recognizes a lagging member of a busy store (seed %i)", async (seed) => {
  const random = new SeededRandom(seed);
  const store = { ...idle(50), traffic: () => random.below(4) };
  expect(await matchStore(memberOf(store, 1n), memberOf(store, 2n))).toBe("same");
});

it.for([48, 50, 51, 52, 53])("distinguishes an idle store at index %i from the one at index 50", async (index) => {
  for (const memberId of [1n, 2n])
    expect(await matchStore(memberOf(idle(50), 1n), memberOf(idle(index), memberId))).toBe("other");
});

it("has no result if the chosen store has no quorum", async () => {
  expect(await matchStore(memberOf(idle(50, false), 1n), memberOf(idle(50), 2n))).toBe("unknown");
});
