/** The state of a snapshot in a new cluster. */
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

it("has the keys, and neither the version nor the downgrade that the former members had agreed on", () => {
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

it("gives equal content the same origin in every version, and different content another", () => {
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
