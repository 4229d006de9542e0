/** Assembles the modules of one member as production does, but with a simulated clock, network and disk. */

import type { Clock } from "../../../src/runtime/clock.js";
import { type Logger, silentLogger } from "../../../src/runtime/logger.js";
import { type AssembledMember, assembleMember, createCore } from "../../../src/server/member/assemble.js";
import { assertNoLostEntries, recordLostEntries } from "../../../src/server/member/lost-entries-record.js";
import type { RaftCore } from "../../../src/server/raft/core.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { Bootstrap, LogStore } from "../../../src/server/raft-log/types.js";
import { snapshotFilesIn } from "../../../src/server/replica/snapshots/snapshot-files.js";
import { removeStrayStateFiles } from "../../../src/server/sqlite/data-directory-files.js";
import { StorageFailure } from "../../../src/server/sqlite/storage-errors.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import { sharedRecentMemory } from "../../../src/server/state/index/memory.js";
import type { State } from "../../../src/server/state/types.js";
import { inlineLog, inlineState, SerialWork } from "../../../src/server/workers/inline-runners.js";
import type { StateRunner } from "../../../src/server/workers/runner-interfaces.js";
import { StateChecks, storedLag } from "../checks/state-checks.js";
import type { SimProcess } from "../world/process.js";
import { autoMaintenanceOptions } from "./auto-maintenance.js";
import type { SimMember } from "./member.js";

/** The parts of a running member. */
export interface Running extends AssembledMember {
  readonly core: RaftCore;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly state: Pick<State, "commit" | "file">;
}

export function assemble(member: SimMember, process: SimProcess, bootstrap: Bootstrap | undefined): Running {
  const { tuning, network } = member.shared;
  const onFatal = (error: unknown): void => {
    if (member.process === process) member.failed(error);
  };
  const place = { dir: member.dir, memberId: member.id, isManaged: false };
  assertNoLostEntries(place);
  const { log, state } = openDisk(member, bootstrap, onFatal);
  const { initial } = log;
  const { electionMs, heartbeatMs } = tuning;
  const core = createCore({
    initial,
    appliedIndex: state.reader.appliedIndex(),
    electionMs,
    heartbeatMs,
    preVote: true,
    seed: member.random.next(),
    limits: tuning.raft,
  });
  const { bootCount, identity } = initial;
  log.releaseEntries();
  const { clock } = process;
  const { dir, random } = member;
  const runner = { clock, observer: undefined, onFatal, order: new SerialWork() };
  const assembled = assembleMember({
    core,
    identity,
    bootCount,
    log: inlineLog(log, { ...runner, defer: delayed(member, process, tuning.syncMs) }),
    state: slowCopies(
      member,
      process,
      inlineState(state, { ...runner, dataDir: dir, log, defer: delayed(member, process, tuning.applyMs) }),
    ),
    clock,
    random,
    schedule: (work) => process.after(0, work),
    peers: network.createPeers(member.id, process),
    firstPeers: network.addressesFor(member.id),
    logger: silentLogger,
    limits: {
      ...tuning.replica,
      heartbeatMs,
      electionMs,
      requestTimeoutMs: 5000 + 2 * electionMs,
      requestBytesMax: 1_572_864,
    },
    reconfiguration: { strict: true, learnersMax: 1 },
    leaseCheckpoint: tuning.leaseCheckpoint,
    autoCompaction: { kind: "off" },
    quotaBackendBytes: -1,
    corruptCheckIntervalMs: 0,
    dataDir: dir,
    files: snapshotFilesIn(dir, silentLogger),
    watch: { progressNotifyIntervalMs: tuning.watchProgressMs, limits: tuning.watch },
    onRemoved: () => process.after(0, () => member.removed()),
    recordLostEntries: ({ kind, message }) => recordLostEntries(place, kind, message),
    onFatal,
    observer: undefined,
    ...(tuning.hasAutoMaintenance === true ? autoMaintenanceOptions(member, process) : {}),
  });
  // Half of the members apply in batches while they follow.
  assembled.replica.setHasClients(member.id % 2n === 0n);
  const start = (): void => {
    network.attach(member.id, {
      process,
      listener: { ...assembled.listener, messages: (all) => assembled.listener.messages(all.filter(member.receives)) },
      knowsRemoved: (id) => assembled.replica.isRemoved(id),
    });
    assembled.start();
  };
  return { ...assembled, start, core, clock, logger: silentLogger, state };
}

function openDisk(
  member: SimMember,
  bootstrap: Bootstrap | undefined,
  onFailure: (error: unknown) => void,
): { readonly log: LogStore; readonly state: State } {
  const { dir, shared } = member;
  const log = instrumentLog(member, openLogStore({ dir, bootstrap }));
  const { initial } = log;
  shared.raft.opened(member.id, initial);
  removeStrayStateFiles(dir, initial.stateFile);
  const lag = storedLag(`${dir}/${initial.stateFile}`);
  if (lag !== "none") shared.world.tally(`starts with a ${lag} index`);
  const state = openState({
    dir,
    file: initial.stateFile,
    clusterId: initial.identity.clusterId,
    bootstrap: stateBootstrapFromLog(initial),
    markIntervalEntries: shared.tuning.markIntervalEntries,
    groupCommit: true,
    recent: sharedRecentMemory(shared.tuning.recent),
    onFailure,
  });
  return { log, state: instrumentState(member, state) };
}

