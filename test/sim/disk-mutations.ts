/** Mutations that plant durability bugs and a lock-client bug. See mutations.ts. */
import type { Mutation } from "./mutations.js";

/** Removes the fsync before the state file pointer is switched, which would otherwise hide an unsynced export. */
const noFinalSync = {
  file: "src/server/workers/storage-work.ts",
  find: "this.copy?.makeDurable(pace)",
  replace: "undefined",
};

export const diskMutations: readonly Mutation[] = [
  {
    name: "empty-disk-begins",
    finds: ["empty disk"],
    seeds: 30,
    finder: 6,
    minutes: 2,
    bug: "a member that lost its data bootstraps again under its old ID and forgets its votes",
    only: ["emptyDisk"],
    patches: [
      {
        file: "src/server/config/bootstrap-checks.ts",
        find: "known.clientUrls.length > 0 ?",
        replace: "known.clientUrls.length < 0 ?",
      },
    ],
  },
  {
    name: "lost-entries-not-synced",
    finds: ["rolled-back disk"],
    seeds: 10,
    finder: 2,
    minutes: 1,
    bug: "a member with a rolled-back disk forgets the loss in a power failure, and a later leader accepts it",
    only: ["rollback"],
    patches: [{ file: "src/server/member/lost-entries-record.ts", find: "syncDirectory(place.dir);", replace: "" }],
  },
  {
    name: "name-not-synced",
    finds: ["failure", "invariant"],
    seeds: 60,
    finder: 2,
    minutes: 2,
    bug: "the state file pointer refers to a file whose directory entry was never synced",
    only: ["defrag", "power", "cutWrite"],
    patches: [
      {
        file: "src/server/state/file/state-file-connection.ts",
        find: "this.#database.writeCopy(() => syncDirectory(dirname(path)));",
        replace: "dirname(path);",
      },
      noFinalSync,
    ],
  },
  {
    name: "copy-not-synced",
    finds: ["failure", "state machine", "invariant"],
    seeds: 60,
    finder: 12,
    minutes: 2,
    bug: "the state file pointer refers to a file whose contents were never synced",
    only: ["defrag", "power", "cutWrite"],
    patches: [
      {
        file: "src/server/state/file/state-file-connection.ts",
        find: "this.#database.writeCopy(() => syncFile(path));",
        replace: "",
      },
      noFinalSync,
    ],
  },
  {
    name: "change-commit-not-stored",
    finds: ["changes"],
    seeds: 55,
    finder: 11,
    minutes: 2,
    bug: "a write of entries omits the commit index although a membership change was committed since the index was stored",
    only: ["learner", "replace", "crash"],
    patches: [
      {
        file: "src/server/raft/core.ts",
        find: "voteChanged || this.#state.changeIndex > this.#savedCommit;",
        replace: "voteChanged || (this.#state.changeIndex > this.#savedCommit && !log.dirty);",
      },
    ],
  },
  {
    name: "lock-not-looked-again",
    finds: ["lock lost", "lock two holders"],
    seeds: 5,
    minutes: 2,
    bug: "a client that waited for a lock does not check that its own key still exists (Jepsen 2020)",
    patches: [
      {
        file: "test/sim/clients/lock-client.ts",
        find: "if (own.kvs.length === 0) {",
        replace: "if (own.kvs.length < 0) {",
      },
    ],
  },
];
