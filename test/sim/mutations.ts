/**
 * Real bugs of etcd's history, and mistakes that every Raft is at risk of, as changes of our source. Each must be found by
 * some seed: a checker that cannot fail proves nothing.
 */
import type { FaultKind } from "./cluster/nemesis.js";
import { diskMutations } from "./disk-mutations.js";

export interface Patch {
  /** Path from the package's root. */
  readonly file: string;
  /** Must occur exactly once. */
  readonly find: string;
  readonly replace: string;
}

export interface Mutation {
  readonly name: string;
  /** What it stands for, with the number of etcd's issue if there is one. */
  readonly bug: string;
  /** Which checks may find it; a run that breaks in any other way proves nothing. */
  readonly finds: readonly string[];
  /** It is found within so many seeds, from 1 on, of so many simulated minutes. */
  readonly seeds: number;
  /** The seed that finds it as the code is now, which is tried first; 1 if absent. */
  readonly finder?: number;
  readonly minutes: number;
  /** Faults that lead to it, for what would take too many seeds with all of them. */
  readonly only?: readonly FaultKind[];
  readonly patches: readonly Patch[];
}

export const mutations: readonly Mutation[] = [
  {
    name: "ack-before-durable",
    finds: ["quorum durability", "durability"],
    seeds: 3,
    minutes: 2,
    bug: "an entry counts and is answered before it is on disk (etcd 14370)",
    patches: [
      {
        file: "src/server/replica/turn.ts",
        find: "this.writes.push(write);",
        replace: "this.writes.push(write); if (append.install === undefined) this.finished(write);",
      },
    ],
  },
  {
    name: "times-of-another-term",
    finds: ["state hash"],
    seeds: 40,
    finder: 38,
    minutes: 2,
    bug: "a member that was restarted does not know which revisions wait for the time of their term",
    patches: [
      {
        file: "src/server/state/times.ts",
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
    bug: "the applied index is not stored with what it describes (etcd 13766)",
    patches: [
      {
        file: "src/server/state/counters.ts",
        find: 'meta.putNumber("applied_index", this.appliedIndex);',
        replace: 'if (this.appliedIndex % 3 === 0) meta.putNumber("applied_index", this.appliedIndex);',
      },
    ],
  },
  {
    name: "read-answer-for-another",
    finds: ["stale read"],
    seeds: 40,
    finder: 19,
    minutes: 3,
    bug: "an answer to an earlier read request is taken for a later one (etcd 20418)",
    only: ["pause", "split", "reorder"],
    patches: [
      {
        file: "src/server/replica/reads.ts",
        find: "if (round !== undefined) round.index ??= index;",
        replace: "if (round !== undefined) for (const other of this.rounds) other.index ??= index;",
      },
    ],
  },
  {
    name: "read-without-quorum",
    finds: ["stale read"],
    seeds: 20,
    finder: 2,
    minutes: 3,
    bug: "a leader answers reads without asking whether it still leads (Jepsen 2014)",
    only: ["island", "pause"],
    patches: [
      {
        file: "src/server/raft/reads.ts",
        find: "if (state.isAlone) confirmReads(state);",
        replace:
          "if (state.role === 'leader') { for (const read of reads.round.reads) answer(state, read, reads.round.index); reads.round = undefined; }",
      },
    ],
  },
  {
    name: "read-before-first-commit",
    finds: ["stale read"],
    seeds: 10,
    finder: 2,
    minutes: 3,
    bug: "a new leader answers reads before it has committed in its term (etcd 14258)",
    only: ["delay", "crashAll", "bridge", "reorder"],
    patches: [{ file: "src/server/raft/reads.ts", find: "|| !state.committedInTerm) return;", replace: ") return;" }],
  },
  {
    name: "stale-leader-revokes",
    finds: ["lease early", "state machine"],
    seeds: 10,
    finder: 2,
    minutes: 3,
    bug: "a leader that was stalled revokes leases that its successor has renewed (etcd 15247)",
    patches: [
      {
        file: "src/server/state/machine.ts",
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
    seeds: 30,
    finder: 9,
    minutes: 3,
    bug: "a watcher does not go on from its own revision after a snapshot was installed (etcd 15271)",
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
    bug: "progress is told before the events that it covers (etcd 15220)",
    patches: [
      {
        file: "src/server/watch/stream.ts",
        find: "if (this.watchers.size === 0 || this.behind) return;",
        replace: "if (this.watchers.size === 0) return;",
      },
      {
        file: "src/server/watch/stream.ts",
        find: "for (const watcher of this.watchers.values()) if (!reached(watcher, revision)) return;",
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
        find: "this.fallBehind(watcher, revision);",
        replace: "this.fallBehind(watcher, revision + 1);",
      },
    ],
  },
  {
    name: "revision-goes-back",
    finds: ["failure", "state machine", "invariant"],
    seeds: 10,
    minutes: 3,
    bug: "after a crash the revision is older than what was acknowledged (etcd 17780)",
    patches: [
      {
        file: "src/server/state/counters.ts",
        find: "if (this.revision !== before.revision) meta",
        replace: "if (this.revision !== before.revision && this.revision % 4 !== 0) meta",
      },
    ],
  },
  {
    name: "compaction-drops-tombstone",
    finds: ["watch reliable", "watch resumable"],
    seeds: 10,
    minutes: 3,
    bug: "compaction deletes the deletion at the compact revision itself (etcd 18089, 19179)",
    only: ["compact"],
    patches: [
      {
        file: "src/server/state/compact.ts",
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
    finder: 26,
    minutes: 3,
    bug: "what is applied while the file is rewritten is lost, or the revision differs afterwards (etcd 14685)",
    patches: [
      {
        file: "src/server/replica/maintenance.ts",
        find: "const resume = await pauseApply();",
        replace: "const resume = () => undefined;",
      },
    ],
  },
  {
    name: "defragment-forgets",
    finds: ["invariant", "state machine", "failure"],
    seeds: 10,
    minutes: 2,
    bug: "the copy is taken for one that holds what was applied while it was written",
    only: ["defrag", "crash"],
    patches: [
      {
        file: "src/server/replica/maintenance.ts",
        find: "return copied.appliedIndex;",
        replace: "return this.options.core.appliedIndex;",
      },
    ],
  },
  {
    name: "commit-older-term",
    finds: ["commit rule"],
    seeds: 10,
    finder: 4,
    minutes: 3,
    bug: "a leader commits entries of earlier terms by counting (thesis 3.6.2)",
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
    bug: "the vote is forgotten in a crash, so that a member votes twice in a term",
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
    seeds: 15,
    finder: 2,
    minutes: 3,
    bug: "a vote goes to a candidate whose log is behind (thesis 3.6.1)",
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
    seeds: 20,
    finder: 4,
    minutes: 3,
    bug: "a learner counts in the quorum that commits",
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
    seeds: 60,
    minutes: 3,
    bug: "a change of the membership is proposed while another one is under way (Ongaro 2015)",
    only: ["learner", "replace", "delay"],
    patches: [
      {
        file: "src/server/raft/messages.ts",
        find: 'if (isChangePending(state)) return "changePending";',
        replace: "",
      },
      {
        file: "src/server/raft/messages.ts",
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
    bug: "the log is dropped up to what is applied and not up to what the state file holds durably",
    patches: [
      {
        file: "src/server/replica/compaction.ts",
        find: "state.makeDurable((durableIndex) => {",
        replace: "((done: (index: number) => void) => done(Number.MAX_SAFE_INTEGER))((durableIndex) => {",
      },
    ],
  },
  {
    name: "forwarded-twice",
    finds: ["exactly once"],
    seeds: 15,
    finder: 12,
    minutes: 3,
    bug: "a forwarded proposal that arrives twice is appended twice",
    patches: [
      {
        file: "src/server/raft/messages.ts",
        find: 'if (state.role !== "leader" || !isNew(state, message)) return;',
        replace: 'if (state.role !== "leader") return;',
      },
    ],
  },
  {
    name: "decided-alone",
    finds: ["state machine safety"],
    seeds: 5,
    finder: 2,
    minutes: 3,
    bug: "a leader applies what is on its own disk alone, although others have a vote",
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
    minutes: 3,
    only: ["slowDisk"],
    bug: "a lease whose revocation is under way is renewed all the same (etcd 20615)",
    patches: [
      {
        file: "src/server/replica/lease-expiry.ts",
        find: "if (lease === undefined || !this.isExpired(lease)) return this.renewRunning(id);",
        replace: "if (lease === undefined || lease.ttlSeconds >= 0) return this.renewRunning(id);",
      },
      {
        file: "src/server/replica/lease-expiry.ts",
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
    bug: "a log that lost its end is believed",
    patches: [
      {
        file: "src/server/raft-log/log-store.ts",
        find: "this.#assertComplete(this.#sentinel.read());",
        replace: "this.#sentinel.read();",
      },
    ],
  },
  {
    name: "rot-unnoticed",
    finds: ["read", "state hash", "state machine", "write answer", "watch reliable", "crash"],
    seeds: 15,
    finder: 2,
    minutes: 3,
    bug: "a revision with a wrong checksum is served",
    only: ["stateRot", "pause", "crash"],
    patches: [
      {
        file: "src/server/state/revisions.ts",
        find: "if (crc !== revisionChecksum(id, previous, deleted, pairChecksum(kv)))",
        replace: "if (crc < 0)",
      },
    ],
  },
  {
    name: "young-key-lost",
    finds: ["state machine"],
    seeds: 3,
    minutes: 2,
    bug: "a new key of a large store is dropped when it is to be moved",
    patches: [{ file: "src/server/state/keys.ts", find: "this.#move.run(this.#moved, last);", replace: "" }],
  },
  {
    name: "gap-not-filled",
    finds: ["failure"],
    seeds: 3,
    minutes: 2,
    bug: "a new key still counts as missing for the next write",
    patches: [{ file: "src/server/state/keys.ts", find: "this.#gaps.fill(keyText(key));", replace: "" }],
  },
  ...diskMutations,
];
