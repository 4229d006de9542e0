/** Flow control of expensive commands in a cluster. */
import { expect, it, onTestFinished } from "vitest";
import { status } from "../../../proto/status.js";
import { applySlowly, InMemoryCluster, putCommand } from "./in-memory-cluster.js";

it("proposes no second expensive command for as long as the first is being applied", async () => {
  const cluster = new InMemoryCluster();
  onTestFinished(() => cluster.close());
  cluster.bootstrap(3);
  const follower = await cluster.follower();
  await cluster.put(follower.id, "ready");
  const finish = applySlowly(follower);
  const propose = (key: string) => follower.replica.propose(putCommand(key), { cost: 1 });
  const [, second] = await cluster.settle(Promise.allSettled(["first", "second"].map(propose)));
  expect(second).toMatchObject({ reason: status.TooManyRequests });
  finish();
  expect(await cluster.settle(propose("third"))).toMatchObject({ revision: 4 });
});
