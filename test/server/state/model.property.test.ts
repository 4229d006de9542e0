/** Property test with random histories: the state machine and a naive model must agree on every result. */
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { WireError } from "../../../proto/status.js";
import type { MembershipChange } from "../../../src/server/raft/types.js";
import { checkStateFile } from "../../../src/server/state/file/inspect-state-file.js";
import { privateRecentMemory } from "../../../src/server/state/index/memory.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { fc } from "../../support/fast-check.js";
import { isNightly } from "../../support/settings.js";
import { checkpoint, command, leaseIds, rangeRequest } from "./command-arbitraries.js";
import { latin1, Model, outcome, showRange, watched } from "./model.js";
import { memberId, StateFixture, tinyLimits } from "./state-fixture.js";

type Step =
  | { readonly kind: "batch"; readonly commands: readonly Parameters<StateFixture["apply"]>[0][] }
  | { readonly kind: "read"; readonly request: Parameters<Model["range"]>[0]; readonly back: number }
  | { readonly kind: "watch"; readonly back: number; readonly revisionsMax: number }
  | { readonly kind: "compact"; readonly back: number }
  | { readonly kind: "checkpoint"; readonly body: Parameters<StateFixture["apply"]>[0] }
  | { readonly kind: "member"; readonly op: MembershipChange["op"]; readonly pick: number }
  | { readonly kind: "compactStep" | "reopen" };

/** Distance from the newest revision. It can reach a future revision and, often enough, a compacted one. */
const back = fc.integer({ min: -1, max: 7 });
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.array(command, { minLength: 1, maxLength: 4 }).map((commands): Step => ({ kind: "batch", commands })),
  },
  { weight: 8, arbitrary: fc.record({ request: rangeRequest, back }).map((read): Step => ({ kind: "read", ...read })) },
  { weight: 1, arbitrary: back.map((revisions): Step => ({ kind: "compact", back: revisions })) },
  {
    weight: 2,
    arbitrary: fc
      .record({ back, revisionsMax: fc.integer({ min: 1, max: 10 }) })
      .map((watch): Step => ({ kind: "watch", ...watch })),
  },
  { weight: 1, arbitrary: checkpoint.map((body): Step => ({ kind: "checkpoint", body })) },
  {
    weight: 2,
    arbitrary: fc
      .record({
        op: fc.constantFrom<MembershipChange["op"]>("addVoter", "addLearner", "promote", "remove", "update"),
        pick: fc.nat({ max: 9 }),
      })
      .map((member): Step => ({ kind: "member", ...member })),
  },
  { weight: 2, arbitrary: fc.constant<Step>({ kind: "compactStep" }) },
  { weight: 1, arbitrary: fc.constant<Step>({ kind: "reopen" }) },
);

function readRange(fixture: StateFixture, request: Parameters<Model["range"]>[0]): ReturnType<Model["range"]> {
  try {
    return showRange(fixture.reader.range(request));
  } catch (error) {
    if (error instanceof WireError) return error.message;
    throw error;
  }
}

/** Returns a membership change that the leader would accept, for an existing member or a new ID, or `undefined` if there is none. */
function memberChange(
  model: Model,
  { op, pick }: Step & { kind: "member" },
): [MembershipChange, CommandBody] | undefined {
  const learners = [...model.members].filter(([, role]) => role === "learner").map(([id]) => id);
  const known = op === "promote" ? learners : [...model.members.keys()];
  const adds = op === "addVoter" || op === "addLearner";
  const id = adds ? BigInt(100 + model.members.size + model.removed.size) : known[pick % known.length];
  if (id === undefined) return undefined;
  const value = { id, peerUrls: [`http://m${pick}:2380`], learner: op === "addLearner" };
  const bodies: Record<MembershipChange["op"], CommandBody> = {
    addVoter: { $case: "memberAdd", value },
    addLearner: { $case: "memberAdd", value },
    promote: { $case: "memberPromote", value },
    remove: { $case: "memberRemove", value },
    update: { $case: "memberUpdate", value },
  };
  return [{ op, member: id }, bodies[op]];
}

