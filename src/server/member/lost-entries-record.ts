/**
 * The record that a member has lost log entries that it had acknowledged. Only the leader that received the acknowledgements can show the
 * loss. A later leader would accept the member, whose vote could then elect a leader that lacks committed entries.
 * The same holds for a member that was emptied, which only the peers that remember its earlier run can show.
 * A process that has run beside another with the same member id (peer/address-book.ts) lacks whatever that one acknowledged.
 * A member that has committed entries which the leader lacks is recorded too, because the leader's next snapshot would overwrite them.
 *
 * The record is the existence of a file, so a torn write or a full disk cannot invalidate it. The file's text is for the operator.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorMessage } from "../../base/error-values.js";
import { syncDirectory, syncFile } from "../sqlite/data-directory-files.js";
import { StorageFailure } from "../sqlite/storage-errors.js";

/** The causes, which are also the names of their files. */
const causes = ["entries-lost", "emptied", "copied", "ahead-of-leader"] as const;
/** A leader that is behind a follower needs no record. Its disk may be intact, and the decision depends on the follower's data. */
type Cause = (typeof causes)[number] | "behind-follower";

export interface MemberPlace {
  /** The `member` directory inside the data directory. */
  readonly dir: string;
  readonly memberId: bigint;
  /** Whether the cluster was created with `litecd init`. */
  readonly isManaged: boolean;
}

/** Records the loss durably. Returns the error with which the member must stop, even if the record could not be written. */
export function recordLostEntries(place: MemberPlace, cause: Cause, evidence: string): StorageFailure {
  if (cause === "behind-follower") return failure(place, cause, evidence);
  const path = join(place.dir, cause);
  try {
    writeFileSync(path, Buffer.from(`${evidence}\n`), { mode: 0o600 });
    syncFile(path);
    syncDirectory(place.dir);
    return failure(place, cause, evidence);
  } catch (error) {
    return failure(
      place,
      cause,
      `${evidence}; do not restart it, because recording this failed: ${errorMessage(error)}`,
    );
  }
}

/** Throws StorageFailure `lostTail` if an earlier start has recorded a loss. */
export function assertNoLostEntries(place: MemberPlace): void {
  const cause = causes.find((file) => existsSync(join(place.dir, file)));
  if (cause !== undefined) throw failure(place, cause, `recorded in ${join(place.dir, cause)}`);
}

/** Deletes the record. Only for a forced new cluster or a new id, so that no other member relies on what this member acknowledged. */
export function clearLostEntries(dir: string): void {
  for (const file of causes) rmSync(join(dir, file), { force: true });
  syncDirectory(dir);
}

function failure({ memberId, isManaged }: MemberPlace, cause: Cause, evidence: string): StorageFailure {
  const how = isManaged
    ? "empty its data directory and run 'litecd join' again"
    : `run 'litectl member remove ${memberId.toString(16)}' and 'litectl member add', ` +
      "then start it on an empty data directory with --initial-cluster-state existing";
  if (cause === "emptied")
    return new StorageFailure(
      "lostTail",
      `member ${memberId.toString(16)} has already been bootstrapped, but its data is missing (${evidence}), so it must not vote. ` +
        `If its volume or --data-dir is wrong, correct that. Otherwise start the other members, and replace this one: ${how}. ` +
        "To discard the whole cluster instead, stop all members and empty all their data directories",
    );
  if (cause === "ahead-of-leader" || cause === "behind-follower") {
    const [holder, other] =
      cause === "ahead-of-leader" ? ["this member", "the leader"] : ["another member", "this leader"];
    return new StorageFailure(
      "lostTail",
      `${holder} has acknowledged writes that ${other} lacks, probably because a disk was restored from an older copy (${evidence}); ` +
        "do not empty the data directory that has them. To keep them, save newer writes with 'litectl export', " +
        "stop all members, and start that member with " +
        `--force-new-cluster. To give them up, ${cause === "ahead-of-leader" ? `replace it: ${how}` : "stop and replace that member"}`,
    );
  }
  const problem =
    cause === "copied"
      ? `this data directory is a copy of a member that has run elsewhere, so it may lack acknowledged writes (${evidence}); ` +
        "keep it until you have checked that the cluster has your latest writes. If the other process is gone,"
      : `this member has lost log entries that it had acknowledged, probably because its disk was restored from an older copy (${evidence});`;
  return new StorageFailure(
    "lostTail",
    `${problem} replace this member: ${how}. If the other members are lost for good, start it with --force-new-cluster instead`,
  );
}
