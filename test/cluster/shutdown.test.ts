/** Stops the members of a cluster one by one. The remaining members must keep responding and exit on SIGTERM. */
import { expect, it, onTestFinished } from "vitest";
import { Cluster } from "../support/cluster.js";
import { onLitecdCluster } from "../support/cluster-targets.js";
import type { Member } from "../support/member.js";
import { isNightly } from "../support/settings.js";

/** Failures depend on which requests are in flight, so the nightly run repeats the test. */
const rounds = isNightly ? 50 : 1;

onLitecdCluster("A cluster that is shut down member by member", ({ program, flags }) => {
  it.each(Array.from({ length: rounds }, (_, at) => at + 1))(
    "keeps its last member responsive, and that member exits on SIGTERM (round %i)",
    async () => {
      // Frequent corruption checks keep peer requests in flight when a member stops.
      const cluster = await Cluster.create({ program, size: 3, flags: [...flags, "--corrupt-check-time=1s"] });
      // This also runs after a timeout, and kills any member that has not exited.
      onTestFinished(() => cluster.dispose());
      await Promise.all(cluster.members.map((member) => member.start()));
      const last = cluster.member(3);
      for (const member of [cluster.member(1), cluster.member(2)]) await expectExitOnSigterm(member);
      await expect.poll(() => countLostPeers(last)).toBe(2);
      const version = await fetch(`http://${last.endpoint}/version`, { signal: AbortSignal.timeout(10_000) });
      expect(await version.json()).toHaveProperty("etcdserver");
      await expectExitOnSigterm(last);
    },
  );
});

async function expectExitOnSigterm(member: Member): Promise<void> {
  let end: number | string | null = "still running";
  void member.end("SIGTERM").then((code) => (end = code));
  await expect.poll(() => end, { message: `${member.name} after SIGTERM` }).toBe(0);
}

/** Returns the number of peers for which the member has logged a lost connection. */
function countLostPeers({ log }: Member): number {
  const lost = [...log.matchAll(/"msg":"lost connection to peer","member":"(\w+)"/g)].map(([, id]) => id);
  return new Set(lost).size;
}
