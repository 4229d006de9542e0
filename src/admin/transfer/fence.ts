/** Explains the fence of a cutover to an operator. */
import { isFence, isMoved } from "../../../proto/status.js";

/** The steps to lift a fence whose cutover cannot finish. */
export const giveUpAdvice: string =
  "To give up instead, make sure that no client has written to the new cluster, stop that cluster, and run 'litectl alarm disarm' at " +
  "the old one.";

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
