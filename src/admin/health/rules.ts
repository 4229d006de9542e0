/** The health rules that `doctor` and the console share. Each of them gathers its own data and words its own report. No I/O. */

/** The state of a member that the quorum rules depend on. */
interface MemberState {
  readonly isLearner: boolean;
  readonly isResponding: boolean;
  /** Whether the member is paused for lack of disk space. It then takes no part in a quorum. */
  readonly isPaused: boolean;
  /** Whether a linearizable read on the member succeeded. */
  readonly isReadable: boolean;
}

export interface Quorum {
  /** "working" if a linearizable read succeeded. Otherwise "no-leader" if enough voters are available, and "lost" if not. */
  readonly state: "working" | "no-leader" | "lost";
  readonly voters: number;
  /** The number of voters that respond and are not paused. */
  readonly available: number;
  /** The number of voters that form a quorum. */
  readonly needed: number;
  /**
   * How many more voters may fail. A negative number in a working cluster means that some voters are unreachable only from this machine,
   * for example through a tunnel.
   */
  readonly spare: number;
}

export function assessQuorum(members: readonly MemberState[]): Quorum {
  const voters = members.filter(({ isLearner }) => !isLearner);
  const available = voters.filter(({ isResponding, isPaused }) => isResponding && !isPaused).length;
  const needed = Math.floor(voters.length / 2) + 1;
  const failure = available < needed ? "lost" : "no-leader";
  const state = voters.some(({ isReadable }) => isReadable) ? "working" : failure;
  return { state, voters: voters.length, available, needed, spare: available - needed };
}

/** The last resort after a quorum is permanently lost. Continues a sentence that states that condition. */
export const forceNewClusterAdvice =
  "restart one surviving member with --force-new-cluster to make it a single-member cluster. Remove that flag before the next restart.";

/** Rates the fraction of its quota that a member uses. */
export function assessQuotaUsage(share: number): "normal" | "high" | "critical" {
  if (share >= 0.95) return "critical";
  return share >= 0.8 ? "high" : "normal";
}
