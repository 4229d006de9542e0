/**
 * Tests of --force-new-cluster, which turns a surviving member into a single-member cluster: the resulting membership, the entries that are
 * retained, and when it is refused.
 */

import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { encodeChange } from "../../../../src/server/raft/membership.js";
import type { Entry, MemberId, MembershipChange } from "../../../../src/server/raft/types.js";
import { openLogStore } from "../../../../src/server/raft-log/log-store.js";
import type { Bootstrap, LogBatch, LogStore } from "../../../../src/server/raft-log/types.js";
import { encodeCommand } from "../../../../src/server/state/command-codec.js";
import { forceNewCluster } from "../../../../src/server/state/file/offline-raft-log-rewrite.js";
import { toMembership } from "../../../../src/server/state/file/small-tables.js";
import type { CommandBody, Member } from "../../../../src/server/state/types.js";
import { clusterId, memberId, put, StateFixture } from "../state-fixture.js";

const emptyBatch: LogBatch = {
  hardState: undefined,
  truncateFrom: undefined,
  entries: [],
  compact: undefined,
  install: undefined,
};
const initialMembers: readonly Member[] = [memberId, 2n, 3n].map((id) => ({
  id,
  name: `m${id}`,
  peerUrls: [`http://m${id}:2380`],
  clientUrls: [],
  learner: false,
}));
const bootstrap: Bootstrap = {
  kind: "initial",
  identity: { clusterId, memberId },
  membership: { voters: [memberId, 2n, 3n], learners: [] },
};

const raise = { known: 0, nowMs: 0 };

let fixture: StateFixture;
let log: LogStore;
beforeEach(() => {
  fixture = new StateFixture({ bootstrap: { kind: "initial", members: initialMembers } });
  log = openLogStore({ dir: fixture.dir, bootstrap });
});
afterEach(() => {
  log.close();
  fixture.close();
});

function reopen(): void {
  log.close();
  log = openLogStore({ dir: fixture.dir });
}

function command(index: number, value: string, term = 1): Entry {
  const data = encodeCommand({ origin: 2n, boot: 1, sequence: index }, { $case: "put", value: put("a", value) });
  return { index, term, kind: "command", data };
}

function change(index: number, op: MembershipChange["op"], member: MemberId, term = 1): Entry {
  const bodies: Record<MembershipChange["op"], CommandBody> = {
    addVoter: { $case: "memberAdd", value: { id: member, peerUrls: [], learner: false } },
    addLearner: { $case: "memberAdd", value: { id: member, peerUrls: [], learner: true } },
    promote: { $case: "memberPromote", value: { id: member } },
    remove: { $case: "memberRemove", value: { id: member } },
    update: { $case: "memberUpdate", value: { id: member, peerUrls: [] } },
  };
  const encoded = encodeCommand({ origin: 2n, boot: 1, sequence: index }, bodies[op]);
  return { index, term, kind: "change", data: encodeChange({ op, member }, encoded) };
}

/** Appends entries and records the commit index. */
function append(entries: readonly Entry[], commit: number): void {
  log.append({ ...emptyBatch, entries, hardState: { term: entries.at(-1)?.term ?? 1, vote: undefined, commit } });
  reopen();
}

/** Applies all entries up to the commit index, as a normal start does. */
function replay(): void {
  const { entries, hardState } = log.initial;
  const applied = fixture.reader.appliedIndex();
  fixture.state.apply(entries.filter(({ index }) => index > applied && index <= hardState.commit));
}

function force(): readonly MemberId[] {
  const left = forceNewCluster(log, fixture.state, raise);
  reopen();
  replay();
  return left;
}

