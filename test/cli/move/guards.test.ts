/** Checks the guards of pipelined revisions against a model of a store. */
import { expect, it } from "vitest";
import { Event } from "../../../proto/gen/etcd/kv.js";
import { type Compare, Compare_CompareResult, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Revision } from "../../../src/cli/transfer/mirror-events.js";
import { guardedTxns } from "../../../src/cli/transfer/move-cluster/replay-request.js";
import { fc } from "../../support/fast-check.js";

type State = ReadonlyMap<number, { readonly modRevision: bigint; readonly version: bigint }>;

/** Each step is a list of keys and whether to delete them. `states[n]` is the store before `revisions[n]`. */
function history(steps: readonly (readonly [key: number, deletes: boolean])[][]) {
  const [states, revisions]: [State[], Revision[]] = [[new Map()], []];
  for (const step of steps) {
    const [state, number] = [new Map(states.at(-1)), BigInt(states.length + 1)];
    const events = step.map(([name, deletes]) => {
      const kv = { key: Uint8Array.of(name), modRevision: number };
      if (deletes && state.delete(name)) return Event.fromPartial({ type: 1, kv });
      const version = (state.get(name)?.version ?? 0n) + 1n;
      state.set(name, { modRevision: number, version });
      return Event.fromPartial({ kv: { ...kv, version } });
    });
    states.push(state);
    revisions.push({ number, events });
  }
  return { states, revisions };
}

function holds({ key, result, targetUnion }: Compare, state: State): boolean {
  if (targetUnion?.$case !== "version" && targetUnion?.$case !== "modRevision") return expect.unreachable();
  const [actual, { value }] = [state.get(key[0]!)?.[targetUnion.$case] ?? 0n, targetUnion];
  if (result === Compare_CompareResult.EQUAL) return actual === value;
  return result === Compare_CompareResult.LESS ? actual < value : actual > value;
}

it("lets a revision apply only directly after its predecessor, by compares alone", () => {
  const step = fc.uniqueArray(fc.tuple(fc.nat(3), fc.boolean()), {
    minLength: 1,
    maxLength: 2,
    selector: ([key]) => key,
  });
  fc.assert(
    fc.property(fc.array(step, { minLength: 12, maxLength: 20 }), fc.nat(8), (steps, applied) => {
      const { states, revisions } = history(steps);
      const txns = guardedTxns(revisions.slice(applied)).map((txn) => TxnRequest.fromPartial(txn));
      expect(txns.length).toBeGreaterThan(1);
      for (const [at, { compare, success }] of txns.entries()) {
        const near = states.slice(applied, applied + at + 2);
        expect(near.map((state) => compare.every((one) => holds(one, state)))).toEqual(near.map((_, n) => n === at));
        expect(success.map(({ request }) => request?.$case)).not.toContain("requestRange");
      }
    }),
  );
});

it("pipelines deletions, up to one of the key that was put last", () => {
  const steps = [1, 2, 3, -1, -2, 4, -3, -4, 5].map((key) => [[Math.abs(key), key < 0] as const]);
  expect(guardedTxns(history(steps).revisions)).toHaveLength(8);
});
