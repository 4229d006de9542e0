/** A single replica with the real core, log and state in a directory. It runs in real time and without a network. */
import { join } from "node:path";
import { status, WireError } from "../../../proto/status.js";
import { systemClock, systemRandom } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import {
  type AssembledMember,
  assembleMember,
  createCore,
  type MemberDependencies,
} from "../../../src/server/member/assemble.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { Bootstrap, InitialState, LogStore } from "../../../src/server/raft-log/types.js";
import type { ReplicaLimits } from "../../../src/server/replica/options.js";
import { snapshotFilesIn } from "../../../src/server/replica/snapshots/snapshot-files.js";
import type { Peers } from "../../../src/server/replica/types.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import type { State } from "../../../src/server/state/types.js";
import { inlineLog, inlineState, SerialWork } from "../../../src/server/workers/inline-runners.js";

export interface OpenedMember extends AssembledMember {
  readonly initial: InitialState;
}

export interface OneMemberOptions {
  readonly dataDir: string;
  readonly limits?: Partial<ReplicaLimits>;
  readonly onFatal: (error: unknown) => void;
}

export const defaultLimits: ReplicaLimits = {
  heartbeatMs: 100,
  electionMs: 1000,
  requestTimeoutMs: 7000,
  requestBytesMax: 1_572_864,
  catchUpEntries: 5000,
  logSlackEntries: 10_000,
  logBytesMax: 64 * 1024 * 1024,
  compactionRowsMax: 1000,
  compactionSleepMs: 10,
};

/** A single-member cluster has no peers. */
const noPeers: Peers = {
  send: () => undefined,
  setMembers: () => undefined,
  sendSnapshot: () => Promise.reject(new WireError(status.NotCapable)),
  ask: () => Promise.reject(new WireError(status.NoLeader)),
  connectedSinceMs: () => undefined,
  activeSinceMs: () => undefined,
};

const initialMember = { id: 1n, name: "n1", peerUrls: ["http://localhost:2380"], clientUrls: [], learner: false };
export const singleMemberBootstrap: Bootstrap = {
  kind: "initial",
  identity: { clusterId: 77n, memberId: 1n },
  membership: { voters: [1n], learners: [] },
  initialMembers: [initialMember],
};

export interface Stores {
  readonly log: LogStore;
  readonly state: State;
}

/** Opens or bootstraps a member's log and state. */
export function openStores(
  dir: string,
  bootstrap: Bootstrap,
  onFailure: (error: unknown) => void,
  markIntervalEntries?: number,
): Stores {
  const log = openLogStore({ dir, bootstrap });
  try {
    const { initial } = log;
    const { clusterId } = initial.identity;
    const file = { dir, file: initial.stateFile, clusterId, bootstrap: stateBootstrapFromLog(initial) };
    return { log, state: openState({ ...file, onFailure, markIntervalEntries }) };
  } catch (error) {
    log.close();
    throw error;
  }
}

/** Options that all test members share. */
export const sharedOptions = {
  random: systemRandom,
  firstPeers: [],
  logger: silentLogger,
  reconfiguration: { strict: true, learnersMax: 1 },
  leaseCheckpoint: false,
  autoCompaction: { kind: "off" },
  corruptCheckIntervalMs: 0,
  watch: { progressNotifyIntervalMs: 600_000 },
  observer: undefined,
} as const satisfies Partial<MemberDependencies>;

export function openOneMember({ dataDir, limits, onFatal }: OneMemberOptions): OpenedMember {
  const dir = join(dataDir, "member");
  const { log, state } = openStores(dir, singleMemberBootstrap, onFatal);
  const { initial } = log;
  const inline = { clock: systemClock, observer: undefined, onFatal, dataDir: dir, order: new SerialWork() };
  const member = assembleMember({
    ...sharedOptions,
    core: createCore({
      initial,
      appliedIndex: state.reader.appliedIndex(),
      electionMs: 1000,
      heartbeatMs: 100,
      preVote: true,
      seed: 1,
    }),
    identity: initial.identity,
    bootCount: initial.bootCount,
    log: inlineLog(log, inline),
    state: inlineState(state, { ...inline, log }),
    clock: systemClock,
    schedule: (work) => void setImmediate(work),
    peers: noPeers,
    limits: { ...defaultLimits, ...limits },
    dataDir: dir,
    files: snapshotFilesIn(dir, silentLogger),
    onRemoved: () => undefined,
    onFatal,
  });
  return { ...member, initial };
}
