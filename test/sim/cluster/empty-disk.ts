/**
 * Restarts a member on an empty disk with its old flags, as an unsuspecting operator would. The member has lost its votes and acknowledged
 * entries, so it must refuse to start if any peer reports that it has run before. If no peer responds then, the member must stop as soon as
 * it meets one. Every run also checks the converse: a member that stops at its first start is a violation.
 */
import type { Answer } from "../../../proto/gen/internal/peer.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import type { ServerConfig } from "../../../src/server/config/config.js";
import { defaultConfig } from "../../../src/server/config/parse.js";
import { BootstrapRefused, bootstrapMember } from "../../../src/server/member/bootstrap.js";
import type { MemberId } from "../../../src/server/raft/types.js";
import type { Member } from "../../../src/server/state/types.js";
import { name } from "../checks/raft-checks.js";
import { SimProcess } from "../world/process.js";
import { Violation } from "../world/world.js";
import { clusterToken } from "./cluster.js";
import type { MemberState, SimMember } from "./member.js";

/** `unheard`: the bootstrap went ahead, which is correct only if no peer reported that the member has run before. */
export type EmptyStart = "refused" | "unheard";

/** Runs the production bootstrap for a member without data. `known` is the member list in the operator's flags. */
export async function startWithEmptyDisk(member: SimMember, known: readonly Member[]): Promise<EmptyStart> {
  const { id, shared } = member;
  const { world, network } = shared;
  const process = new SimProcess(world, `${name(id)} without data`, { rate: 1, wallMs: 1_700_000_000_000 });
  const peers = network.createPeers(id, process);
  let remembered = false;
  const start = new Promise<EmptyStart>((resolve, reject) => {
    const options = {
      config: createConfig(member, known),
      logger: silentLogger,
      clock: process.clock,
      signal: new AbortController().signal,
      requestPeer: async (
        url: string,
        request: Parameters<typeof peers.ask>[1],
        { timeoutMs }: { timeoutMs: number },
      ) => {
        const to = known.find(({ peerUrls }) => peerUrls.includes(url))?.id ?? 0n;
        const response = await peers.ask(to, request, { timeoutMs });
        remembered ||= showsEarlierRun(response, id);
        return response;
      },
    };
    process.run(() => {
      bootstrapMember(options).then(
        () => resolve("unheard"),
        (error: unknown) => (error instanceof BootstrapRefused ? resolve("refused") : reject(error as Error)),
      );
    });
  });
  const outcome = await start;
  process.stop();
  world.tally(`empty disk ${outcome}`);
  world.note(`empty disk ${outcome}`, Number(id & 0xffffn));
  if (outcome === "unheard" && remembered)
    throw new Violation("empty disk", `${name(id)} lost its data but would have bootstrapped again`);
  return outcome;
}

/** Longer than a member needs to report the loss and stop. */
const noticeMs = 15_000;

/** Runs a founder whose bootstrap reached no peer. Every other member must know that it has run before. */
export async function runWithEmptyDisk(member: SimMember): Promise<void> {
  const { id, shared } = member;
  const { world, network } = shared;
  // A real connection does not outlive its process, so nothing arrives without a handshake. The heartbeats of a leader that has this
  // member's acknowledgements would show the loss too.
  member.receives = ({ from, kind }) => kind !== "heartbeat" && network.hasGreeted(from, id);
  member.state = "down";
  member.start();
  for (const endMs = world.nowMs + noticeMs; world.nowMs < endMs && member.parts !== undefined; await world.sleep(20)) {
    const { term, lastIndex } = member.parts.core;
    if (term > 1 || lastIndex > 1) throw new Violation("empty disk", `${name(id)} lost its data but takes part again`);
  }
  if (String(member.lastFailure).includes("has already been bootstrapped")) world.tally("emptied member stopped");
  if ((member.state as MemberState) !== "removed") member.wipe();
}

function createConfig({ id, bootstrapKind }: SimMember, known: readonly Member[]): ServerConfig {
  const initialCluster = known.map((one) => ({ name: name(one.id), peerUrls: one.peerUrls }));
  return {
    ...defaultConfig(),
    name: name(id),
    initialAdvertisePeerUrls: known.find((one) => one.id === id)?.peerUrls ?? [],
    initialCluster,
    initialClusterState: bootstrapKind === "initial" ? "new" : "existing",
    initialClusterToken: clusterToken,
  };
}

/** Whether this peer response shows that the member has run before. */
function showsEarlierRun({ kind }: Answer, id: MemberId): boolean {
  if (kind?.$case !== "clusterView") return false;
  const { members, removed } = kind.value;
  return removed.includes(id) || members.some((one) => one.id === id && one.clientUrls.length > 0);
}
