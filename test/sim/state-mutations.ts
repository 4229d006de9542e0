/** Mutations that plant bugs in the lagging key index and in the group commit of the state. See mutations.ts. */
import type { Mutation } from "./mutations.js";

const writer = "src/server/state/index/writer.ts";
const connection = "src/server/state/file/state-file-connection.ts";

export const stateMutations: readonly Mutation[] = [
  {
    name: "merge-skips-key",
    finds: ["key index", "state machine"],
    seeds: 3,
    minutes: 1,
    bug: "a merge does not write the last key of the memtable to the key index",
    only: [],
    patches: [
      {
        file: writer,
        find: "changes.push({ key, row: table.row(",
        replace: "if (table.keys.next(this.#mergeNode) !== 0) changes.push({ key, row: table.row(",
      },
    ],
  },
  {
    name: "gap-not-filled",
    finds: ["failure", "key index", "state machine"],
    seeds: 3,
    minutes: 1,
    bug: "a merged key is still cached as missing at the next write",
    only: [],
    patches: [
      {
        file: "src/server/state/index/key-table.ts",
        find: "this.#gaps.fill(keyText(first.key), keyText(last.key));",
        replace: "",
      },
    ],
  },
  {
    name: "watermark-ahead",
    finds: ["key index", "failure"],
    seeds: 5,
    minutes: 1,
    bug: "the stored watermark advances when a merge starts instead of when it finishes",
    only: ["crash"],
    patches: [
      {
        file: writer,
        find: "{ indexedRevision: this.#indexedRevision, merge }, changeCount)",
        replace:
          "{ indexedRevision: merge?.revision ?? this.#indexedRevision, merge: undefined }, active?.changeCount ?? 0)",
      },
    ],
  },
  {
    name: "merge-position-not-stored",
    finds: ["key index", "failure"],
    seeds: 5,
    minutes: 1,
    bug: "the position of a merge is not stored with the rows that it wrote",
    only: ["crash"],
    patches: [
      {
        file: "src/server/state/index/index-lag.ts",
        find: 'meta.putOrRemove("merge_key", lag?.merge?.key);',
        replace: 'meta.putOrRemove("merge_key", undefined);',
      },
    ],
  },
  {
    name: "compaction-passes-watermark",
    finds: ["key index", "failure"],
    seeds: 5,
    minutes: 1,
    bug: "physical compaction deletes changes that the key index does not include yet",
    only: ["compact"],
    patches: [
      {
        file: "src/server/state/kv/compaction-step.ts",
        find: "store.writer.indexedRevision < compactRevision",
        replace: "store.writer.indexedRevision < 0",
      },
    ],
  },
  {
    name: "tail-not-rebuilt",
    finds: ["key index", "failure"],
    seeds: 3,
    minutes: 1,
    bug: "the active memtable is not rebuilt from the history after a crash",
    only: ["crash"],
    patches: [
      {
        file: writer,
        find: 'changesBetween(revisions, activeFrom, meta.number("revision") ?? 1)',
        replace: "changesBetween(revisions, activeFrom, activeFrom)",
      },
    ],
  },
  {
    name: "overflow-unmerged",
    finds: ["key index", "state machine", "failure"],
    seeds: 15,
    finder: 3,
    minutes: 1,
    bug: "a change that does not fit in the memtable goes to the key index, where the memtable's older change hides it",
    only: [],
    patches: [
      { file: writer, find: "this.mergeAll();\n      this.#isDirect = true;", replace: "this.#isDirect = true;" },
    ],
  },
  {
    name: "log-beyond-commit",
    finds: ["durability"],
    seeds: 5,
    minutes: 1,
    bug: "the log is compacted up to entries that are still in the state's open transaction",
    only: [],
    patches: [
      {
        file: "src/server/state/file/open-state.ts",
        find: "this.#store.writeDurably(() => this.#store.tables.meta.putNumber(",
        replace:
          "if (this.walFrames() !== undefined) this.#store.writeDurably(() => this.#store.tables.meta.putNumber(",
      },
    ],
  },
  {
    name: "export-unmerged",
    finds: ["key index"],
    seeds: 3,
    minutes: 1,
    bug: "an exported copy has a lagging key index",
    only: ["defrag"],
    patches: [{ file: connection, find: "finishStateFile(path, (copy) => {", replace: "void ((copy) => {" }],
  },
  {
    name: "close-unmerged",
    finds: ["key index"],
    seeds: 3,
    minutes: 1,
    bug: "a clean stop leaves a lagging key index",
    only: ["rolling"],
    patches: [{ file: connection, find: "this.#access.finish();", replace: "this.#access.commit();" }],
  },
];
