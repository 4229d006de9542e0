/** Implements `revert --namespace`: prints the plan by kind, and writes the objects. */
import { setTimeout as delay } from "node:timers/promises";
import { applyChanges, type WritePlan } from "../../admin/keys/revert.js";
import * as namespaces from "../../admin/kubernetes/namespace-restore.js";
import { printReport, type ReportItem } from "../output/report.js";
import type { Session } from "../session/session.js";
import { type RevertReport, reportRevert } from "./key-change-report.js";

/** The time that the controllers get to see a stage. Nothing in the store shows that they have, so the result is checked too. */
const stagePauseMs = 2000;

/** Throws Failure or OperationError. */
export async function revertNamespace(
  session: Session,
  scope: namespaces.NamespaceScope,
  plan: RevertReport & WritePlan,
): Promise<void> {
  const { objects, stages, notes } = await namespaces.planNamespace(scope);
  const kinds = [...new Set(objects.map(({ kind }) => kind))].map((kind) => describeKind(kind, objects));
  const limits = notes.map((note): ReportItem => ({ text: (pen) => `${pen(note)}\n`, data: { note } }));
  await printReport(session, [...kinds, ...limits]);
  await reportRevert(session, { ...plan, listsWrites: false }, async function* (onCommit) {
    for (const stage of stages) {
      yield* applyChanges(scope.cluster, { ...plan, onCommit, skipsConflicts: true }, stage);
      if (stages.length > 1 && !plan.isDryRun) await delay(stagePauseMs);
    }
    if (plan.isDryRun) return;
    await namespaces.checkSurvival(scope, stages.flat());
    await namespaces.checkServices(scope, objects);
  });
}

function describeKind(kind: string, objects: readonly namespaces.PlannedObject[]): ReportItem {
  const data = { kind, restore: 0, exists: 0, expires: 0 };
  for (const object of objects) if (object.kind === kind) data[object.action]++;
  const existing = data.exists === 0 ? "" : `, ${data.exists} existing and left unchanged`;
  const expiring = data.expires === 0 ? "" : `, ${data.expires} skipped for having a TTL`;
  return { text: (pen) => `${pen(kind, "bold")}: ${data.restore} to restore${existing}${expiring}\n`, data };
}
