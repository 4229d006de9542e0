/**
 * Tracks which keys the backup is encrypted for. A segment does not reveal its recipients, so each leader that changes them first records
 * that in the replicated timeline.
 */
import { createHash } from "node:crypto";
import type { BackupTimeline } from "../state/backup-types.js";

interface Settings {
  readonly store: { readonly url: string };
  readonly config: { readonly recipients: readonly string[] };
}

/** This member must not write to the backup with its --backup-recipient. */
export class WrongRecipients extends Error {
  override readonly name = "WrongRecipients";
}

/** Whether the member's recipients, which may be none, are the recorded ones for its store. */
export function hasRecordedRecipients(
  { encryptedUrl, recipients }: BackupTimeline,
  { store, config }: Settings,
): boolean {
  return encryptedUrl === store.url ? recipients?.digest === digest(config.recipients) : config.recipients.length === 0;
}

/** Returns the timeline that a leader with new recipients must replicate. */
export function withRecipients(timeline: BackupTimeline, { store, config }: Settings, term: number): BackupTimeline {
  return { ...timeline, encryptedUrl: store.url, recipients: { digest: digest(config.recipients), sinceTerm: term } };
}

/** A post-quantum recipient has about 2000 characters, so the list itself is not recorded. */
function digest(recipients: readonly string[]): string {
  return createHash("sha256")
    .update([...new Set(recipients)].toSorted().join())
    .digest("hex");
}

/** Lists recipients for a message, by their first characters. */
export function describeRecipients(recipients: readonly string[]): string {
  return recipients.map((key) => `${key.slice(0, 16)}...`).join(", ");
}
