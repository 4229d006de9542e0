/**
 * What continuous backup needs from the state: the id of its timeline, and a position with the hash at that position.
 *
 * The timeline is replicated as a MemberPublish command for the member id 0. Earlier releases reject that command without any effect, where
 * a new command would halt them. They do not store the timeline, so it is not part of any hash.
 */
import type { MemberPublish } from "../../../proto/gen/internal/command.js";
import type { BackupTimeline, CommittedState } from "./backup-types.js";
import type { MetaTable } from "./file/small-tables.js";
import { unpackSpan } from "./time/timestamp-milliseconds.js";

const timelineKey = "backup_timeline";

export function timelineCommand(timeline: BackupTimeline): { $case: "memberPublish"; value: MemberPublish } {
  const { id, origin, encryptedUrl, recipients } = timeline;
  const keys = recipients === undefined ? [] : [recipients.digest, String(recipients.sinceTerm)];
  const clientUrls = encryptedUrl === undefined ? [origin] : [origin, encryptedUrl, ...keys];
  return { $case: "memberPublish", value: { id: 0n, name: id, clientUrls } };
}

export function isTimelineCommand({ id }: MemberPublish): boolean {
  return id === 0n;
}

export function setTimeline(meta: MetaTable, { name: id, clientUrls }: MemberPublish): void {
  const [origin = "", encryptedUrl, digest, sinceTerm] = clientUrls;
  const recipients = digest === undefined ? undefined : { digest, sinceTerm: Number(sinceTerm) };
  meta.putText(timelineKey, JSON.stringify({ id, origin, encryptedUrl, recipients } satisfies BackupTimeline));
}

export function removeTimeline(meta: MetaTable): void {
  meta.removeText(timelineKey);
}

export function backupTimeline(meta: MetaTable): BackupTimeline | undefined {
  const text = meta.text(timelineKey);
  return text === undefined ? undefined : (JSON.parse(text) as BackupTimeline);
}

/** Must run within one read transaction. */
export function committedState(meta: MetaTable): CommittedState {
  const seconds = meta.number("time_sure") ?? 0;
  const markMs = unpackSpan(meta.number("time_ms") ?? 0)?.startMs ?? 0;
  return {
    index: meta.number("applied_index") ?? 0,
    term: meta.number("applied_term") ?? 0,
    revision: meta.number("revision") ?? 1,
    hash: meta.number("state_hash") ?? 0,
    timeMs: Math.floor(markMs / 1000) === seconds ? markMs : seconds * 1000,
  };
}
