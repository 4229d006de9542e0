/**
 * One member's Raft log and state, opened, read and written as in a real member but without sockets or threads, so that hundreds of
 * corrupted directories can be tested in seconds. As in production, one connection writes the state and another reads it.
 */
import { createCore } from "../../../src/server/member/assemble.js";
import type { Entry } from "../../../src/server/raft/types.js";
import { openLogStore } from "../../../src/server/raft-log/log-store.js";
import type { Bootstrap, LogStore } from "../../../src/server/raft-log/types.js";
import { serverCaller } from "../../../src/server/state/auth/auth-types.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { openStateReader, type StateReaderHandle } from "../../../src/server/state/file/open-reader.js";
import { openState, stateBootstrapFromLog } from "../../../src/server/state/file/open-state.js";
import { sharedRecentMemory } from "../../../src/server/state/index/memory.js";
import type { Applied, CommandBody, State } from "../../../src/server/state/types.js";
import { compressedValues } from "../../support/compressible.js";

export const memberId = 0x8e9e05c52164694dn;
const clusterId = 0xcdf818194e3a8c32n;
const initialMember = { id: memberId, name: "m1", peerUrls: ["http://localhost:2380"], clientUrls: [], learner: false };
const newCluster: Bootstrap = {
  kind: "initial",
  identity: { clusterId, memberId },
  membership: { voters: [memberId], learners: [] },
  initialMembers: [initialMember],
};

const recentLimits = { changesMax: 1000, pairBytesMax: 2 ** 20, tableBytes: 2 ** 18, pendingBytes: 2 ** 16 };

/** A no-op, because the read or write that caused the failure also throws it. */
const onFailure = (): void => undefined;

export class RotMember {
  readonly log: LogStore;
  readonly state: State;
  readonly view: StateReaderHandle;
  #last: number;
  #term: number;

  /** Opens the directory and applies the log entries that the state lacks. In a single-member cluster, all of them are committed. */
  constructor(dir: string) {
    this.log = openLogStore({ dir, bootstrap: newCluster, unsafeNoFsync: true });
    try {
      const { initial } = this.log;
      const file = { dir, file: initial.stateFile };
      const bootstrap = stateBootstrapFromLog(initial);
      const clusterOptions = { clusterId: initial.identity.clusterId, bootstrap, unsafeNoFsync: true };
      const recent = sharedRecentMemory(recentLimits);
      this.state = openState({
        ...file,
        ...clusterOptions,
        onFailure,
        markIntervalEntries: 16,
        recent,
        groupCommit: true,
      });
      try {
        const appliedIndex = this.state.reader.appliedIndex();
        createCore({ initial, appliedIndex, electionMs: 1000, heartbeatMs: 100, preVote: true, seed: 1 });
        this.view = openStateReader({ ...file, onFailure, recent });
        this.#term = initial.hardState.term;
        this.#last = initial.firstIndex + initial.entries.length - 1;
        this.state.apply(initial.entries.filter(({ index }) => index > appliedIndex));
        this.view.invalidate("auth");
      } catch (error) {
        this.state.close();
        throw error;
      }
    } catch (error) {
      this.log.close();
      throw error;
    }
  }

  /** Appends a batch of commands to the log and applies it to the state. */
  perform(bodies: readonly CommandBody[]): readonly Applied[] {
    const entries = bodies.map((body): Entry => {
      this.#last += 1;
      const data = encodeCommand(
        { origin: memberId, boot: 1, sequence: this.#last },
        body,
        serverCaller,
        compressedValues(body),
      );
      return { index: this.#last, term: this.#term, kind: "command", data };
    });
    const hardState = { term: this.#term, vote: memberId, commit: this.#last };
    this.log.append({ hardState, entries, truncateFrom: undefined, compact: undefined, install: undefined });
    const applied = this.state.apply(entries);
    this.view.invalidate("auth");
    return applied;
  }

  /** Compacts the history and physically deletes the compacted rows. */
  compact(revision: number): void {
    this.perform([{ $case: "compact", value: { revision: BigInt(revision), physical: false } }]);
    while (this.state.compactStep());
  }

  /** Drops the log up to `to`, as after a snapshot. */
  compactLog(to: number): void {
    this.state.makeDurable();
    const { membership } = this.log.initial;
    const nothing = { hardState: undefined, entries: [], truncateFrom: undefined, install: undefined };
    this.log.append({ ...nothing, compact: { to, membership } });
  }

  close(): void {
    this.view.close();
    this.log.close();
    this.state.close();
  }
}
