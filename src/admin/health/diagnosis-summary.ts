/** The lines that follow the findings of a diagnosis, in `doctor` and the console. */
import { formatCount } from "../../base/text/format-numbers.js";
import { listed } from "./check-support.js";
import type { Diagnosis } from "./diagnosis.js";

/** Lists the skipped checks, one line per reason. */
export function skippedCheckLines({ unseen }: Diagnosis): readonly string[] {
  const names = new Map<string, string[]>();
  for (const { name, member, why } of unseen) {
    const reason = `${member === undefined ? "" : `${member}, `}${why}`;
    names.set(reason, [...(names.get(reason) ?? []), name]);
  }
  return [...names].map(([reason, checked]) => `not checked (${reason}): ${checked.join(", ")}`);
}

export function summarize({ findings, memberCount, isOpen }: Diagnosis): string {
  const members = memberCount === 0 ? "The cluster" : formatCount(memberCount, "member");
  const critical = findings.filter(({ level }) => level === "critical").length;
  const warnings = findings.length - critical;
  const parts = [
    ...(critical === 0 ? [] : [`${critical} critical`]),
    ...(warnings === 0 ? [] : [formatCount(warnings, "warning")]),
  ];
  if (parts.length > 0) return `${members}: ${listed(parts)}.`;
  return `${members}: ${isOpen ? "some checks could not run; the others found no problems" : "no problems found"}.`;
}
