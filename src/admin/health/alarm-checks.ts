/** The `doctor` check of active alarms. */

import { isFence } from "../../../proto/status.js";
import { memberName } from "../members/member-name.js";
import { explainFence } from "../transfer/fence.js";
import {
  type Check,
  deleteKeysAdvice,
  describeLargestPrefixes,
  found,
  freeSpaceAdvice,
  hasAutoMaintenance,
  highQuotaUsage,
  isResponding,
  rejoinAdvice,
  restoreQuorumAdvice,
  statuses,
  withStatus,
} from "./check-support.js";
import type { Facts, Finding, MemberFacts, Outcome } from "./types.js";

type AlarmHelp = Pick<Finding, "meaning" | "help">;

function noSpaceHelp(facts: Facts, member: MemberFacts | undefined): AlarmHelp {
  // The other members clear the alarm of a member that is removed or down.
  if ((member !== undefined && isResponding(member) ? [member] : facts.members).some(hasAutoMaintenance)) {
    return {
      meaning: `The whole cluster refuses writes that add data until less than 90 % of the quota is in use.${describeLargestPrefixes(facts)}`,
      help: `${deleteKeysAdvice} The alarm then clears itself.`,
    };
  }
  const share = member === undefined ? undefined : highQuotaUsage(member);
  const refusal = "The whole cluster refuses writes until the alarm is disarmed.";
  if (share?.kind === "known" && share.value === undefined) {
    return {
      meaning: `${refusal} The member's database is well below its quota: the database has shrunk since the alarm.${describeLargestPrefixes(facts)}`,
      help: "Run 'litectl alarm disarm'.",
    };
  }
  return {
    meaning: `The member has run out of space. ${refusal}${describeLargestPrefixes(facts)}`,
    help: `${freeSpaceAdvice(facts)} Then run 'litectl alarm disarm'.`,
  };
}

const alarmHelp: Readonly<Record<string, (facts: Facts, member: MemberFacts | undefined) => AlarmHelp>> = {
  NOSPACE: noSpaceHelp,
  CORRUPT: (facts) => ({
    meaning:
      "The member's data differs from that of the other members. The cluster refuses all writes to keys and leases " +
      "until the alarm is disarmed.",
    help:
      `Find the corrupt member with 'litectl endpoint hashkv --cluster', remove it, and ${rejoinAdvice(facts)}. ` +
      "Then run 'litectl alarm disarm'.",
  }),
};

/**
 * Reports active alarms. Alarms are parsed from the `errors` field of Status responses, which is available even without a quorum. Every
 * member lists all alarms in that field, in protobuf text format.
 */
function alarm(facts: Facts): Outcome {
  const raised = statuses(facts).flatMap(([, { errors }]) =>
    errors.flatMap((text) => {
      const [, kind] = /\balarm:\s*(\w+)/.exec(text) ?? [];
      return kind === undefined ? [] : { kind, id: BigInt(/\bmemberID:\s*(\d+)/.exec(text)?.[1] ?? 0) };
    }),
  );
  return found(...describeAlarms(raised, facts));
}

export function describeAlarms(
  raised: readonly { readonly kind: string; readonly id: bigint }[],
  facts: Facts,
): readonly Finding[] {
  const alarms = new Map<string, Finding>();
  const fences: bigint[] = [];
  for (const { kind, id } of raised) {
    if (isFence(id)) {
      fences.push(id);
      continue;
    }
    const alarmed = facts.members.find((one) => one.id === id);
    const member = memberName(alarmed ?? { id, name: "" });
    const advice = alarmHelp[kind]?.(facts, alarmed) ?? {
      meaning: "The cluster may reject requests.",
      help: "See 'litectl alarm list'.",
    };
    const what = `${member} has an active ${kind} alarm`;
    alarms.set(`${id} ${kind}`, { level: "critical", member, what, ...advice, helpWithoutQuorum: restoreQuorumAdvice });
  }
  const fence = explainFence(fences);
  const meaning =
    "No data is corrupt. The cluster refuses writes with a CORRUPT alarm, and its reads and watches fail or may be stale.";
  if (fence !== undefined) alarms.set("fence", { level: "critical", ...fence, meaning });
  return [...alarms.values()];
}

export const alarmChecks: readonly Check[] = [{ name: "alarm", needs: "api", run: withStatus(alarm) }];
