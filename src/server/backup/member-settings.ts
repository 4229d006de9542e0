/**
 * The backup settings of the cluster's members. Any member can become the leader, so all must agree on where the backup goes and on what is
 * deleted. Followers collect the settings too, so that a new leader knows those of a member that has just failed.
 */
import { BackupCause, type BackupProblem, BackupState } from "../../../proto/gen/litecd/backup.js";
import { status, WireError } from "../../../proto/status.js";
import { formatSpan } from "../../backup/verdict.js";
import type { BackupAccess } from "../replica/backup-access.js";
import { failureToError } from "../replica/leadership/leader-calls.js";
import type { Peers, Replica } from "../replica/types.js";
import { describeRecipients, WrongRecipients } from "./recipients.js";

export interface AskingMember {
  readonly replica: Replica & { readonly backup: Pick<BackupAccess, "state"> };
  readonly peers: Pick<Peers, "ask" | "connectedSinceMs">;
}

/** The longest that the leader waits for a listing of the store. */
export const checkMsMax = 8000;
const askMs = 1000;

/** A member without --backup-url has an empty state, and so has a release without continuous backup. Rejects with a WireError. */
export async function askMember(
  { replica, peers }: AskingMember,
  id: bigint,
  { check = false, probe = "" } = {},
): Promise<BackupState> {
  if (id === replica.status().memberId) return await replica.backup.state({ check, probe });
  // After its listing, the leader makes up to three requests in a row.
  const timeoutMs = askMs + (check ? checkMsMax + 3 * askMs : 0);
  const { kind } = await peers.ask(id, { kind: { $case: "backup", value: { check, probe } } }, { timeoutMs });
  if (kind?.$case === "backup") return kind.value;
  if (kind?.$case === "failure" && kind.value.message !== status.UnknownMethod.message)
    throw failureToError(kind.value);
  return BackupState.create();
}

/** A manifest that the members should try to read, and a test of whether the leader itself can read it. */
export interface Probe {
  readonly name: string;
  readonly isReadable: () => Promise<boolean>;
}

export class MemberSettings {
  readonly #member: AskingMember;
  /** Each member's last response, and the connection on which it came. */
  readonly #known = new Map<bigint, { readonly state: BackupState; readonly connectedMs: number | undefined }>();

  constructor(member: AskingMember) {
    this.#member = member;
  }

