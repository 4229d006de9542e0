/**
 * The fence of a cutover. It is a CORRUPT alarm, the only means by which a client can make etcd refuse all writes and lease expiries. The
 * alarm's member ID shows that it is a fence, and which run raised it.
 */

const [fenceTag, movedTag] = [0xfe9ce000n, 0xfe9ce001n];

/** The alarm that tells a guard to end, because the fence is about to be lifted. */
export const liftingId = 0xfe9ce002_00000000n;

/** The lease that a guard holds at the new cluster. */
export const guardLockId = 0x7e9ce000_00000002n;

/** The steps to lift a fence whose cutover cannot finish. */
export const giveUpAdvice: string =
  "To give up instead, make sure that no client has written to the new cluster, stop that cluster, and run 'litectl alarm disarm' at " +
  "the old one.";

/** A second alarm, raised once the clusters have been found equal. It identifies the new cluster, and no cutover ever lifts it. */
export function movedId(clusterId: bigint): bigint {
  return (movedTag << 32n) | BigInt.asUintN(32, clusterId);
}

export function isMoved(memberId: bigint): boolean {
  return memberId >> 32n === movedTag;
}

/** `run` is a random number from 1 to 2^32 - 1. */
export function fenceId(run: number): bigint {
  return (fenceTag << 32n) | BigInt(run);
}

export function isFence(memberId: bigint): boolean {
  return memberId >> 32n === fenceTag || isMoved(memberId) || memberId === liftingId;
}

/** Explains the fence among the member IDs of a cluster's alarms. Returns undefined if there is none. */
export function explainFence(
  memberIds: readonly bigint[],
): { readonly what: string; readonly help: string } | undefined {
  if (memberIds.some(isMoved))
    return {
      what: "The cluster is fenced, because its data has moved to another cluster",
      help: "Point its clients at the new cluster, and stop it. Do not disarm the alarm: clients would write to both clusters.",
    };
  if (!memberIds.some(isFence)) return undefined;
  return {
    what: "The cluster is fenced by a cutover that has not finished",
    help: `If the cutover has ended, run 'litectl make-mirror --keep-revisions --cut-over' again. ${giveUpAdvice}`,
  };
}