/** Mean duration of a copy of the state. The member keeps applying entries meanwhile. */
const copyMeanMs = 500;

function slowCopies(member: SimMember, process: SimProcess, runner: StateRunner): StateRunner {
  const exportTo = runner.exportTo.bind(runner);
  return Object.assign(runner, {
    exportTo: (path: string, done: Parameters<StateRunner["exportTo"]>[1]) =>
      exportTo(path, (result) =>
        process.after(member.random.around(copyMeanMs) * member.disk.slowness, () => done(result)),
      ),
    // The simulated disk has no WAL. Checking it ten times a second, at two events each, would only slow the run.
    checkpoint: () => undefined,
  });
}

/** Returns a scheduler that delays work by the disk's latency. On a healthy disk, half of the work runs synchronously. */
function delayed(member: SimMember, process: SimProcess, meanMs: number): (work: () => void) => void {
  const { disk, random } = member;
  return (work) => {
    if (disk.slowness === 1 && disk.stalls === 0 && random.chance(0.5)) {
      work();
      return;
    }
    const stallMs = disk.stalls > 0 && random.chance(disk.stalls) ? 500 * random.fraction() : 0;
    process.after(random.around(meanMs) * disk.slowness + stallMs, work);
  };
}

/** Wraps the log store to report durable batches to the checks and to inject disk failures. */
function instrumentLog(member: SimMember, store: LogStore): LogStore {
  const { raft } = member.shared;
  return {
    get initial() {
      return store.initial;
    },
    releaseEntries: () => store.releaseEntries(),
    append: (batch) => {
      const { fails, logCommits } = member.disk;
      if (fails === "io" || fails === "full") {
        // After a failed fsync, the batch may or may not be on disk.
        if (fails === "io" && member.random.chance(0.5)) {
          store.append(batch);
          raft.written(member.id, batch);
        }
        throw new StorageFailure(fails, "simulated disk failure");
      }
      try {
        store.append(batch);
      } finally {
        // If the power fails after the commit, the batch is still durable.
        if (member.disk.logCommits > logCommits) raft.written(member.id, batch);
      }
    },
    recordCommit: (index) => store.recordCommit(index),
    switchStateFile: (file) => store.switchStateFile(file),
    read: (range) => store.read(range),
    check: (rowsMax) => store.check(rowsMax),
    limitWal: (bytesMax) => store.limitWal(bytesMax),
    close: () => store.close(),
  };
}

/** Wraps the state to report applied entries to the checks, and to check the key index whenever it is rebuilt, merged or copied. */
function instrumentState(member: SimMember, state: State): State {
  const { raft, history, tuning, world } = member.shared;
  const checks = new StateChecks(member, state);
  checks.keysMatch("after a start");
  checks.countsSavedBytes(checks.path, "after a start");
  return {
    reader: state.reader,
    get file() {
      return state.file;
    },
    apply: (entries) => {
      // The entries may have been committed earlier in this same event.
      if (member.parts !== undefined) raft.check(member.id, member.parts.core);
      raft.applies(member.id, entries);
      const batch = state.apply(entries);
      history.applied(member.id, entries, batch);
      const index = state.reader.appliedIndex();
      const isCommitted = state.walFrames() !== undefined;
      if (isCommitted && batch.some(({ changes }) => changes !== undefined) && storedLag(checks.path) === "none")
        world.tally("memtable overflows");
      if (history.wantsHash(index)) {
        // The hash includes counters that are saved only by a commit.
        state.commit();
        history.hashed(member.id, index, state.reader.hashAll());
      }
      return batch;
    },
    commit: () => state.commit(),
    mergeStep: (keysMax) => {
      const keysLeft = state.mergeStep(Math.min(keysMax, tuning.mergeKeysMax));
      checks.keysMatch("after a merge step");
      return keysLeft;
    },
    walFrames: () => state.walFrames(),
    makeDurable: () => {
      const index = state.makeDurable();
      checks.isCommitted(index);
      return index;
    },
    compactStep: (rowsMax, probe, upTo) => {
      const more = state.compactStep(rowsMax, probe, upTo);
      if (more) checks.tailIsComplete();
      return more;
    },
    check: (rowsMax) => state.check(rowsMax),
    repair: (repairs) => state.repair(repairs),
    checkpoint: (part) => state.checkpoint(part),
    exportTo: (path) => {
      state.exportTo(path);
      checks.isMerged(path, "an exported copy");
      checks.countsSavedBytes(path, "in an exported copy");
    },
    holdReadPoint: () => state.holdReadPoint(),
    openCopy: (file) => state.openCopy(file),
    switchFile: (file, commit) => {
      state.switchFile(file, commit);
      checks.keysMatch("after a switch to another file");
    },
    close: () => {
      state.close();
      if (!member.isLowOnSpace) checks.isMerged(checks.path, "the file of a stopped member");
    },
  };
}
