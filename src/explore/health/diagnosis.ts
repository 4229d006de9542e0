/** From what was gathered of a cluster to what is wrong with it, and what could not be looked at. */
import type { ReachedCluster } from "../reached-cluster.js";
import { clusterChecks, hasQuorum } from "./cluster-checks.js";
import type { Facts, Finding, Unseen } from "./facts.js";
import { gather } from "./gather.js";
import { resourceChecks } from "./resource-checks.js";
import { findWithoutLogin } from "./without-login.js";

// Exported here because another dynamically imported file would enlarge the code that every command loads.
export { separateStoresProblem } from "./compare-stores.js";

/** All that is looked at, each by its name. */
export const checks = [...clusterChecks, ...resourceChecks];

export type Named<T> = T & { readonly name: string };

export interface Diagnosis {
  /** Critical ones first. */
  readonly findings: readonly Named<Finding>[];
  readonly unseen: readonly Named<Unseen>[];
  /** 0 if it is unknown. */
  readonly memberCount: number;
  /** Whether a question of the API stayed open, so that nobody can say that all is well. */
  readonly isOpen: boolean;
}

/** Looks at a cluster. Throws Failure if no endpoint tells who the members are. */
export async function examine(cluster: ReachedCluster): Promise<Diagnosis> {
  return diagnose(await gather(cluster));
}

/** What can be diagnosed without a login. Undefined if that finds no cause for a failed login. */
export async function examineWithoutLogin(cluster: ReachedCluster): Promise<Diagnosis | undefined> {
  const found = await findWithoutLogin(cluster);
  if (found === undefined) return undefined;
  const skipped = checks.filter(({ name }) => !found.findings.some((finding) => finding.name === name));
  return { ...found, unseen: skipped.map(({ name }) => ({ name, why: "not logged in" })), isOpen: true };
}

export function diagnose(facts: Facts): Diagnosis {
  const outcomes = checks.map(({ name, needs, look }) => ({ name, needs, ...look(facts) }));
  const isAlone = !hasQuorum(facts);
  const findings = outcomes.flatMap(({ name, findings: found }) => {
    return found.map(({ helpAlone, ...finding }) => {
      return { name, ...finding, ...(isAlone && helpAlone !== undefined ? { help: helpAlone } : {}) };
    });
  });
  return {
    findings: [
      ...findings.filter(({ level }) => level === "critical"),
      ...findings.filter(({ level }) => level === "warning"),
    ],
    unseen: outcomes.flatMap(({ name, unseen }) => unseen.map((one) => ({ name, ...one }))),
    memberCount: facts.members.length,
    isOpen: outcomes.some(({ needs, unseen }) => needs === "api" && unseen.length > 0),
  };
}
