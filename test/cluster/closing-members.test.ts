/** The members of a cluster end one after the other: those left go on answering, and end when they are told to. */
import { expect, it, onTestFinished } from "vitest";
import { Cluster } from "../support/cluster.js";
import { onOurCluster } from "../support/cluster-targets.js";
import type { Member } from "../support/member.js";
import { isNightly } from "../support/settings.js";

/** Faults depend on what is under way at that moment, so the nightly run has more rounds. */
const rounds = isNightly ? 50 : 1;

onOurCluster("A cluster that is shut down member by member", ({ program, flags }) => {
  it.each(Array.from({ length: rounds }, (_, at) => at + 1))(
    "has a last member that answers alone, and ends when it is told to (round %i)",
    async () => {
      // The members ask each other all the time, so that something is always under way when one of them goes.
      const cluster = await Cluster.create({ program, size: 3, flags: [...flags, "--corrupt-check-time=1s"] });
      // Also after a timeout: a member that does not end is killed.
      onTestFinished(() => cluster.dispose());
      await Promise.all(cluster.members.map((member) => member.start()));
      const last = cluster.member(3);
      for (const member of [cluster.member(1), cluster.member(2)]) await endsWhenTold(member);
      await expect.poll(() => linksLost(last)).toBe(2);
      const version = await fetch(`http://${last.endpoint}/version`, { signal: AbortSignal.timeout(10_000) });
      expect(await version.json()).toHaveProperty("etcdserver");
      await endsWhenTold(last);
    },
  );
});

async function endsWhenTold(member: Member): Promise<void> {
  let end: number | string | null = "still there";
  void member.end("SIGTERM").then((code) => (end = code));
  await expect.poll(() => end, { message: `${member.name} after SIGTERM` }).toBe(0);
}

/** How many members it knows to be out of reach. */
function linksLost({ log }: Member): number {
  const lost = [...log.matchAll(/"msg":"the link to a member broke","member":"(\w+)"/g)].map(([, id]) => id);
  return new Set(lost).size;
}
