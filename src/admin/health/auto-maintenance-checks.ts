/** The `doctor` checks of clusters that run with `--auto-maintenance`. */
import { humanSize } from "../../base/text/format-numbers.js";
import { memberName } from "../members/member-name.js";
import { type Check, found, hasAutoMaintenance, listed, metricOf, noFindings, statuses } from "./check-support.js";
import type { Facts, Finding, Outcome } from "./types.js";

function partlyMaintained({ members }: Facts): Outcome {
  const without = members.filter((member) => member.metrics.kind === "known" && !hasAutoMaintenance(member));
  if (without.length === 0 || !members.some(hasAutoMaintenance)) return noFindings;
  return found({
    level: "warning",
    what: `Auto-maintenance is on for some members, but off for ${listed(without.map(memberName))}`,
    meaning:
      "A member without it counts free pages against its quota, and its NOSPACE alarm stays until you disarm it.",
    help: "Restart these members with --auto-maintenance, one at a time.",
  });
}

/** Reports a member that holds more than its own quota, because a majority of the voters allow a larger one. */
function memberTooSmall(facts: Facts): Outcome {
  return found(
    ...statuses(facts).map(([member, { dbSizeInUse, dbSizeQuota }]): Finding | undefined => {
      const own = metricOf(member, "litecd_quota_member_bytes");
      if (own === undefined || own < 0 || dbSizeInUse <= own) return undefined;
      // A similar quota is no problem of this member. The check "space-low" reports that the whole cluster is full.
      if (dbSizeQuota >= 0n && dbSizeQuota <= 1.1 * own) return undefined;
      return {
        level: "warning",
        member: memberName(member),
        what: `${memberName(member)} holds ${humanSize(dbSizeInUse)}, but its disk and flags allow only ${humanSize(BigInt(own))}`,
        meaning:
          "The other voters allow a larger quota, which applies to all members. This member pauses if its disk fills up.",
        help: "Enlarge the member's disk, or give all members the same --quota-backend-bytes.",
      };
    }),
  );
}

export const autoMaintenanceChecks: readonly Check[] = [
  { name: "auto-maintenance-partial", needs: "more", run: partlyMaintained },
  { name: "member-too-small", needs: "more", run: memberTooSmall },
];
