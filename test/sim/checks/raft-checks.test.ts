/** Tests which quorum the simulator requires for entries that follow a membership change. */
import { expect, it } from "vitest";
import { encodeChange } from "../../../src/server/raft/membership.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { RaftChecks } from "./raft-checks.js";

/** The only voter has committed the promotion of a learner at index 1, and restarts with the given stored commit index. */
function restartedAfterPromotion(storedCommit: number) {
  const checks = new RaftChecks({ voters: [1n], learners: [2n] }, 0, () => undefined);
  const entries: Entry[] = [];
  const open = (commit: number) =>
    checks.opened(1n, { firstIndex: 1, entries, hardState: { term: 1, vote: 1n, commit } });
  const commitAlone = (term: number, kind: Entry["kind"], data: Uint8Array = new Uint8Array()) => {
    const entry = { index: entries.length + 1, term, kind, data };
    entries.push(entry);
    const batch = { hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };
    checks.written(1n, { ...batch, entries: [entry] });
    const termAt = (index: number) => entries[index - 1]?.term;
    checks.check(1n, { role: "leader", term, commitIndex: entry.index, firstIndex: 1, termAt });
  };
  open(0);
  commitAlone(1, "change", encodeChange({ op: "promote", member: 2n }, new Uint8Array()));
  open(storedCommit);
  return commitAlone;
}

it("accepts the previous quorum only in the step in which a restarted leader commits the change again", () => {
  const commitAlone = restartedAfterPromotion(0);
  commitAlone(2, "noop");
  expect(() => commitAlone(2, "noop")).toThrow("committed 3 of term 2, durable only on [m1] of 2");
});

it("requires the new quorum if the stored commit index covers the change", () => {
  expect(() => restartedAfterPromotion(1)(2, "noop")).toThrow("committed 2 of term 2, durable only on [m1] of 2");
});
