/**
 * Test fixture: a member's data directory with its log and state runners, inline or threaded, driven with entries as if they came from the
 * Raft core.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemClock } from "../../../src/runtime/clock.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { Bootstrap, LogBatch } from "../../../src/server/raft-log/types.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import type { Applied, CommandBody } from "../../../src/server/state/types.js";
import { inlineLog, inlineState, SerialWork } from "../../../src/server/workers/inline-runners.js";
import type { WorkObserver } from "../../../src/server/workers/runner-interfaces.js";
import { type Durable, openThreads, SpawnedThreads } from "../../../src/server/workers/threaded-runners.js";
import { put } from "../state/state-fixture.js";
export type Mode = "inline" | "threaded";
export const modes: readonly Mode[] = ["inline", "threaded"];

/**
 * Directory of the bundled thread entry points, as a server uses them. A worker thread on Node 20 cannot run TypeScript, and many small
 * modules load slowly.
 */
export const compiledThreads = new URL("../../../dist/server/", import.meta.url);

export const memberId = 0x8e9e05c52164694dn;
export const clusterId = 0xcdf818194e3a8c32n;
const initialMember = { id: memberId, name: "", peerUrls: ["http://localhost:2380"], clientUrls: [], learner: false };

export const newClusterBootstrap: Bootstrap = {
  kind: "initial",
  identity: { clusterId, memberId },
  membership: { voters: [memberId], learners: [] },
  initialMembers: [initialMember],
};

export interface OpenOptions {
  readonly mode: Mode;
  readonly dir: string;
  readonly onFatal: (error: unknown) => void;
  readonly bootstrap?: Bootstrap | undefined;
  readonly entries?: URL;
  readonly observer?: WorkObserver;
  readonly expectedCluster?: bigint;
  readonly groupCommit?: boolean;
}

export async function openDurable(options: OpenOptions): Promise<Durable> {
  const { mode, dir, onFatal, observer, groupCommit, entries = compiledThreads, expectedCluster = clusterId } = options;
  const bootstrap = "bootstrap" in options ? options.bootstrap : newClusterBootstrap;
  if (mode === "threaded") {
    return openThreads(new SpawnedThreads(entries), {
      log: { dir, bootstrap },
      state: (initial) => ({
        dir,
        file: initial.stateFile,
        clusterId: expectedCluster,
        bootstrap: stateBootstrapFromLog(initial),
        groupCommit,
      }),
      onFatal,
      observer,
    });
  }
  const store = openLogStore({ dir, bootstrap });
  const { initial } = store;
  try {
    const state = openState({
      dir,
      file: initial.stateFile,
      clusterId: expectedCluster,
      bootstrap: stateBootstrapFromLog(initial),
      groupCommit,
      onFailure: onFatal,
    });
    const shared = { clock: systemClock, observer, onFatal, order: new SerialWork() };
    const log = inlineLog(store, shared);
    return { initial, log, state: inlineState(state, { ...shared, dataDir: dir }) };
  } catch (error) {
    store.close();
    throw error;
  }
}

export function newDirectory(): { readonly dir: string; remove(): void } {
  const parent = mkdtempSync(join(tmpdir(), "litecd-threads-"));
  return { dir: join(parent, "member"), remove: () => rmSync(parent, { recursive: true }) };
}

/** Returns entries with one put each, proposed by `memberId` in its first boot. */
export function puts(first: number, count: number, valueBytes = 10): readonly Entry[] {
  return Array.from({ length: count }, (_, n) =>
    command(first + n, { $case: "put", value: put(`k${first + n}`, "v".repeat(valueBytes)) }),
  );
}

export function command(index: number, body: CommandBody): Entry {
  const data = encodeCommand({ origin: memberId, boot: 1, sequence: index }, body);
  return { index, term: 1, kind: "command", data };
}

export function batch(entries: readonly Entry[], more: Partial<LogBatch> = {}): LogBatch {
  const nothing = { hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };
  return { ...nothing, entries, ...more };
}

/** Waits for one report of a runner. */
export function report<T>(start: (done: (value: T) => void) => void): Promise<T> {
  return new Promise(start);
}

export function append(durable: Durable, write: LogBatch): Promise<void> {
  return report<void>((done) => durable.log.append(write, () => done()));
}

/** The entries must have been appended. */
export function apply(durable: Durable, entries: readonly Entry[]): Promise<readonly Applied[]> {
  return report<readonly Applied[]>((done) => durable.state.apply(entries, done));
}

/** Submits entries to the log and to the state, without waiting in between. */
export function appendAndApply(durable: Durable, entries: readonly Entry[]): Promise<readonly Applied[]> {
  durable.log.append(batch(entries), () => undefined);
  return apply(durable, entries);
}

export async function close({ log, state }: Durable): Promise<void> {
  await report<void>((done) => log.close(() => done()));
  await report<void>((done) => state.close(() => done()));
}
