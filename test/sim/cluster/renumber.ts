/** The fault `renumber`: some or all members stop, and come back at new addresses or at each other's. Nobody runs `member update`. */
import type { RandomStream } from "../world/random.js";
import { type SimCluster, toPeerUrl } from "./cluster.js";

export async function renumber(cluster: SimCluster, random: RandomStream): Promise<void> {
  const { world, network } = cluster.shared;
  const members = random.shuffled(cluster.up).slice(0, random.pick([1, 2, cluster.members.length]));
  const swaps = members.length > 1 && random.chance(0.3);
  const urls = members.map(({ id }) => (swaps ? network.addresses.urlOf(id) : toPeerUrl(`host${random.next()}`)));
  for (const member of members) member.kill("process");
  for (const [at, { id }] of members.entries()) network.addresses.move(id, urls[(at + 1) % urls.length] ?? "");
  world.tally(swaps ? "swapped addresses" : members.length > cluster.current.length / 2 ? "moved majorities" : "moves");
  for (const member of members) {
    await world.sleep(random.around(500));
    if (network.endpoint(member.id).hostUp) member.start();
  }
}
