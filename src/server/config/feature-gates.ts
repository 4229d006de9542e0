/** Parses `--feature-gates`. Also lists the known gates, and records which of them have an effect in litecd. */
import type { Feature } from "./config.js";
import { BadValue, type ServerFlag } from "./flag-types.js";

export type FeatureGates = ReadonlyMap<string, boolean>;

/** All gates, each with the equivalent flag of older etcd versions, if any. */
const gates: ReadonlyMap<string, string | undefined> = new Map([
  ["CompactHashCheck", "experimental-compact-hash-check-enabled"],
  ["FastLeaseKeepAlive", undefined],
  ["InitialCorruptCheck", "experimental-initial-corrupt-check"],
  ["LeaseCheckpoint", "experimental-enable-lease-checkpoint"],
  ["LeaseCheckpointPersist", "experimental-enable-lease-checkpoint-persist"],
  ["NonBlockingDefrag", undefined],
  ["PriorityRequest", undefined],
  ["SetMemberLocalAddr", "experimental-set-member-localaddr"],
  ["StopGRPCServiceOnDefrag", "experimental-stop-grpc-service-on-defrag"],
  ["TxnModeWriteWithSharedBuffer", "experimental-txn-mode-write-with-shared-buffer"],
]);

/**
 * Gates that have an effect. LeaseCheckpointPersist changes nothing, because litecd always persists checkpoints. It is listed so that it is
 * not reported as ignored.
 */
const effective: ReadonlySet<string> = new Set([
  "CompactHashCheck",
  "InitialCorruptCheck",
  "LeaseCheckpoint",
  "LeaseCheckpointPersist",
  "StopGRPCServiceOnDefrag",
]);

/** Gates that are BETA in etcd. All others are ALPHA. */
const beta: ReadonlySet<string> = new Set(["FastLeaseKeepAlive", "NonBlockingDefrag", "TxnModeWriteWithSharedBuffer"]);

/** Group names, each of which sets all gates of one stage. A gate that is also set individually overrides its group. */
const groups: ReadonlyMap<string, Feature["stage"]> = new Map([
  ["AllAlpha", "ALPHA"],
  ["AllBeta", "BETA"],
]);

function gateStage(gate: string): Feature["stage"] {
  return beta.has(gate) ? "BETA" : "ALPHA";
}

/** Lists all gates. A gate is reported as enabled only if it is set and has an effect in litecd. */
export function listFeatures(given: FeatureGates): readonly Feature[] {
  return [...gates.keys()].map((name) => ({
    name,
    stage: gateStage(name),
    enabled: effective.has(name) && given.get(name) === true,
  }));
}

/** Returns the gates that are set but have no effect. */
export function gatesWithoutEffect(given: FeatureGates): readonly string[] {
  return [...given.keys()].filter((gate) => !effective.has(gate));
}

/** Returns the gate that replaces a flag of older etcd versions, if any. */
export function findGateByExperimentalFlag(name: string): string | undefined {
  return [...gates].find(([, oldName]) => oldName === name)?.[0];
}

/** Defines `--feature-gates` (`Gate=true,Gate=false`). The parsed value contains only the gates that are set, by name or by group. */
export function featureGates(meaning: string): ServerFlag<FeatureGates> {
  return { argument: "gates", defaultText: "", meaning, parse: parseGates, fromFile: parseGatesFromFile };
}

function parseGatesFromFile(value: unknown): FeatureGates {
  if (typeof value === "string") return parseGates(value);
  throw new BadValue('must be a string such as "Gate=true"');
}

function parseGates(text: string): FeatureGates {
  const words = text.split(",").map((word) => word.trim());
  const given = words.filter((word) => word !== "").map(parseGate);
  const byGroup = given.flatMap(([name, on]) =>
    [...gates.keys()].filter((gate) => gateStage(gate) === groups.get(name)).map((gate) => [gate, on] as const),
  );
  return new Map([...byGroup, ...given.filter(([name]) => gates.has(name))]);
}

function parseGate(word: string): [string, boolean] {
  const [, name = "", value] = /^([^=]*?)\s*=\s*(true|false|[tf10])$/i.exec(word) ?? [];
  if (value === undefined)
    throw new BadValue(`contains ${JSON.stringify(word)}, which does not have the form Gate=true or Gate=false`);
  if (!gates.has(name) && !groups.has(name)) throw new BadValue(`contains an unknown feature gate: ${name}`);
  return [name, /^[t1]/i.test(value)];
}
