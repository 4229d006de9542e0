/** Auto-maintenance in the simulator: limits that its small stores reach, and the check that members defragment one at a time. */
import { type Logger, silentLogger } from "../../../src/runtime/logger.js";
import type { MemberDependencies } from "../../../src/server/member/assemble.js";
import type { SimProcess } from "../world/process.js";
import { Violation, type World } from "../world/world.js";
import type { SimMember } from "./member.js";

/** The process of each run that is defragmenting automatically. */
const defragmenting = new WeakMap<World, { readonly member: SimMember; readonly process: SimProcess }>();

/** History often reaches half of the quota, but live data never fills it: the clients do not model the NOSPACE alarm. */
export function autoMaintenanceOptions(member: SimMember, process: SimProcess): Partial<MemberDependencies> {
  const logger: Logger = { ...silentLogger, info: (message) => observe(member, process, message) };
  const defragmentation = { freeShareMin: 0.1, freeBytesMin: 0, delayMs: 500, intervalMs: 5000 };
  return { logger, quotaBackendBytes: 128 * 1024, autoMaintenance: { minAgeMs: 1000, defragmentation } };
}

function observe(member: SimMember, process: SimProcess, message: string): void {
  const { world } = member.shared;
  if (message === "compacted history to free space") world.tally("pressure compactions");
  const other = defragmenting.get(world);
  // The repack of a full store does not wait for other members.
  const isOver =
    message === "finished defragmenting" || message === "defragmenting automatically because the store is full";
  if (isOver && other?.process === process) defragmenting.delete(world);
  if (message !== "defragmenting automatically") return;
  world.tally("automatic defragmentations");
  const parts = other?.member.process === other?.process ? other?.member.parts : undefined;
  const isMember = member.parts?.replica.state.members().some(({ id }) => id === other?.member.id) === true;
  if (other?.member !== member && isMember && parts?.replica.counts().defragmenting === true)
    world.fail(new Violation("invariant", "two members defragment automatically at the same time"));
  defragmenting.set(world, { member, process });
}
