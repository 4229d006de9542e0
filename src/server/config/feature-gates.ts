/** The names that `--feature-gates` takes, and which of them have an effect. */
import type { Feature } from "./config.js";
import { BadValue, type Flag } from "./flag-types.js";

export type FeatureGates = ReadonlyMap<string, boolean>;

/** Every gate, with the flag that etcd 3.5 has instead, if any. */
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

/** Gates that have an effect. LeaseCheckpointPersist asks for what is always done: remaining times of leases are on disk. */
const effective: ReadonlySet<string> = new Set([
  "CompactHashCheck",
  "InitialCorruptCheck",
  "LeaseCheckpoint",
  "LeaseCheckpointPersist",
  "StopGRPCServiceOnDefrag",
]);

/** Gates that etcd calls BETA; the others are ALPHA. */
const beta: ReadonlySet<string> = new Set(["FastLeaseKeepAlive", "NonBlockingDefrag", "TxnModeWriteWithSharedBuffer"]);

/** Names that set all gates of a stage, except those that are named too. */
const groups: ReadonlyMap<string, Feature["stage"]> = new Map([
  ["AllAlpha", "ALPHA"],
  ["AllBeta", "BETA"],
]);

function stageOf(gate: string): Feature["stage"] {
  return beta.has(gate) ? "BETA" : "ALPHA";
}

/** All gates. Only those that are set and have an effect count as enabled, so that the list shows what the member does. */
export function featuresOf(given: FeatureGates): readonly Feature[] {
  return [...gates.keys()].map((name) => ({
    name,
    stage: stageOf(name),
    enabled: effective.has(name) && given.get(name) === true,
  }));
}

/** Those of the given gates that have no effect. */
export function gatesWithoutEffect(given: FeatureGates): readonly string[] {
  return [...given.keys()].filter((gate) => !effective.has(gate));
}

/** The gate that replaces a flag of etcd 3.5. */
export function gateOfExperimentalSwitch(name: string): string | undefined {
  return [...gates].find(([, oldName]) => oldName === name)?.[0];
}

/** The flag `--feature-gates`: `Gate=true,Gate=false`. The value has only the gates that are set, by name or by group. */
export function featureGates(meaning: string): Flag<FeatureGates> {
  return { argument: "gates", defaultText: "", effect: "now", meaning, parse: parseGates, fromFile: gatesOfFile };
}

function gatesOfFile(value: unknown): FeatureGates {
  if (typeof value === "string") return parseGates(value);
  throw new BadValue('must be text such as "Gate=true"');
}

function parseGates(text: string): FeatureGates {
  const words = text.split(",").map((word) => word.trim());
  const given = words.filter((word) => word !== "").map(parseGate);
  const byGroup = given.flatMap(([name, on]) =>
    [...gates.keys()].filter((gate) => stageOf(gate) === groups.get(name)).map((gate) => [gate, on] as const),
  );
  return new Map([...byGroup, ...given.filter(([name]) => gates.has(name))]);
}

function parseGate(word: string): [string, boolean] {
  const [, name = "", value] = /^([^=]*?)\s*=\s*(true|false|[tf10])$/i.exec(word) ?? [];
  if (value === undefined) throw new BadValue(`holds ${JSON.stringify(word)}, which is not Gate=true or Gate=false`);
  if (!gates.has(name) && !groups.has(name)) throw new BadValue(`names a gate that does not exist: ${name}`);
  return [name, /^[t1]/i.test(value)];
}
