/** The state commits only once a second, so a killed member depends on the commit index in its sentinel. */
import { expect, it } from "vitest";
import { Cluster } from "../../support/cluster.js";
import { readStoredState } from "../../support/files/state-file.js";
import { litecd } from "../../support/member.js";
import { withClient } from "../member-requests.js";
import { polling } from "../rolling-upgrade.js";

it("a killed member applies its last acknowledged write without a leader", { timeout: 120_000 }, async () => {
  await using cluster = await Cluster.start({ program: litecd, size: 2 });
  const member = cluster.member(1);
  const key = Buffer.from("key");
  let revision = 0;
  // A commit of the state just before the kill would make the sentinel unnecessary.
  for (let isFirst = true; isFirst || readStoredState(member).revision === revision; isFirst = false) {
    if (!isFirst) await Promise.all(cluster.members.map((each) => each.start()));
    await withClient(member, async (client) => {
      for (let count = 0; count < 5; count++) revision = Number((await client.put({ key })).header?.revision);
      await Promise.all(cluster.members.map((each) => each.stop()));
    });
  }
  member.launch();
  // The client port opens only once there is a leader.
  await expect.poll(() => readStoredState(member).revision, polling).toBe(revision);
});
