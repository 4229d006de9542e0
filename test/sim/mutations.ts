/**
 * Mutations: source patches that plant bugs from etcd's history and common Raft mistakes. Some seed must find each of them, which shows
 * that the simulator's checks can fail.
 */
import type { FaultKind } from "./cluster/nemesis.js";
import { diskMutations } from "./disk-mutations.js";
import { joinMutations } from "./join-mutations.js";
import { stateMutations } from "./state-mutations.js";

export interface Patch {
  /** Path relative to the package root. */
  readonly file: string;
  /** Must occur exactly once. */
  readonly find: string;
  readonly replace: string;
}

export interface Mutation {
  readonly name: string;
  /** Describes the bug, with the etcd issue number if there is one. */
  readonly bug: string;
  /** The checks that may detect the bug. A run that fails in any other way does not count. */
  readonly finds: readonly string[];
  /** The bug must be found in seeds 1 to `seeds`, each simulating `minutes` minutes. Leave room: any change can move the finder. */
  readonly seeds: number;
  /** A seed that currently finds the bug, which is tried first. Defaults to 1. */
  readonly finder?: number;
  readonly minutes: number;
  /** Restricts the faults to those that trigger the bug, if finding it with all faults would take too many seeds. */
  readonly only?: readonly FaultKind[];
  /** Whether the bug needs the `--join` scenario. The run then has no clients, which makes it faster. */
  readonly join?: boolean;
  readonly patches: readonly Patch[];
}

