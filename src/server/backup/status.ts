/** The BackupStatus call. Every member serves it, with or without --backup-url, by asking the leader. */
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import { status, WireError } from "../../../proto/status.js";
import { orAborted } from "../../base/async/cancellation.js";
import type { WaitOptions } from "../replica/types.js";
import { type AskingMember, askMember, MemberSettings } from "./member-settings.js";

export async function backupStatus(member: AskingMember, check: boolean, wait: WaitOptions): Promise<BackupState> {
  const { replica } = member;
  // A leader without a quorum may not know of later writes.
  await replica.linearizableRead(wait);
  const { leader } = replica.status();
  if (leader === undefined) throw new WireError(status.NoLeader);
  let state = await orAborted(askMember(member, leader, { check }), wait.signal);
  // A leader without --backup-url does not compare the members' settings.
  if (state.settings === undefined) {
    const members = new MemberSettings(member);
    await orAborted(members.refresh(), wait.signal);
    state = members.addFindings(state);
  }
  return { ...state, leader, revision: BigInt(replica.state.revision()) };
}