  /** Whether a member has connected since its last response. It may have restarted with other flags. */
  get hasNewConnection(): boolean {
    return this.#member.replica.state.members().some(({ id }) => {
      const connectedMs = this.#member.peers.connectedSinceMs(id);
      return connectedMs !== undefined && this.#known.get(id)?.connectedMs !== connectedMs;
    });
  }

  get hasFailedProbe(): boolean {
    return [...this.#known.values()].some(({ state }) => state.probeError !== "");
  }

  /** Asks every member. One that does not respond keeps its last known settings. */
  async refresh(probe?: Probe): Promise<void> {
    const ids = this.#member.replica.state.members().map(({ id }) => id);
    for (const id of this.#known.keys()) if (!ids.includes(id)) this.#known.delete(id);
    const { memberId } = this.#member.replica.status();
    await Promise.all(ids.map((id) => this.#ask(id, id === memberId ? undefined : probe)));
  }

  async #ask(id: bigint, probe: Probe | undefined): Promise<void> {
    const connectedMs = this.#member.peers.connectedSinceMs(id);
    const ask = (): Promise<BackupState> => askMember(this.#member, id, { probe: probe?.name ?? "" });
    try {
      let state = await ask();
      // The member is at fault only if it fails both before and after a successful read by the leader.
      if (state.probeError !== "") state = (await probe?.isReadable()) ? await ask() : { ...state, probeError: "" };
      // A restart without any backup flag must not end the member's longer retention.
      if (state.url === "") state = { ...state, settings: this.#known.get(id)?.state.settings };
      this.#known.set(id, { state, connectedMs });
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      const known = this.#known.get(id);
      if (known !== undefined) this.#known.set(id, { ...known, state: { ...known.state, probeError: "" } });
    }
  }

  /** Returns the name of another member that is known to have a recipient. */
  withRecipient(): string | undefined {
    return this.#members().find(({ state }) => (state?.recipients.length ?? 0) > 0)?.name;
  }

  /** For a member without a recipient. Throws WrongRecipients if another member is known to have one. */
  assertNoRecipient(): void {
    const name = this.withRecipient();
    if (name === undefined) return;
    throw new WrongRecipients(
      `the leader has no --backup-recipient, but member ${name} has one: set it on all members`,
    );
  }

  /** The same check for a member that may have only just started. Every connected member must have responded. */
  async confirmNoRecipient(): Promise<void> {
    const { replica, peers } = this.#member;
    const connected = replica.state.members().filter(({ id }) => peers.connectedSinceMs(id) !== undefined);
    if (this.hasNewConnection) await this.refresh();
    this.assertNoRecipient();
    if (connected.some(({ id }) => !this.#known.has(id)))
      throw new WrongRecipients("a plaintext backup must wait until all connected members report their flags");
  }

  /** The longest retention that any member is known to have, where 0 is the longest, and whether every member's is known. */
  retention(ownMs: number): { readonly longestMs: number; readonly isKnown: boolean } {
    const states = this.#members().map(({ state }) => state);
    const periods = [ownMs, ...states.flatMap((state) => (state?.settings ? Number(state.settings.retentionMs) : []))];
    const isKnown =
      states.every((state) => state?.url === "" || state?.settings !== undefined) && !this.hasNewConnection;
    return { longestMs: periods.includes(0) ? 0 : Math.max(...periods), isKnown };
  }

  /** Returns the leader's state with the differences between the members added. */
  addFindings(leader: BackupState): BackupState {
    const [problems, warnings, members] = [[...leader.problems], [...leader.warnings], this.#members()];
    for (const { name, state } of leader.url === "" ? [] : members) {
      const warning = describeRisk(state, leader);
      if (warning !== undefined) warnings.push(`member ${name} ${warning}`);
      for (const { message, cause } of state === undefined ? [] : findDifferences(state, leader))
        problems.push({ message: `member ${name} ${message}`, cause, resolved: false });
    }
    const configuredMembers = members.filter(({ state }) => (state?.url ?? "") !== "").map(({ name }) => name);
    return { ...leader, problems, warnings, configuredMembers };
  }

  #members(): readonly { readonly name: string; readonly state: BackupState | undefined }[] {
    return this.#member.replica.state
      .members()
      .map(({ id, name }) => ({ name: name || id.toString(16), state: this.#known.get(id)?.state }));
  }
}

const stops = "so the backup stops while it is the leader";

function* findDifferences(member: BackupState, leader: BackupState): Iterable<Omit<BackupProblem, "resolved">> {
  const place = describePlace(member, leader);
  if (place !== undefined) yield { message: place, cause: BackupCause.UNCLASSIFIED };
  const keys = member.url === leader.url ? describeKeys(member, leader) : undefined;
  if (keys !== undefined) yield { message: `has ${keys}`, cause: BackupCause.RECIPIENTS };
  const [own, leaders] = [member.settings?.retentionMs, leader.settings?.retentionMs];
  if (own === undefined || leaders === undefined || own === leaders) return;
  const periods = `(${describeRetention(own)}) from the leader's (${describeRetention(leaders)})`;
  const message = `has a different --backup-retention ${periods}; the longest holds until the members agree`;
  yield { message, cause: BackupCause.RETENTION };
}

function describePlace({ url, probeError }: BackupState, leader: BackupState): string | undefined {
  if (url === "") return `has no --backup-url, ${stops}`;
  if (url !== leader.url)
    return `has a different --backup-url (${url}), so the backup moves there while it is the leader`;
  if (probeError === "") return undefined;
  const advice = url.startsWith("file:")
    ? "mount the same directory on every member"
    : "check its endpoint and credentials";
  return `cannot read the leader's backup, so it could not continue it; ${advice}: ${probeError}`;
}

function describeKeys({ recipients }: BackupState, leader: BackupState): string | undefined {
  if (recipients.join() === leader.recipients.join()) return undefined;
  if (recipients.length === 0) return `no --backup-recipient, ${stops}`;
  if (!leader.encrypted) return "a --backup-recipient, but the leader has none";
  // A leader without a recipient reports that itself.
  if (leader.recipients.length === 0) return undefined;
  const keys = `(${describeRecipients(recipients)}) from the leader's (${describeRecipients(leader.recipients)})`;
  return `a different --backup-recipient ${keys}, so the key that a restore needs changes with the leader`;
}

function describeRisk(member: BackupState | undefined, { url, settings }: BackupState): string | undefined {
  if (member === undefined)
    return settings && "has not reported its --backup-retention, so nothing is deleted until it responds or is removed";
  if (member.settings === undefined) return undefined;
  // Two endpoints can lead to the same bucket. The probe shows whether they do.
  if (settings === undefined || member.url !== url || member.settings.store === settings.store) return undefined;
  return `has different store settings (${member.settings.store}) from the leader's (${settings.store})`;
}

function describeRetention(ms: bigint): string {
  const dayMs = 86_400_000n;
  if (ms === 0n) return "0, which keeps everything";
  return ms % dayMs === 0n ? `${ms / dayMs}d` : formatSpan(Number(ms));
}
