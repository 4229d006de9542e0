/** Mistakes about what a disk keeps, and about what a client may believe, as changes of our source; see mutations.ts. */
import type { Mutation } from "./mutations.js";

/** The sync before the pointer moves would hide an export that was not synced. */
const noFinalSync = { file: "src/server/workers/inline.ts", find: "this.copy?.makeDurable()", replace: "undefined" };

export const diskMutations: readonly Mutation[] = [
  {
    name: "empty-disk-begins",
    finds: ["empty disk"],
    seeds: 5,
    finder: 2,
    minutes: 2,
    bug: "a member that has lost its data begins anew under its old id, and forgets its votes",
    only: ["emptyDisk"],
    patches: [
      {
        file: "src/server/config/bootstrap-checks.ts",
        find: "return clientUrls.length > 0 ?",
        replace: "return clientUrls.length < 0 ?",
      },
    ],
  },
  {
    name: "name-not-synced",
    finds: ["failure"],
    seeds: 15,
    finder: 12,
    minutes: 2,
    bug: "the pointer names a file whose name in the directory was never synced",
    only: ["defrag", "power", "cutWrite"],
    patches: [
      {
        file: "src/server/state/store.ts",
        find: "this.#database.writeCopy(() => syncDirectory(dirname(path)));",
        replace: "dirname(path);",
      },
      noFinalSync,
    ],
  },
  {
    name: "copy-not-synced",
    finds: ["failure", "state machine", "invariant"],
    seeds: 5,
    finder: 2,
    minutes: 2,
    bug: "the pointer names a file whose bytes were never synced",
    only: ["defrag", "power", "cutWrite"],
    patches: [
      { file: "src/server/state/store.ts", find: "this.#database.writeCopy(() => syncFile(path));", replace: "" },
      noFinalSync,
    ],
  },
  {
    name: "lock-not-looked-again",
    finds: ["lock lost", "lock two holders"],
    seeds: 5,
    minutes: 2,
    bug: "who waited for a lock does not look whether its own key is still there (Jepsen 2020)",
    patches: [
      {
        file: "test/sim/clients/lock-client.ts",
        find: "if (own.kvs.length === 0) {",
        replace: "if (own.kvs.length < 0) {",
      },
    ],
  },
];
