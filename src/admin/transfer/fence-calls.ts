/** Raises, checks and lifts the fence of a cutover. docs/reference/moving.md describes the fence. */
import { setTimeout as delay } from "node:timers/promises";
import { type AlarmMember, AlarmRequest_AlarmAction, AlarmType } from "../../../proto/gen/etcd/rpc.js";
import { fenceNoticeId, isFence, isMoved, liftingId, movedStatus, moveMetadataKey } from "../../../proto/status.js";
import { compareVersions } from "../../base/versions.js";
import { type CallOptions, isEtcdError, type RawClient } from "../../client/index.js";
import { ignoreError } from "../ignore-error.js";

/** The metadata with which a call may read a litecd cluster that has moved, or lift its fence. */
export const moveMetadata: Readonly<Record<string, string>> = { [moveMetadataKey]: "true" };
/** A guard may restore the fence for this long after it has asked for the alarms, and found the fence without `liftingId`. */
export const guardMs = 5_000;

const { CORRUPT, NOSPACE } = AlarmType;
const key = Uint8Array.of(0xff);

/** After an interrupted lift, the remaining alarms must still show that the cluster has moved, and that no guard is wanted. */
const rank = ({ memberID }: AlarmMember): number => (memberID === liftingId ? 2 : Number(isMoved(memberID)));

export interface Alarms {
  /** The member IDs of the fence's alarms. */
  readonly fences: readonly bigint[];
  readonly others: readonly AlarmMember[];
}

/** The error for an alarm call that has reached another cluster, because the address was switched. */
export class OtherCluster extends Error {
  constructor() {
    super("the address now leads to another cluster");
  }
}

export class Fence {
  private readonly raw: RawClient;
  private readonly options: () => CallOptions;
  private readonly clusterId: bigint | undefined;

  /** With `clusterId`, throws OtherCluster if another cluster responds. */
  constructor(raw: RawClient, options: () => CallOptions, clusterId?: bigint) {
    this.raw = raw;
    this.options = options;
    this.clusterId = clusterId;
  }

  async alarms(): Promise<Alarms> {
    const alarms = await this.list();
    const fences = new Set(alarms.map(({ memberID }) => memberID).filter(isFence));
    return { fences: [...fences], others: alarms.filter(({ memberID }) => !fences.has(memberID)) };
  }

  /** Whether a member may run etcd 3.4 or 3.5. There, the latest change of either alarm type decides what the cluster refuses. */
  async isFragile(): Promise<boolean> {
    const { storageVersion } = await this.raw.maintenance.status({}, this.options());
    return compareVersions(storageVersion, "3.6") < 0;
  }

  /** Whether the cluster can also refuse renewals and reads after a move, as litecd does. */
  async canSeal(): Promise<boolean> {
    const response = this.raw.move.markMoved({ destination: "-", dryRun: true }, this.call());
    return (await ignoreError(response, "Unsupported")) !== undefined;
  }

  /** Whether the cluster refuses renewals and reads. */
  isSealed(): Promise<boolean> {
    return this.raw.kv.range({ key, countOnly: true }, { ...this.options(), metadata: {}, retry: "none" }).then(
      () => false,
      (error: unknown) => {
        if (isEtcdError(error) && error.serverMessage.startsWith(movedStatus("").message)) return true;
        throw error;
      },
    );
  }

  /** Deletes an empty range, because the alarms can be listed although they have no effect. */
  async blocksWrites(): Promise<boolean> {
    const response = await ignoreError(this.raw.kv.deleteRange({ key, rangeEnd: key }, this.call()), "Corrupt");
    this.checkCluster(response?.header?.clusterId);
    return response === undefined;
  }

  /** Only the first alarm of a type has an effect on etcd 3.4 and 3.5. Ours is the first NOSPACE, so that a large put cannot raise it. */
  async raise(id: bigint, isFragile: boolean): Promise<void> {
    if (isFragile) await this.activate(id, NOSPACE);
    await this.activate(id, CORRUPT);
    if (await this.blocksWrites()) return;
    const raised = (await this.list()).filter(({ alarm }) => alarm === CORRUPT);
    for (const one of raised) await this.deactivate(one);
    for (const { memberID } of raised) await this.activate(memberID, CORRUPT);
  }

  /** Requires `canSeal`. */
  async seal(alarmId: bigint, destination: string): Promise<void> {
    await this.raw.move.markMoved({ alarmId, destination: destination.slice(0, 1_000) }, this.call());
  }

  /** Makes sure that no guard restores the fence from now on. An alarm is the only message that a fenced cluster accepts. */
  async dismissGuard(): Promise<void> {
    if (!(await this.alarms()).fences.some(isMoved) || (await this.isSealed())) return;
    await this.activate(liftingId, CORRUPT);
    await delay(guardMs + 1_000);
  }

  /** Removes the alarms whose member IDs match, and returns them. */
  async lift(matches: (id: bigint) => boolean): Promise<AlarmMember[]> {
    const raised = (await this.list()).filter(({ memberID }) => matches(memberID));
    const removed: AlarmMember[] = [];
    for (const one of raised.toSorted((a, b) => rank(a) - rank(b))) removed.push(...(await this.deactivate(one)));
    if (removed.length > 0) await this.withdrawNotice();
    return removed;
  }

  /** The notice slows the SDK's reads. Another fence refuses this call, and after any other failure the notice expires. */
  async withdrawNotice(): Promise<void> {
    await this.raw.lease.leaseRevoke({ ID: fenceNoticeId }, { ...this.call(), timeoutMs: 2_000 }).catch(() => {});
  }

  private call(): CallOptions {
    return { retry: "idempotent", ...this.options(), requireLeader: false, metadata: moveMetadata };
  }

  private async list(): Promise<readonly AlarmMember[]> {
    const { header, alarms } = await this.raw.maintenance.alarm({}, this.call());
    this.checkCluster(header?.clusterId);
    return alarms;
  }

  private async activate(memberID: bigint, alarm: AlarmType): Promise<void> {
    const request = { action: AlarmRequest_AlarmAction.ACTIVATE, memberID, alarm };
    const { header } = await this.raw.maintenance.alarm(request, this.call());
    if (this.isOther(header?.clusterId)) await this.deactivate({ memberID, alarm });
    this.checkCluster(header?.clusterId);
  }

  private async deactivate({ memberID, alarm }: AlarmMember): Promise<readonly AlarmMember[]> {
    const request = { action: AlarmRequest_AlarmAction.DEACTIVATE, memberID, alarm };
    return (await this.raw.maintenance.alarm(request, this.call())).alarms;
  }

  /** Early releases of etcd 3.4 send no header with alarms. */
  private isOther(clusterId = 0n): boolean {
    return clusterId !== 0n && clusterId !== (this.clusterId ?? clusterId);
  }

  private checkCluster(clusterId: bigint | undefined): void {
    if (this.isOther(clusterId)) throw new OtherCluster();
  }
}
