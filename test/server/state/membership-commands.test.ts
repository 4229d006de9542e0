/** Tests of members in the state: bootstrapping and joining, membership changes, and their invariants. */

import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { InvariantError } from "../../../src/base/invariant.js";
import { encodeChange } from "../../../src/server/raft/membership.js";
import type { MembershipChange } from "../../../src/server/raft/types.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { InitialState } from "../../../src/server/raft-log/types.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import { toMembership } from "../../../src/server/state/file/small-tables.js";
import type { Applied, CommandBody } from "../../../src/server/state/types.js";
import { clusterId, failure, memberId, StateFixture } from "./state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

function add(id: bigint, learner = false): Applied {
  const peerUrls = [`http://m${id}:2380`];
  return fixture.change(learner ? "addLearner" : "addVoter", id, {
    $case: "memberAdd",
    value: { id, peerUrls, learner },
  });
}

function remove(id: bigint): Applied {
  return fixture.change("remove", id, { $case: "memberRemove", value: { id } });
}

function promote(id: bigint): Applied {
  return fixture.change("promote", id, { $case: "memberPromote", value: { id } });
}

function update(id: bigint, peerUrls: string[]): Applied {
  return fixture.change("update", id, { $case: "memberUpdate", value: { id, peerUrls } });
}

function publish(id: bigint, name: string): Applied {
  return fixture.apply({ $case: "memberPublish", value: { id, name, clientUrls: [`http://${name}:2379`] } });
}

const one = { id: memberId, name: "one", peerUrls: ["http://localhost:2380"], clientUrls: [], learner: false };
const two = { id: 2n, name: "", peerUrls: ["http://m2:2380"], clientUrls: [], learner: true };

describe("a membership change", () => {
  it("returns all members sorted by ID, and reports the change", () => {
    const applied = add(2n, true);
    expect(applied).toMatchObject({
      index: 2,
      request: { origin: memberId, boot: 1, sequence: 2 },
      result: { kind: "ok", revision: 1, response: { kind: "members", members: [two, one] } },
      changes: undefined,
      leases: [],
      membership: { op: "addLearner", member: 2n },
    });
    expect(fixture.reader.members()).toEqual([two, one]);
    expect(toMembership(fixture.reader.members())).toEqual({ voters: [memberId], learners: [2n] });
  });

  it("promotes a learner and preserves its other attributes", () => {
    add(2n, true);
    publish(2n, "two");
    expect(promote(2n).membership).toEqual({ op: "promote", member: 2n });
    expect(fixture.reader.members()[0]).toEqual({
      ...two,
      name: "two",
      clientUrls: ["http://two:2379"],
      learner: false,
    });
    expect(toMembership(fixture.reader.members())).toEqual({ voters: [2n, memberId], learners: [] });
  });

  it("updates the peer URLs of a member, even a learner, and nothing else", () => {
    add(2n, true);
    publish(2n, "two");
    update(2n, ["http://new:1", "http://new:2"]);
    expect(fixture.reader.members()[0]).toEqual({
      ...two,
      name: "two",
      clientUrls: ["http://two:2379"],
      peerUrls: ["http://new:1", "http://new:2"],
    });
  });

  it("removes a member permanently, across restarts and snapshots", () => {
    add(2n);
    expect(remove(2n).result).toMatchObject({ response: { members: [one] } });
    const removed = (): boolean[] => [2n, memberId, 9n].map((id) => fixture.reader.isRemoved(id));
    expect(removed()).toEqual([true, false, false]);
    fixture.reopen();
    expect(removed()).toEqual([true, false, false]);
    fixture.state.exportTo(`${fixture.dir}/state-2.db`);
    fixture.state.switchFile("state-2.db", () => undefined);
    expect(removed()).toEqual([true, false, false]);
    expect(failure(publish(2n, "two"))).toBe(status.MemberNotFound.message);
  });

  it("is applied despite alarms, because the Raft core has already applied it", () => {
    for (const alarm of [1, 2] as const) {
      fixture.apply({ $case: "alarm", value: { action: 1, memberID: memberId, alarm } });
    }
    expect(add(2n).result.kind).toBe("ok");
  });

  it("is absent from the results of other commands", () => {
    expect(Object.keys(publish(memberId, "x"))).not.toContain("membership");
  });
});