export const mutations: readonly Mutation[] = [
  {
    name: "ack-before-durable",
    finds: ["quorum durability", "durability"],
    seeds: 3,
    minutes: 2,
    bug: "an entry counts towards the quorum and is acknowledged before it is durable (etcd 14370)",
    patches: [
      {
        file: "src/server/replica/raft-driver.ts",
        find: "this.writes.push(write);",
        replace: "this.writes.push(write); if (append.install === undefined) this.finished(write);",
      },
    ],
  },
  {
    name: "times-of-another-term",
    finds: ["state hash"],
    seeds: 40,
    finder: 4,
    minutes: 2,
    only: ["crashAll"],
    bug: "a restarted member forgets which revisions are still waiting for a timestamp from their term",
    patches: [
      {
        file: "src/server/state/time/timestamp-recorder.ts",
        find: 'if (waitingFrom !== this.#waitingFrom) meta.putNumber("time_waiting", waitingFrom);',
        replace: "",
      },
    ],
  },
  {
    name: "applied-index-apart",
    finds: ["state machine", "failure"],
    seeds: 5,
    minutes: 2,
    bug: "the applied index is not stored atomically with the state (etcd 13766)",
    patches: [
      {
        file: "src/server/state/counters.ts",
        find: 'meta.putNumber("applied_index", appliedIndex);',
        replace: 'if (appliedIndex % 3 === 0) meta.putNumber("applied_index", appliedIndex);',
      },
    ],
  },
  {
    name: "read-answer-for-another",
    finds: ["stale read"],
    seeds: 200,
    finder: 4,
    minutes: 3,
    bug: "the response to an earlier ReadIndex request is used for a later one (etcd 20418)",
    only: ["pause", "split", "reorder"],
    patches: [
      {
        file: "src/server/replica/linearizable-reads.ts",
        find: "round.index ??= index;",
        replace: "for (const other of this.rounds) other.index ??= index;",
      },
    ],
  },
  {
    name: "read-without-quorum",
    finds: ["stale read"],
    seeds: 20,
    finder: 2,
    minutes: 3,
    bug: "a leader serves reads without confirming its leadership (Jepsen 2014)",
    only: ["island", "pause"],
    patches: [
      {
        file: "src/server/raft/read-index.ts",
        find: "if (!state.isAlone) sendHeartbeats(state);",
        replace:
          "if (state.role === 'leader') { for (const read of reads.round.reads) completeRead(state, read, reads.round.index); reads.round = undefined; }",
      },
    ],
  },
  {
    name: "read-before-first-commit",
    finds: ["stale read"],
    seeds: 120,
    finder: 4,
    minutes: 2,
    bug: "a new leader serves reads before it has committed an entry in its term (etcd 14258)",
    only: ["delay", "crashAll", "reorder", "loss"],
    patches: [
      { file: "src/server/raft/read-index.ts", find: "|| !state.committedInTerm) return;", replace: ") return;" },
    ],
  },
  {
    name: "stale-leader-revokes",
    finds: ["lease early", "state machine"],
    seeds: 10,
    finder: 2,
    minutes: 3,
    bug: "a stalled leader revokes leases that its successor has renewed (etcd 15247)",
    patches: [
      {
        file: "src/server/state/state-machine.ts",
        find: "if (onlyInTerm !== 0n && onlyInTerm !== BigInt(term)) return false;",
        replace: "",
      },
      {
        file: "src/server/replica/replica.ts",
        find: 'if (this.options.core.role !== "leader") throw new WireError(status.NotLeader);',
        replace: "",
      },
      {
        file: "src/server/replica/replica.ts",
        find: 'this.submit(body, "here", own)',
        replace: 'this.submit(body, "anywhere", own)',
      },
      {
        file: "src/server/replica/replica.ts",
        find: 'if (change.role !== "leader") leases.demote();',
        replace: "",
      },
    ],
  },
  {
    name: "watch-after-snapshot",
    finds: ["watch reliable", "watch resumable"],
    seeds: 45,
    finder: 9,
    minutes: 3,
    bug: "a watcher does not resume from its own revision after a snapshot is installed (etcd 15271)",
    only: ["island", "hostDown", "pause"],
    patches: [
      {
        file: "src/server/watch/stream.ts",
        find: "if (watcher.next <= head) this.fallBehind(watcher, watcher.next);",
        replace: "watcher.next = head + 1;",
      },
    ],
  },
  {
    name: "progress-ahead",
    finds: ["watch reliable", "watch bookmarkable"],
    seeds: 5,
    minutes: 2,
    bug: "a progress notification is sent before the events that it covers (etcd 15220)",
    patches: [
      {
        file: "src/server/watch/stream.ts",
        find: "if (this.watchers.size === 0 || this.behindWatchers.size > 0) return;",
        replace: "if (this.watchers.size === 0) return;",
      },
      {
        file: "src/server/watch/stream.ts",
        find: "for (const watcher of this.watchers.values()) if (!isUpToDate(watcher, revision)) return;",
        replace: "",
      },
    ],
  },
  {
    name: "slow-watcher-loses",
    finds: ["watch reliable", "watch resumable"],
    seeds: 5,
    minutes: 2,
    bug: "a watcher whose queue is full loses events (etcd 17529)",
    patches: [
      {
        file: "src/server/watch/stream.ts",
        find: "this.fallBehind(watcher, revision);\n      return;",
        replace: "this.fallBehind(watcher, revision + 1); return;",
      },
    ],
  },
  {
    name: "revision-goes-back",
    finds: ["failure", "state machine", "invariant"],
    seeds: 10,
    minutes: 3,
    bug: "after a crash the revision is lower than one that was acknowledged (etcd 17780)",
    patches: [
      {
        file: "src/server/state/counters.ts",
        find: "if (revision !== this.#saved.revision) meta",
        replace: "if (revision !== this.#saved.revision && revision % 4 !== 0) meta",
      },
    ],
  },
  {
    name: "compaction-drops-tombstone",
    finds: ["watch reliable", "watch resumable"],
    seeds: 10,
    finder: 2,
    minutes: 3,
    bug: "compaction removes a tombstone at the compaction revision (etcd 18089, 19179)",
    only: ["compact"],
    patches: [
      {
        file: "src/server/state/kv/compaction-step.ts",
        find: "smaller(last + 1n, revisionId(compactRevision, 0))",
        replace: "last + 1n",
      },
    ],
  },
  {
    name: "future-watch-gets-old",
    finds: ["invariant", "watch resumable"],
    seeds: 5,
    minutes: 2,
    bug: "a watch that starts in the future gets older events (etcd 20221)",
    patches: [{ file: "src/server/watch/delivery.ts", find: "if (revision < watcher.next) continue;", replace: "" }],
  },
  {
    name: "defragment-while-applying",
    finds: ["invariant", "state machine"],
    seeds: 30,
    finder: 6,
    minutes: 2,
    bug: "entries applied during defragmentation are lost, or the revision differs afterwards (etcd 14685)",
    only: ["defrag"],
    patches: [
      {
        file: "src/server/maintenance/copy-catch-up.ts",
        find: "const resume = await pauseApplying();",
        replace: "const resume = () => undefined;",
      },
    ],
  },
  {
    name: "defragment-log-discarded",
    finds: ["invariant"],
    seeds: 10,
    minutes: 2,
    bug: "raft.db is compacted although a defragmentation still has to read the entries",
    only: ["defrag"],
    patches: [
      {
        file: "src/server/replica/replica.ts",
        find: "this.createDriver(retainedLog);",
        replace: "this.createDriver(options.log);",
      },
    ],
  },
  {
    name: "defragment-forgets",
    finds: ["invariant", "state machine", "failure"],
    seeds: 10,
    minutes: 2,
    bug: "the defragmented copy is assumed to contain entries that were applied while it was written",
    only: ["defrag", "crash"],
    patches: [
      {
        file: "src/server/maintenance/defragmentation.ts",
        find: "return copied.appliedIndex;",
        replace: "return this.options.core.appliedIndex;",
      },
    ],
  },
  {
    name: "commit-older-term",
    finds: ["commit rule"],
    seeds: 20,
    finder: 4,
    minutes: 3,
    bug: "a leader commits entries of earlier terms by counting replicas (thesis 3.6.2)",
    only: ["crash", "island", "oneWayCut"],
    patches: [
      {
        file: "src/server/raft/replication.ts",
        find: "if (reached <= log.commit || log.term(reached) !== state.term) return;",
        replace: "if (reached <= log.commit) return;",
      },
    ],
  },
  {
    name: "vote-not-durable",
    finds: ["one vote", "election safety"],
    seeds: 10,
    finder: 2,
    minutes: 3,
    bug: "the vote is lost in a crash, so a member votes twice in a term",
    patches: [
      {
        file: "src/server/raft/core.ts",
        find: "return { term: this.#savedTerm, vote: this.#savedVote, commit };",
        replace: "return { term: this.#savedTerm, vote: undefined, commit };",
      },
    ],
  },
  {
    name: "vote-for-shorter-log",
    finds: ["leader completeness", "invariant"],
    seeds: 25,
    finder: 6,
    minutes: 2,
    only: ["crashAll", "delay", "reorder", "loss"],
    bug: "a member votes for a candidate whose log is behind its own (thesis 3.6.1)",
    patches: [
      {
        file: "src/server/raft/election.ts",
        find: "return request.lastIndex >= state.log.lastIndex;",
        replace: "return true;",
      },
      {
        file: "src/server/raft/election.ts",
        find: "if (request.lastTerm !== state.log.lastTerm) return request.lastTerm > state.log.lastTerm;",
        replace: "",
      },
    ],
  },
  {
    name: "learner-counts",
    finds: ["quorum durability"],
    seeds: 60,
    finder: 12,
    minutes: 3,
    bug: "a learner counts towards the commit quorum",
    patches: [
      {
        file: "src/server/raft/replication.ts",
        find: "return state.membership.voters.map((voter) =>",
        replace: "return [...state.membership.voters, ...state.membership.learners].map((voter) =>",
      },
    ],
  },
  {
    name: "two-changes",
    finds: ["changes", "invariant", "quorum durability", "state machine"],
    seeds: 185,
    finder: 23,
    minutes: 3,
    bug: "a membership change is proposed while another one is pending (Ongaro 2015)",
    only: ["learner", "replace", "delay"],
    patches: [
      {
        file: "src/server/raft/proposals.ts",
        find: 'if (isChangePending(state)) return "changePending";',
        replace: "",
      },
      {
        file: "src/server/raft/proposals.ts",
        find: 'return log.lastChange > log.applied || (state.role === "leader" && state.noopIndex > log.applied);',
        replace: "return log.lastChange < 0;",
      },
    ],
  },
  {
    name: "log-beyond-durable",
    finds: ["invariant", "failure"],
    seeds: 5,
    minutes: 3,
    bug: "the log is compacted up to the applied index instead of the state file's durable index",
    patches: [
      {
        file: "src/server/replica/log-compaction.ts",
        find: "state.makeDurable((durableIndex) => {",
        replace: "((done: (index: number) => void) => done(Number.MAX_SAFE_INTEGER))((durableIndex) => {",
      },
    ],
  },
  {
    name: "forwarded-twice",
    finds: ["exactly once"],
    seeds: 60,
    finder: 12,
    minutes: 3,
    bug: "a forwarded proposal that arrives twice is appended twice",
    patches: [
      {
        file: "src/server/raft/proposals.ts",
        find: 'if (state.role !== "leader" || !isNew(state, message)) return;',
        replace: 'if (state.role !== "leader") return;',
      },
    ],
  },
  {
    name: "decided-alone",
    finds: ["state machine safety"],
    seeds: 10,
    finder: 2,
    minutes: 3,
    bug: "a leader applies entries that only it has stored, although there are other voters",
    patches: [
      {
        file: "src/server/raft/core.ts",
        find: 'role === "leader" && isAlone &&',
        replace: 'role === "leader" &&',
      },
    ],
  },
  {
    name: "renew-expired",
    finds: ["lease early"],
    seeds: 20,
    finder: 10,
    minutes: 3,
    only: ["slowDisk"],
    bug: "a lease is renewed while its revocation is in flight (etcd 20615)",
    patches: [
      {
        file: "src/server/replica/leases/lease-expiry.ts",
        find: "return lease !== undefined && this.isExpired(lease);",
        replace: "return lease !== undefined && lease.ttlSeconds < 0;",
      },
      {
        file: "src/server/replica/leases/lease-expiry.ts",
        find: "if (lease === undefined || this.isExpired(lease)) return undefined;",
        replace: "if (lease === undefined) return undefined;",
      },
    ],
  },
  {
    name: "lost-tail-unnoticed",
    finds: ["quorum durability", "leader completeness", "invariant", "log gap"],
    seeds: 20,
    finder: 4,
    minutes: 3,
    bug: "a log that lost its last entries is accepted as complete",
    patches: [
      {
        file: "src/server/raft-log/log-store.ts",
        find: "this.#assertComplete(recorded);",
        replace: "",
      },
    ],
  },
  {
    name: "rot-unnoticed",
    finds: ["read", "state hash", "state machine", "write answer", "watch reliable", "crash"],
    seeds: 20,
    finder: 4,
    minutes: 3,
    bug: "a revision with a wrong checksum is served",
    only: ["stateRot", "pause", "crash"],
    patches: [
      {
        file: "src/server/state/kv/revision-table.ts",
        find: "if (crc !== revisionChecksum(id, previous, deleted, pairChecksum(kv)))",
        replace: "if (crc < 0)",
      },
    ],
  },
  {
    name: "emptied-member-votes",
    finds: ["empty disk", "durability", "write answer"],
    seeds: 20,
    finder: 2,
    minutes: 2,
    bug: "a member that lost its disk takes part again if no peer responded during its bootstrap",
    only: ["emptyDisk", "crash"],
    patches: [
      {
        file: "src/server/replica/lost-entries.ts",
        find: "core.stableIndex > bootstrapIndex",
        replace: "core.stableIndex >= 0",
      },
    ],
  },
  ...stateMutations,
  ...diskMutations,
  ...joinMutations,
];
