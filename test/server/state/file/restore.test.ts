/** Tests of restoring a snapshot's state into a new cluster. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { DowngradeRequest_DowngradeAction as Action } from "../../../../proto/gen/etcd/rpc.js";
import { restoredOrigin } from "../../../../src/server/peer/origin.js";
import { restoreState } from "../../../../src/server/state/file/restore.js";
import { clusterId, StateFixture } from "../state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => fixture.close());

it("keeps the keys, but clears the cluster version and downgrade target of the old cluster", () => {
  fixture.put("a", "1");
  fixture.ok({ $case: "clusterVersionSet", value: { version: "3.7.0" } });
  fixture.ok({ $case: "downgrade", value: { action: Action.ENABLE, version: "3.6.0" } });
  fixture.state.exportTo(`${fixture.dir}/state-2.db`);
  restoreState({ dir: fixture.dir, file: "state-2.db", clusterId, members: [], bumpRevision: 0n });
  fixture.reopen({ file: "state-2.db", bootstrap: undefined });
  expect(fixture.list("a")).toEqual(["a=1"]);
  expect([fixture.reader.clusterVersion(), fixture.reader.downgradeTarget()]).toEqual([undefined, undefined]);
});

let copies = 1;

function originNow(bumpRevision = 0n): string {
  const file = `state-${++copies}.db`;
  fixture.state.exportTo(`${fixture.dir}/${file}`);
  return restoredOrigin(restoreState({ dir: fixture.dir, file, clusterId, members: [], bumpRevision }));
}

it("derives the same origin from equal content in every version, and a different origin from different content", () => {
  fixture.put("a", "1");
  const first = originNow();
  expect(first).toMatchInlineSnapshot(`"snapshot-rev2-f57292e3"`);
  expect(originNow()).toBe(first);
  const bumped = originNow(10n);
  fixture.grant(5n);
  const withLease = originNow();
  fixture.put("a", "2");
  expect(new Set([first, bumped, withLease, originNow()]).size).toBe(4);
});