describe("conditions that the leader has already validated", () => {
  it.each<[string, () => unknown]>([
    ["an unknown member is removed", () => remove(9n)],
    ["an unknown member is promoted", () => promote(9n)],
    ["an unknown member is updated", () => update(9n, [])],
    ["an existing member is added", () => add(memberId)],
    ["a voter is promoted", () => promote(memberId)],
  ])("stop the member if %s", (_what, apply) => {
    expect(apply).toThrow(InvariantError);
    expect(() => publish(memberId, "x")).toThrow("used after a failure");
  });

  it("stop the member if a removed member is added again", () => {
    add(2n);
    remove(2n);
    expect(() => add(2n)).toThrow("must not refer to a removed member");
  });

  it.each<[MembershipChange["op"], bigint, CommandBody]>([
    ["remove", 2n, { $case: "memberPromote", value: { id: 2n } }],
    ["promote", 2n, { $case: "memberRemove", value: { id: 2n } }],
    ["remove", memberId, { $case: "memberRemove", value: { id: 2n } }],
    ["addVoter", 3n, { $case: "memberAdd", value: { id: 3n, peerUrls: [], learner: true } }],
    ["addLearner", 3n, { $case: "memberAdd", value: { id: 3n, peerUrls: [], learner: false } }],
    ["update", 2n, { $case: "clusterVersionSet", value: { version: "1" } }],
  ])("stop the member if the change for the Raft core does not match its command: %s of %s", (operation, id, body) => {
    add(2n, true);
    expect(() => fixture.change(operation, id, body)).toThrow(
      "a Raft configuration change must match its membership command",
    );
  });

  it("stop the member if a membership change arrives as a normal command", () => {
    expect(() => fixture.apply({ $case: "memberRemove", value: { id: memberId } })).toThrow(
      "must not be proposed as a normal command",
    );
  });

  it("stop the member if a membership change cannot be decoded", () => {
    const good = encodeChange({ op: "remove", member: memberId }, new Uint8Array(0));
    const entry = { index: 2, term: 1, kind: "change" as const, data: good.subarray(0, 5) };
    expect(() => fixture.state.apply([entry])).toThrow("must have a known operation and a member id");
  });
});

describe("the initial state", () => {
  const members = [one, { ...two, learner: false }];
  const bootstrap = {
    kind: "initial",
    identity: { clusterId, memberId },
    membership: { voters: [2n, memberId], learners: [] },
    initialMembers: members,
  } as const;

  /** Runs `work` on the log, reopens the log and returns its initial state. */
  function initialAfter(dir: string, work: (log: ReturnType<typeof openLogStore>) => void): InitialState {
    const log = openLogStore({ dir, bootstrap });
    work(log);
    log.close();
    const again = openLogStore({ dir });
    again.close();
    return again.initial;
  }

  it("of an initial member is at entry 1 of term 1 and has all initial members", () => {
    const initialMember = new StateFixture({ bootstrap: { kind: "initial", members } });
    expect([
      initialMember.reader.appliedIndex(),
      initialMember.reader.appliedTerm(),
      initialMember.reader.revision(),
    ]).toEqual([1, 1, 1]);
    expect(toMembership(initialMember.reader.members())).toEqual({ voters: [2n, memberId], learners: [] });
    initialMember.close();
  });

  it("of a joining member has only the cluster ID", () => {
    const joiner = new StateFixture({ bootstrap: { kind: "join" } });
    expect([joiner.reader.appliedIndex(), joiner.reader.appliedTerm(), joiner.reader.members()]).toEqual([0, 0, []]);
    expect(() => joiner.reopen({ clusterId: 5n })).toThrow("belongs to cluster");
    joiner.close();
  });

  it("can be rebuilt from the log alone, as long as the log starts at the bootstrap entry", () => {
    const start = { truncateFrom: undefined, hardState: undefined, install: undefined, compact: undefined };
    const entries = [fixture.entry({ $case: "clusterVersionSet", value: { version: "3.7.0" } })];
    const initial = initialAfter(fixture.dir, (log) => log.append({ ...start, entries }));
    const found = stateBootstrapFromLog(initial);
    expect(found).toEqual({ kind: "initial", members });
    const again = openState({ dir: fixture.dir, file: "state-5.db", clusterId, bootstrap: found });
    again.apply(initial.entries);
    expect([again.reader.members(), again.reader.clusterVersion()]).toEqual([
      [{ ...two, learner: false }, one],
      "3.7.0",
    ]);
    again.close();
    const compacted = initialAfter(fixture.dir, (log) =>
      log.append({ ...start, entries: [], compact: { to: 2, membership: bootstrap.membership } }),
    );
    expect(stateBootstrapFromLog(compacted)).toBeUndefined();
  });

  it("of a joining member can be rebuilt until it has installed a snapshot", () => {
    const joiner = new StateFixture({ bootstrap: { kind: "join" } });
    const log = openLogStore({
      dir: joiner.dir,
      bootstrap: { kind: "join", identity: { clusterId, memberId }, membership: { voters: [], learners: [] } },
    });
    expect(stateBootstrapFromLog(log.initial)).toEqual({ kind: "join" });
    // Even a snapshot at the bootstrap entry cannot be rebuilt, since this member's log lacks the initial members.
    expect(stateBootstrapFromLog({ ...log.initial, firstIndex: 2, previousTerm: 1 })).toBeUndefined();
    log.close();
    joiner.close();
  });
});
