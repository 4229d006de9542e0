/** A power loss may discard the state file's unsynced writes. Replaying the Raft log must restore them. */
import { cpSync, mkdtempSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import type { Entry } from "../../../../src/server/raft/types.js";
import { openLogStore } from "../../../../src/server/raft-log/log-store.js";
import type { LogBatch, LogStore } from "../../../../src/server/raft-log/types.js";
import { openState } from "../../../../src/server/state/file/open-state.js";
import { fc } from "../../../support/fast-check.js";
import { command } from "../command-arbitraries.js";
import { CompressingFixture, withLargeValues } from "../compression/compressing-fixture.js";
import { clusterId, memberId } from "../state-fixture.js";

const emptyBatch: LogBatch = {
  hardState: undefined,
  truncateFrom: undefined,
  entries: [],
  compact: undefined,
  install: undefined,
};

/** A member whose state is synced only on request. It never fails, so it also provides the expected hash. */
class Member {
  readonly fixture = new CompressingFixture();
  readonly log: LogStore;
  /** Size of the state's WAL at the last sync. */
  syncedBytes = 0;

  constructor() {
    this.log = openLogStore({
      dir: this.fixture.dir,
      bootstrap: {
        kind: "initial",
        identity: { clusterId, memberId },
        membership: { voters: [memberId], learners: [] },
      },
    });
    this.fixture.reopen({ unsafeNoFsync: false });
  }

  walBytes(): number {
    return statSync(join(this.fixture.dir, "state-1.db-wal")).size;
  }

  run(entries: readonly Entry[]): void {
    const last = entries.at(-1)?.index ?? 0;
    const hardState = { term: 1, vote: memberId, commit: last };
    this.log.append({ ...emptyBatch, hardState, entries });
    this.fixture.state.apply(entries);
  }

  /** Syncs the state and compacts the log up to the durable index. */
  sync(): void {
    const to = this.fixture.state.makeDurable();
    this.syncedBytes = this.walBytes();
    this.log.append({ ...emptyBatch, compact: { to, membership: { voters: [memberId], learners: [] } } });
  }

  close(): void {
    this.log.close();
    this.fixture.close();
  }
}

/**
 * Restarts a copy of the member whose state has lost the fraction `lost` (0 to 1) of its unsynced WAL. Returns the state hash and the
 * number of replayed entries.
 */
function hashAfterPowerLoss(member: Member, lost: number): [hash: number, replayed: number] {
  const dir = mkdtempSync(join(tmpdir(), "litecd-power-"));
  try {
    cpSync(member.fixture.dir, dir, { recursive: true, filter: (path) => !path.endsWith("-shm") });
    const left = member.syncedBytes + Math.floor((member.walBytes() - member.syncedBytes) * (1 - lost));
    truncateSync(join(dir, "state-1.db-wal"), left);
    const log = openLogStore({ dir });
    const { stateFile, entries, firstIndex } = log.initial;
    const state = openState({ dir, file: stateFile, clusterId });
    const missing = entries.filter(({ index }) => index > state.reader.appliedIndex());
    expect(state.reader.appliedIndex()).toBeGreaterThanOrEqual(firstIndex - 1);
    state.apply(missing);
    expect(state.reader.savedBytes()).toBe(member.fixture.reader.savedBytes());
    const hash = state.reader.hashAll();
    state.close();
    log.close();
    return [hash, missing.length];
  } finally {
    rmSync(dir, { recursive: true });
  }
}

describe("a power loss", () => {
  it("loses nothing that is in the log, wherever it truncates the state's unsynced writes", () => {
    const member = new Member();
    const commands = fc.sample(command.map(withLargeValues), { seed: 4711, numRuns: 240 });
    let replayed = 0;
    for (let at = 0; at < commands.length; at += 12) {
      const bodies = commands.slice(at, at + 12);
      for (let from = 0; from < bodies.length; from += 3) {
        member.run(bodies.slice(from, from + 3).map((body, offset) => member.fixture.entry(body, offset + 1)));
      }
      for (const lost of [0, 0.3, 0.6, 1]) {
        const [hash, entries] = hashAfterPowerLoss(member, lost);
        expect(hash).toBe(member.fixture.reader.hashAll());
        replayed += entries;
      }
      if (at % 48 === 0) member.sync();
    }
    expect(member.fixture.verifiedSavings()).toBeGreaterThan(0);
    member.close();
    expect(replayed).toBeGreaterThan(500);
  });
});
