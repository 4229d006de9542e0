/** The errors of reading a backup, and the restore points that their messages name. */
import { formatCount } from "../../base/text/format-numbers.js";

/** A state of the cluster that can be restored. */
export interface RestorePoint {
  /** The last log entry. */
  readonly index: number;
  readonly revision: number;
  /** Unix ms, or 0 if unknown. */
  readonly timeMs: number;
  /** Whether `revision` is only a lower bound, because the last segment has no checkpoint. */
  readonly isRevisionMin?: boolean | undefined;
}

export function describePoint({ revision, timeMs, isRevisionMin }: Omit<RestorePoint, "index">): string {
  const name = `revision ${revision}${isRevisionMin === true ? " or later" : ""}`;
  return timeMs === 0 ? name : `${name} at ${describeTime(timeMs)}`;
}

export function describeTime(ms: number): string {
  const date = new Date(ms);
  return Number.isNaN(date.getTime()) ? `${ms} ms` : date.toISOString();
}

/** An object is missing, or differs from what was stored. */
export class DamagedObject extends Error {
  override readonly name = "DamagedObject";
  /** The object's name in the store. */
  readonly object: string;

  /** `problem` completes a sentence about the object, such as "is missing". */
  constructor(object: string, problem: string, options?: { cause?: unknown }) {
    super(`${object} ${problem}`, options);
    this.object = object;
  }
}

/** Returns a DamagedObject, and rethrows any other error. */
export function asDamage(error: unknown): DamagedObject {
  if (error instanceof DamagedObject) return error;
  throw error;
}

export class MissingObject extends DamagedObject {
  constructor(object: string) {
    super(object, "is missing");
  }
}

export const archivedProblem =
  "is in archive storage: retrieve it, and exclude the backup from the bucket's lifecycle rules";

export function describeRetrieved(count: number): string {
  return `${formatCount(count, "object")} in archive storage can be read only until the retrieved copies expire`;
}

/** After this many reads of archived objects have failed, the others that are listed as archived are not tried. */
export const archivedReadsMax = 16;

/** Merges the messages about archived objects into the last of them, because a lifecycle rule moves thousands. */
export function mergeArchived(messages: readonly string[]): readonly string[] {
  const archived = messages.filter((message) => message.endsWith(archivedProblem));
  if (archived.length < 2) return messages;
  const merged = `${archived.at(-1)} (and ${archived.length - 1} more; see 'litectl backup list --objects')`;
  return [...messages.filter((message) => !message.endsWith(archivedProblem)), merged];
}

/** An object that a lifecycle rule has moved to a storage class from which it cannot be read. */
export class ArchivedObject extends DamagedObject {
  constructor(object: string) {
    super(object, archivedProblem);
  }
}

/** An intact segment that none of the identities can decrypt. A restore treats it as damaged, since other objects may have its entries. */
export class UndecryptableSegment extends DamagedObject {
  constructor(object: string) {
    super(
      object,
      "cannot be decrypted with the given identities; if the cluster's key was replaced, pass both keys as --identity",
    );
  }
}

/** The request cannot be met from this backup. */
export class BackupRefused extends Error {
  override readonly name = "BackupRefused";
  /** The message without the last point. */
  readonly reason: string;
  /** The last point before the requested one that can be restored. */
  readonly lastPoint: RestorePoint | undefined;

  constructor(reason: string, lastPoint?: RestorePoint) {
    super(
      lastPoint === undefined
        ? reason
        : `${reason}; the last point that can be restored is ${describePoint(lastPoint)}`,
    );
    this.reason = reason;
    this.lastPoint = lastPoint;
  }
}

/** A replay has left the history that the cluster recorded. `lastPoint` has the last hash that matched. */
export class DivergedHistory extends BackupRefused {}

/** An intact snapshot that none of the identities can decrypt. A restore does not search older ones, so that a wrong key fails quickly. */
export class UndecryptableSnapshot extends BackupRefused {}
