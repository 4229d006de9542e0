/** Tests of restoring a snapshot's state into a new cluster. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { DowngradeRequest_DowngradeAction as Action } from "../../../proto/gen/etcd/rpc.js";
import { restoredOrigin } from "../../../src/server/raft-log/origin.js";
import { restoreState } from "../../../src/server/state/restore.js";
import { clusterId, World } from "./world.js";

let world: World;
beforeEach(() => {
  world = new World();
});
afterEach(() => world.close());

it("keeps the keys, but clears the cluster version and downgrade target of the old cluster", () => {
  world.put("a", "1");
  world.ok({ $case: "clusterVersionSet", value: { version: "3.7.0" } });
  world.ok({ $case: "downgrade", value: { action: Action.ENABLE, version: "3.6.0" } });
  world.state.exportTo(`${world.dir}/state-2.db`);
  restoreState({ dir: world.dir, file: "state-2.db", clusterId, members: [], bumpRevision: 0n });
  world.reopen({ file: "state-2.db", bootstrap: undefined });
  expect(world.list("a")).toEqual(["a=1"]);
  expect([world.reader.clusterVersion(), world.reader.downgradeTarget()]).toEqual([undefined, undefined]);
});

let copies = 1;

function originNow(bumpRevision = 0n): string {
  const file = `state-${++copies}.db`;
  world.state.exportTo(`${world.dir}/${file}`);
  return restoredOrigin(restoreState({ dir: world.dir, file, clusterId, members: [], bumpRevision }));
}

it("derives the same origin from equal content in every version, and a different origin from different content", () => {
  world.put("a", "1");
  const first = originNow();
  expect(first).toMatchInlineSnapshot(`"snapshot-rev2-f57292e3"`);
  expect(originNow()).toBe(first);
  const bumped = originNow(10n);
  world.grant(5n);
  const withLease = originNow();
  world.put("a", "2");
  expect(new Set([first, bumped, withLease, originNow()]).size).toBe(4);
});
