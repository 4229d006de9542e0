/** The BackupStatus call. Every member serves it, with or without --backup-url, by asking the leader. */
import { BackupCause, BackupState } from "../../../proto/gen/litecd/backup.js";
import { status, WireError } from "../../../proto/status.js";
import { orAborted } from "../../base/cancellation.js";
import { failureToError } from "../replica/leader-calls.js";
import type { Peers, WaitOptions } from "../replica/types.js";
import { describeRecipients } from "./recipients.js";
import type { BackupReplica } from "./types.js";

interface StatusMember {
  readonly replica: BackupReplica;
  readonly peers: Pick<Peers, "ask">;
}

interface MemberSettings extends Pick<BackupState, "url" | "recipients"> {
  readonly name: string;
}

/** The longest that the leader waits for a listing of the store. */
export const checkMsMax = 8000;
const askMs = 1000;

/** A member without --backup-url has an empty state, and so has a release without continuous backup. Rejects with a WireError. */
export async function askMember(peers: StatusMember["peers"], id: bigint, check: boolean): Promise<BackupState> {
  const timeoutMs = askMs + (check ? checkMsMax : 0);
  const { kind } = await peers.ask(id, { kind: { $case: "backup", value: { check, probe: "" } } }, { timeoutMs });
  if (kind?.$case === "backup") return kind.value;
  if (kind?.$case === "failure" && kind.value.message !== status.UnknownMethod.message)
    throw failureToError(kind.value);
  return BackupState.create();
}

export async function backupStatus(member: StatusMember, check: boolean, wait: WaitOptions): Promise<BackupState> {
  const { replica } = member;
  // A leader without a quorum may not know of later writes.
  await replica.linearizableRead(wait);
  const { leader } = replica.status();
  if (leader === undefined) throw new WireError(status.NoLeader);
  const [state, members] = await orAborted(
    Promise.all([stateOf(member, leader, check), check ? memberSettings(member) : []]),
    wait.signal,
  );
  const problems = members.flatMap((settings) => {
    const difference = describeDifference(settings, state);
    if (difference === undefined) return [];
    const cause = settings.url === state.url ? BackupCause.RECIPIENTS : BackupCause.UNCLASSIFIED;
    return [{ message: `member ${settings.name} has ${difference}`, resolved: false, cause }];
  });
  return {
    ...state,
    leader,
    revision: BigInt(replica.state.revision()),
    problems: [...state.problems, ...problems],
    configuredMembers: members.filter(({ url }) => url !== "").map(({ name }) => name),
  };
}

function describeDifference({ url, recipients }: MemberSettings, leader: BackupState): string | undefined {
  const stops = "so the backup stops while it is the leader";
  if (leader.url === "") return undefined;
  if (url === "") return `no --backup-url, ${stops}`;
  if (url !== leader.url) return `a different --backup-url (${url}), so the backup moves there while it is the leader`;
  if (recipients.join() === leader.recipients.join()) return undefined;
  if (recipients.length === 0) return `no --backup-recipient, ${stops}`;
  if (!leader.encrypted) return "a --backup-recipient, but the leader has none, so the backup is not encrypted";
  // A leader without a recipient reports that itself.
  if (leader.recipients.length === 0) return undefined;
  const keys = `(${describeRecipients(recipients)}) from the leader's (${describeRecipients(leader.recipients)})`;
  return `a different --backup-recipient ${keys}, so the key that a restore needs changes with the leader`;
}

async function stateOf({ replica, peers }: StatusMember, id: bigint, check: boolean): Promise<BackupState> {
  if (id !== replica.status().memberId) return await askMember(peers, id, check);
  return await replica.backup.state(check);
}

/** Returns the settings of each member that responds. */
async function memberSettings(member: StatusMember): Promise<readonly MemberSettings[]> {
  const responses = member.replica.state.members().map(async ({ id, name }) => {
    try {
      const { url, recipients } = await stateOf(member, id, false);
      return [{ name: name || id.toString(16), url, recipients }];
    } catch (error) {
      if (error instanceof WireError) return [];
      throw error;
    }
  });
  return (await Promise.all(responses)).flat();
}
