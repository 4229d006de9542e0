/** Alarms (NOSPACE and CORRUPT): stores the active alarms of each member, and decides which commands an alarm blocks. */
import {
  AlarmRequest_AlarmAction as Action,
  type AlarmRequest,
  AlarmType,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import type { Moved } from "../../../proto/gen/internal/command.js";
import { status, WireError, type WireStatus } from "../../../proto/status.js";
import type { StateHash } from "./checks/hash.js";
import type { StoredAlarm } from "./file/small-tables.js";
import type { StateStore } from "./file/state-file-connection.js";
import type { StateTables } from "./file/state-tables.js";
import type { Alarm, CommandBody } from "./types.js";

/** The alarms of all members. They are cached in memory, because every command is checked against them. */
export class Alarms {
  readonly #store: StateStore;
  #active: readonly StoredAlarm[] = [];
  /** Set while the alarm of a `moved` command is active. */
  moved: Moved | undefined;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Loads the alarms from the current state file. */
  load(): void {
    this.#active = this.#store.tables.alarms.all();
    this.moved = readMoved(this.#store.tables);
  }

  markMoved({ alarmId, destination }: Moved, hash: StateHash): readonly Alarm[] {
    this.#store.tables.meta.putText("moved", `${alarmId} ${destination}`);
    return this.#activate({ memberId: alarmId, type: AlarmType.CORRUPT }, hash);
  }

  list(): readonly Alarm[] {
    return toAlarms(this.#active);
  }

  /** Applies an alarm request and returns the affected alarms. Throws WireError for an unknown action. */
  handle({ action, memberID: memberId, alarm: type }: AlarmRequest, hash: StateHash): readonly Alarm[] {
    switch (action) {
      // Only the log entries of earlier releases list alarms.
      case Action.GET:
        return this.#active.filter((alarm) => type === AlarmType.NONE || alarm.type === type).flatMap(toAlarm);
      case Action.ACTIVATE:
        return this.#activate({ memberId, type }, hash);
      case Action.DEACTIVATE:
        return this.#deactivate({ memberId, type }, hash);
    }
    throw new WireError(status.UnknownMethod);
  }

  /** Returns the error for a command that an active alarm blocks, or undefined if the command may run. */
  refusal(body: CommandBody): WireStatus | undefined {
    if (this.#active.length === 0) return undefined;
    if (this.#isActive(AlarmType.CORRUPT) && touchesData(body)) return status.Corrupt;
    if (this.#isActive(AlarmType.NOSPACE) && needsSpace(body)) return status.NoSpace;
    return undefined;
  }

  #isActive(type: AlarmType): boolean {
    return this.#active.some((alarm) => alarm.type === type);
  }

  #activate(alarm: StoredAlarm, hash: StateHash): readonly Alarm[] {
    if (toAlarm(alarm).length === 0) return [];
    this.#store.tables.alarms.insert(alarm);
    hash.record("alarm", alarm.memberId, alarm.type);
    this.load();
    return toAlarm(alarm);
  }

  /** Removes only the alarm with exactly this member and type. Member ID 0 and type NONE are not wildcards. */
  #deactivate(alarm: StoredAlarm, hash: StateHash): readonly Alarm[] {
    if (!this.#store.tables.alarms.remove(alarm)) return [];
    if (alarm.memberId === this.moved?.alarmId && alarm.type === AlarmType.CORRUPT)
      this.#store.tables.meta.removeText("moved");
    hash.record("disarmed", alarm.memberId, alarm.type);
    this.load();
    return toAlarm(alarm);
  }
}

/** The record may outlast its alarm, because a restore and earlier releases remove only the alarm. */
export function readMoved({ alarms, meta }: Pick<StateTables, "alarms" | "meta">): Moved | undefined {
  const [, id, destination = ""] = /^(\d+) (.*)$/s.exec(meta.text("moved") ?? "") ?? [];
  const alarm = alarms.all().find(({ memberId, type }) => type === AlarmType.CORRUPT && String(memberId) === id);
  return alarm && { alarmId: alarm.memberId, destination };
}

/** Converts the numeric type of each stored alarm to its name. Alarms of unknown types are omitted. */
export function toAlarms(stored: readonly StoredAlarm[]): readonly Alarm[] {
  return stored.flatMap(toAlarm);
}

function toAlarm({ memberId, type }: StoredAlarm): Alarm[] {
  if (type === AlarmType.NOSPACE) return [{ memberId, type: "NOSPACE" }];
  if (type === AlarmType.CORRUPT) return [{ memberId, type: "CORRUPT" }];
  return [];
}

/** Whether the command reads or changes keys or leases. A CORRUPT alarm blocks such commands. */
function touchesData(body: CommandBody): boolean {
  switch (body.$case) {
    case "put":
    case "deleteRange":
    case "txn":
    case "compact":
    case "leaseGrant":
    case "leaseRevoke":
      return true;
    case "leaseCheckpoint":
    case "alarm":
    case "memberPublish":
    case "memberAdd":
    case "memberRemove":
    case "memberUpdate":
    case "memberPromote":
    case "clusterVersionSet":
    case "skipRevisions":
    case "timeMark":
    case "downgrade":
    case "trustSet":
    case "moved":
    case "auth":
      return false;
  }
}

/**
 * Whether the command can grow the state file. Such commands are blocked while a NOSPACE alarm is active, or while a quorum of members is
 * out of disk space.
 */
export function needsSpace(body: CommandBody): boolean {
  switch (body.$case) {
    case "put":
    case "leaseGrant":
      return true;
    case "txn":
      return containsPut(body.value);
    case "deleteRange":
    case "compact":
    case "leaseRevoke":
    case "leaseCheckpoint":
    case "alarm":
    case "memberPublish":
    case "memberAdd":
    case "memberRemove":
    case "memberUpdate":
    case "memberPromote":
    case "clusterVersionSet":
    case "skipRevisions":
    case "timeMark":
    case "downgrade":
    case "trustSet":
    case "moved":
    case "auth":
      return false;
  }
}

/** Whether either branch contains a put, including in nested transactions. */
function containsPut({ success, failure }: TxnRequest): boolean {
  const puts = ({ request }: RequestOp): boolean =>
    request?.$case === "requestPut" || (request?.$case === "requestTxn" && containsPut(request.value));
  return success.some(puts) || failure.some(puts);
}
