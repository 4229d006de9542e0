/** The checks behind /health, /livez and /readyz. They are the same as etcd's, plus litecd's own checks for low disk space and the revocation list. */

import { errorMessage } from "../../base/error-values.js";
import { type DiskShortage, describeShortage } from "../../base/files/disk-shortage.js";
import type { Metrics } from "../metrics/definitions.js";

/** The member state that the checks use. */
export interface HttpHealth {
  /** Returns the type of each active alarm in the cluster. */
  alarms(): readonly string[];
  hasLeader(): boolean;
  isLearner(): boolean;
  /** Reports whether one of the member's disks is low on space, and whether the member is paused as a result. */
  disk?(): { readonly diskShortage?: DiskShortage | undefined; readonly paused?: boolean };
  /** Present if clients are checked against a revocation list. While the list is unusable, every certificate is refused. */
  readonly isRevocationListUsable?: (() => boolean) | undefined;
  /** Resolves when the member can serve a linearizable read. Rejects with the error that a client would see. */
  linearizableRead(signal: AbortSignal): Promise<void>;
  /** Resolves when the member can read its local state database. */
  serializableRead(): Promise<void>;
}

/** The reason why a check failed, or undefined if it passed. */
export type Verdict = string | undefined;

export interface HealthRequest {
  readonly consistency: "linearizable" | "serializable";
  /** Alarms to ignore. */
  readonly excludedAlarms: readonly string[];
  readonly signal: AbortSignal;
}

/** Runs the /health checks in order (alarms, disk, leader, a read) and returns the first failure. */
export async function healthVerdict(health: HttpHealth, request: HealthRequest): Promise<Verdict> {
  const alarm = health.alarms().find((type) => !request.excludedAlarms.includes(type));
  if (alarm !== undefined) return `ALARM ${knownAlarms.has(alarm) ? alarm : "UNKNOWN"}`;
  const { diskShortage } = health.disk?.() ?? {};
  if (diskShortage !== undefined && !request.excludedAlarms.includes("NOSPACE")) {
    return `DISK NEARLY FULL: ${describeShortage(diskShortage)}`;
  }
  const serializable = request.consistency === "serializable";
  if (!serializable && !health.hasLeader()) return "RAFT NO LEADER";
  const failure = await captureFailure(() =>
    serializable ? health.serializableRead() : health.linearizableRead(request.signal),
  );
  return failure === undefined ? undefined : `RANGE ERROR:${failure}`;
}

const knownAlarms: ReadonlySet<string> = new Set(["NOSPACE", "CORRUPT"]);

/** One check of /livez or /readyz. */
export interface Check {
  readonly name: string;
  run(health: HttpHealth, signal: AbortSignal): Promise<Verdict>;
}

const serializableRead: Check = {
  name: "serializable_read",
  run: (health) => captureFailure(() => health.serializableRead()),
};

const linearizableRead: Check = {
  name: "linearizable_read",
  run: async (health, signal) => {
    const { diskShortage, paused } = health.disk?.() ?? {};
    if (paused !== true) return captureFailure(() => health.linearizableRead(signal));
    if (diskShortage === undefined) return "the member is catching up after a pause for lack of disk space";
    return `the member is paused because its disk is nearly full: ${describeShortage(diskShortage)}`;
  },
};

const dataCorruption: Check = {
  name: "data_corruption",
  run: async (health) => (health.alarms().includes("CORRUPT") ? "alarm activated: CORRUPT" : undefined),
};

const nonLearner: Check = {
  name: "non_learner",
  run: async (health) => (health.isLearner() ? "the member is a learner" : undefined),
};

export const unusableRevocationList = "--client-crl-file cannot be read or is invalid, so every client is refused";

const revocationList: Check = {
  name: "revocation_list",
  run: async (health) => (health.isRevocationListUsable?.() === false ? unusableRevocationList : undefined),
};

/** A member that fails /livez should be restarted. A member that fails /readyz should receive no traffic. */
const checksByKind = {
  livez: [serializableRead],
  readyz: [dataCorruption, serializableRead, linearizableRead, nonLearner],
} as const satisfies Readonly<Record<string, readonly Check[]>>;

export type CheckKind = keyof typeof checksByKind;

/** Without a revocation list, the checks are the same as etcd's. */
export function listChecks(kind: CheckKind, health: HttpHealth): readonly Check[] {
  const hasList = kind === "readyz" && health.isRevocationListUsable !== undefined;
  return [...checksByKind[kind], ...(hasList ? [revocationList] : [])];
}

export interface CheckResult {
  readonly name: string;
  readonly verdict: Verdict;
}

export interface CheckRun {
  readonly kind: CheckKind;
  readonly checks: readonly Check[];
  readonly signal: AbortSignal;
}

/** Runs checks sequentially and records their results in the metrics. */
export async function runChecks(health: HttpHealth, run: CheckRun, metrics: Metrics): Promise<readonly CheckResult[]> {
  const results: CheckResult[] = [];
  for (const check of run.checks) {
    const verdict = await check.run(health, run.signal);
    const failed = verdict !== undefined;
    const { name } = check;
    const labels = { type: run.kind, name };
    metrics.serverHealthcheck.labels(labels).set(failed ? 0 : 1);
    metrics.serverHealthchecks.labels({ ...labels, status: failed ? "error" : "success" }).inc();
    results.push({ name, verdict });
  }
  return results;
}

async function captureFailure(work: () => Promise<void>): Promise<Verdict> {
  try {
    await work();
    return undefined;
  } catch (error) {
    return errorMessage(error);
  }
}
