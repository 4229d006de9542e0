/**
 * Scenarios whose recorded transcript litectl cannot pass unchanged, with the reason for each. They are replayed with the differing texts
 * replaced. A scenario without replacements is skipped.
 */
import type { ServerKind } from "./scenario-lists.js";

/** The reason that a scenario cannot pass as recorded, and the changes that make it pass. */
export interface Difference {
  readonly reason: string;
  /** Text replacements, applied in order. If absent, the scenario is not replayed. */
  readonly replacements?: readonly (readonly [recorded: string, replacement: string])[];
  /** Steps to skip, numbered from 1. */
  readonly skippedSteps?: readonly number[];
}

const noStorageVersion: Difference = {
  reason: "etcd 3.5 has no storage version in Status",
  replacements: [[", <STORAGE_VERSION>, ", ", , "]],
};

const bbolt = (what: string): Difference => ({
  reason: `${what} writes to etcd's bbolt file, which litectl utl can only read, so it exits with code 4`,
});

/** Removes the version line from the output of `snapshot save`, the first step of these scenarios. */
const noServerVersion = ["Server version <SERVER_VERSION>\n", ""] as const;
const noSnapshotVersion = "etcd 3.5 does not send its version with a snapshot";

/** In the `endpoint status` table, the storage version column narrows when its placeholder is removed. */
const narrowerTable = [
  ["┬───────────────────┬───────────┬", "┬─────────────────┬───────────┬"],
  ["┼───────────────────┼───────────┼", "┼─────────────────┼───────────┼"],
  ["┴───────────────────┴───────────┴", "┴─────────────────┴───────────┴"],
  ["│  STORAGE VERSION  │", "│ STORAGE VERSION │"],
  ["│ <STORAGE_VERSION> │", "│                 │"],
] as const;

/** etcdctl ignores the mistake in these steps, and litectl refuses it. */
const refused = (mistake: string, ...skippedSteps: readonly number[]): Difference => ({
  reason: `etcdctl ignores ${mistake} and reports success; litectl fails`,
  replacements: [],
  skippedSteps,
});

const onBothServers: Readonly<Record<string, Difference>> = {
  "endpoint-bad-args": refused("a surplus argument", 1),
  "put-bad-args": refused("the words after the value", 3, 4),
  "unknown-command": refused("an unknown subcommand", 3),
  "utl-version-help": refused("an unknown subcommand", 4),
  "watch-bad-args": refused("all but the first of three keys", 4, 7),
};

const etcd: Readonly<Record<string, Difference>> = {
  ...onBothServers,
  "alarm-nospace": noStorageVersion,
  "downgrade-main": {
    reason:
      "recorded with a development etcd that reports version 3.8; etcd 3.5 returns a three-part version, times out on " +
      "downgrade enable, rejects a cancel with no downgrade in progress and has no downgrade info in Status",
    replacements: [
      ["3.7", "3.4"],
      ["3.5", "3.3"],
      ["3.8", "3.5"],
      ["cluster version 3.5\n", "cluster version 3.5.0\n"],
      ['"version":"3.5"', '"version":"3.5.0"'],
    ],
    skippedSteps: [9, 10, 11, 12, 13, 14, 15, 18],
  },
  "endpoint-mixed-list": {
    reason: "etcd 3.5 has no storage version, quota or downgrade info in Status, and no hash revision in HashKV",
    replacements: [
      [", <STORAGE_VERSION>, ", ", , "],
      [',"storageVersion":"<STORAGE_VERSION>","dbSizeQuota":<DB_QUOTA>,"downgradeInfo":{}', ""],
      ["<HASH>, 1\n", "<HASH>, 0\n"],
    ],
  },
  "endpoint-one-down": {
    reason: "etcd 3.5 has no storage version in Status, and no hash revision in HashKV",
    replacements: [[", <STORAGE_VERSION>, ", ", , "], ["<HASH>, 1\n", "<HASH>, 0\n"], ...narrowerTable],
  },
  "endpoint-quorum-lost": noStorageVersion,
  "member-learner-promote": noStorageVersion,
  "member-list-fields-hex-main": {
    reason: noStorageVersion.reason,
    replacements: [['"StorageVersion" : "<STORAGE_VERSION>"', '"StorageVersion" : ""']],
  },
  "move-leader": noStorageVersion,
  "role-root-main": {
    reason: "etcd 3.5 lists no permissions for the root role",
    replacements: [
      ["\t[, <open ended>\n", ""],
      [',"perm":[{"permType":2,"range_end":"AA=="}]', ""],
    ],
  },
  "snapshot-save": {
    reason: noSnapshotVersion,
    replacements: [noServerVersion],
  },
  "utl-defrag": bbolt("defrag"),
  "utl-hashkv-main": { reason: noSnapshotVersion, replacements: [noServerVersion] },
  "utl-migrate-main": bbolt("migrate"),
  "utl-snapshot-restore-bump": {
    reason: `${noSnapshotVersion}, and cannot start from the litecd data directory that litectl restores`,
    replacements: [noServerVersion],
    skippedSteps: [8, 9, 10, 11, 12],
  },
  "utl-snapshot-restore-three": { reason: noSnapshotVersion, replacements: [noServerVersion] },
  "utl-snapshot-status": {
    reason: `${noSnapshotVersion} or store it in the snapshot`,
    replacements: [
      noServerVersion,
      [", 3.8.0\n", ", \n"],
      ['"version":"3.8.0"', '"version":""'],
      ['"Version" : 3.8.0', '"Version" : '],
      ["   3.8.0 ", "         "],
    ],
  },
  "watch-progress-notify-main": {
    reason: "the server's flag is called --experimental-watch-progress-notify-interval in etcd 3.5",
    replacements: [["--watch-progress-notify", "--experimental-watch-progress-notify"]],
  },
};

const litecd: Readonly<Record<string, Difference>> = {
  ...onBothServers,
  "downgrade-main": {
    reason:
      "recorded with a development etcd that reports version 3.8; litecd is 3.7, so all versions are one minor lower",
    replacements: [
      ["3.7", "3.6"],
      ["3.8", "3.7"],
    ],
  },
  "utl-migrate-main": {
    reason: "recorded with a development etcd that reports version 3.8; litecd's only storage version is 3.7",
    replacements: [["3.8", "3.7"]],
  },
  "utl-snapshot-status": {
    reason: "recorded with a development etcd that reports version 3.8; litecd's storage version is 3.7",
    replacements: [["3.8.0", "3.7.0"]],
  },
};

/** Known differences by server and scenario. None of these scenarios may also be listed in scenarios.json. */
export const differences: Readonly<Record<ServerKind, Readonly<Record<string, Difference>>>> = { etcd, litecd };