describe("a forced new cluster", () => {
  it("has only this member and the same cluster ID, and records the other members as removed", () => {
    append([command(2, "1"), change(3, "addLearner", 4n)], 3);
    expect(force()).toEqual([2n, 3n, 4n]);
    expect(fixture.reader.members().map(({ id, peerUrls }) => [id, peerUrls])).toEqual([
      [memberId, [`http://m${memberId}:2380`]],
    ]);
    expect(toMembership(fixture.reader.members())).toEqual({ voters: [memberId], learners: [] });
    expect([2n, 3n, 4n, memberId].map((id) => fixture.reader.isRemoved(id))).toEqual([true, true, true, false]);
    expect(log.initial.identity).toEqual(bootstrap.identity);
    expect(fixture.list("a")).toEqual(["a=1"]);
  });

  it("keeps entries beyond the local commit index, which may have been acknowledged", () => {
    append([command(2, "1"), command(3, "2"), command(4, "3")], 2);
    force();
    expect(fixture.list("a")).toEqual(["a=3"]);
  });

  it("skips revisions, and does not count uncommitted entries as shared with the old cluster", () => {
    append([command(2, "1"), command(3, "2"), command(4, "3")], 2);
    force();
    expect(fixture.reader.skips()).toEqual([{ shared: 2, last: 4, next: 10_000_000_000 }]);
  });

  it("skips past an uncommitted skip, which the other members may have served", () => {
    const body = { $case: "skipRevisions", value: { shared: 1n, next: 25_000_000_000n } } as const;
    append([{ ...command(2, ""), data: encodeCommand({ origin: 2n, boot: 1, sequence: 1 }, body) }], 1);
    force();
    expect(fixture.reader.revision()).toBe(30_000_000_000);
  });

  it("keeps applied entries even if the commit index on disk is older", () => {
    const entries = [command(2, "1"), command(3, "2")];
    append(entries, 1);
    fixture.state.apply(entries);
    force();
    expect(fixture.reader.appliedIndex()).toBe(8);
    expect(fixture.list("a")).toEqual(["a=2"]);
  });

  it("promotes this member if it is a learner, before removing the voters", () => {
    log.close();
    fixture.close();
    fixture = new StateFixture({ bootstrap: { kind: "initial", members: initialMembers } });
    log = openLogStore({ dir: fixture.dir, bootstrap: { ...bootstrap, identity: { clusterId, memberId: 9n } } });
    append([change(2, "addLearner", 9n)], 2);
    expect(new Set(force())).toEqual(new Set([2n, 3n, memberId]));
    expect(toMembership(fixture.reader.members())).toEqual({ voters: [9n], learners: [] });
  });

  it("starts from the membership at the start of a compacted log", () => {
    append([change(2, "remove", 2n), command(3, "1"), change(4, "addVoter", 5n)], 4);
    replay();
    log.append({ ...emptyBatch, compact: { to: 3, membership: { voters: [memberId, 3n], learners: [] } } });
    reopen();
    expect(force()).toEqual([3n, 5n]);
    expect(toMembership(fixture.reader.members()).voters).toEqual([memberId]);
  });

  it("discards an uncommitted removal of this member, and all later entries", () => {
    append([command(2, "1"), change(3, "remove", memberId), command(4, "2")], 2);
    force();
    expect(toMembership(fixture.reader.members()).voters).toEqual([memberId]);
    expect(fixture.list("a")).toEqual(["a=1"]);
  });

  it("is refused on a member that was removed", () => {
    const entries = [change(2, "remove", memberId)];
    append(entries, 2);
    expect(() => forceNewCluster(log, fixture.state, raise)).toThrow(
      expect.objectContaining({ name: "StorageRefused" }),
    );
    expect(() => forceNewCluster(log, fixture.state, raise)).toThrow("was removed from its cluster");
    fixture.state.apply(entries);
    expect(() => forceNewCluster(log, fixture.state, raise)).toThrow("was removed from its cluster");
  });

  it("is refused on a member that joined but has not received any state", () => {
    log.close();
    fixture.close();
    fixture = new StateFixture({ bootstrap: { kind: "join" } });
    log = openLogStore({
      dir: fixture.dir,
      bootstrap: { ...bootstrap, kind: "join", membership: { voters: [], learners: [] } },
    });
    expect(() => forceNewCluster(log, fixture.state, raise)).toThrow("has not received the state of its cluster yet");
  });

  it("can be forced a second time", () => {
    append([command(2, "1", 7)], 2);
    expect([force(), force()]).toEqual([[2n, 3n], []]);
    expect([log.initial.hardState, log.initial.entries.map(({ term }) => term)]).toEqual([
      { term: 9, vote: memberId, commit: 10 },
      [7, 8, 8, 8, 8, 8, 9, 9, 9],
    ]);
    expect(toMembership(fixture.reader.members()).voters).toEqual([memberId]);
  });
});