function runStep(fixture: StateFixture, model: Model, one: Step): void {
  switch (one.kind) {
    case "batch": {
      // Compare after each command, because a change's `previous` depends on the compact revision at that time.
      for (const body of one.commands) expect(outcome(fixture.apply(body))).toEqual(model.apply(body));
      return;
    }
    case "read":
      for (const request of [one.request, { ...one.request, revision: BigInt(model.revision - one.back) }]) {
        expect(readRange(fixture, request)).toEqual(model.range(request));
      }
      return;
    case "compact": {
      const body = {
        $case: "compact" as const,
        value: { revision: BigInt(model.revision - one.back), physical: false },
      };
      expect(outcome(fixture.apply(body))).toEqual(model.apply(body));
      return;
    }
    case "watch": {
      const from = Math.max(model.revision - one.back, 1);
      if (from < model.compactRevision) {
        expect(() => fixture.reader.changesSince(from, one.revisionsMax)).toThrow("compacted");
        return;
      }
      const expected = [...model.eventsSince(from)].slice(0, one.revisionsMax);
      // Finish physical compaction first: its progress can affect changes that were overwritten within the compact revision itself.
      fixture.sweep();
      expect(watched(fixture.reader.changesSince(from, one.revisionsMax))).toEqual(expected);
      return;
    }
    case "checkpoint":
      expect(outcome(fixture.apply(one.body))).toEqual(model.apply(one.body));
      return;
    case "member": {
      const found = memberChange(model, one);
      if (found === undefined) return;
      const [change, body] = found;
      const applied = fixture.change(change.op, change.member, body);
      expect(outcome(applied)).toEqual(model.apply(body));
      expect(applied.membership).toEqual(change);
      return;
    }
    case "compactStep":
      fixture.state.compactStep(2);
      return;
    case "reopen":
      fixture.reopen();
  }
}

function checkFinalState(fixture: StateFixture, model: Model): void {
  expect(fixture.reader.revision()).toBe(model.revision);
  expect(fixture.reader.compactRevision()).toBe(model.compactRevision);
  const leases = fixture.reader.leases().map(({ id, remainingSeconds }) => [id, remainingSeconds] as const);
  expect(new Map(leases)).toEqual(model.leases);
  const roles = fixture.reader.members().map(({ id, learner }) => [id, learner ? "learner" : "voter"] as const);
  expect(new Map(roles)).toEqual(model.members);
  for (const id of model.removed) expect(fixture.reader.isRemoved(id)).toBe(true);
  for (const id of model.members.keys()) expect(fixture.reader.isRemoved(id)).toBe(false);
  for (const id of leaseIds) expect(fixture.reader.leaseKeys(id).map(latin1)).toEqual(model.leaseKeys(id));
}

const runs = isNightly ? 3000 : 150;

describe("a random history", () => {
  it.each([
    ["in a small store", undefined],
    ["in a store that merges its index often", tinyLimits],
  ])("%s gives the same results as the model", { timeout: 180_000 + runs * 1000 }, (_what, limits) => {
    fc.assert(
      fc.property(fc.array(step, { minLength: 5, maxLength: 80, size: "max" }), (steps) => {
        const fixture = new StateFixture({ recent: limits && privateRecentMemory(limits) });
        const model = new Model();
        model.members.set(memberId, "voter");
        try {
          for (const one of steps) {
            runStep(fixture, model, one);
            if (one.kind === "compactStep")
              expect(checkStateFile(join(fixture.dir, fixture.state.file))).toMatchObject({ kind: "intact" });
          }
          checkFinalState(fixture, model);
          fixture.sweep();
          checkFinalState(fixture, model);
          fixture.reopen();
          const [changes, keys] = fixture.rows(
            "SELECT (SELECT count(*) FROM rev), (SELECT count(*) FROM cur)",
          )[0] as number[];
          expect({ changes, keys }).toEqual(model.rowsLeft());
        } finally {
          fixture.close();
        }
      }),
      { numRuns: runs },
    );
  });
});
