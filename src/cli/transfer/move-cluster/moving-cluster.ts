/** The calls that a move makes to either cluster. They go to the leader, so that pipelined writes arrive in order. */
import type { ResponseHeader } from "../../../../proto/gen/etcd/rpc.js";
import { isMoveLease, successorLeaseId } from "../../../../proto/status.js";
import { ignoreError } from "../../../admin/ignore-error.js";
import { Fence, moveMetadata } from "../../../admin/transfer/fence-calls.js";
import { type CallOptions, isEtcdError, type RawClient } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { atCurrentMember } from "../mirror-leases.js";

export interface Move {
  readonly source: MovingCluster;
  readonly destination: MovingCluster;
}

/** The lowest key. As a range end, it means that the range has no end. */
export const firstKey: Uint8Array = Uint8Array.of(0);

export class MovingCluster {
  readonly session: Session;
  readonly raw: RawClient;
  readonly fence: Fence;
  private compacted = 1n;

  constructor(session: Session) {
    this.session = session;
    this.raw = session.raw;
    this.fence = new Fence(this.raw, () => this.call());
  }

  call(options: CallOptions = {}): CallOptions {
    return {
      ...this.session.longDeadline(),
      target: "leader",
      requireLeader: true,
      metadata: moveMetadata,
      ...options,
    };
  }

  /** Reads the header with a linearizable read. */
  async header(options?: CallOptions): Promise<ResponseHeader | undefined> {
    return (await this.raw.kv.range({ key: firstKey, countOnly: true }, this.call(options))).header;
  }

  async revision(options?: CallOptions): Promise<bigint> {
    return (await this.header(options))?.revision ?? 0n;
  }

  /** False for a revision that is compacted, or that a restore has skipped. */
  async isReadable(revision: bigint): Promise<boolean> {
    const response = this.raw.kv.range({ key: firstKey, revision, countOnly: true }, this.call());
    return (await ignoreError(response, "Compacted")) !== undefined;
  }

  /** Returns the oldest revision that can be read. Only HashKV reports it, at the cost of reading all keys, so this is a binary search. */
  async compactRevision(): Promise<bigint> {
    if (await this.isReadable(this.compacted)) return this.compacted;
    let [low, high] = [this.compacted + 1n, await this.revision()];
    while (low < high) {
      const middle = (low + high) / 2n;
      if (await this.isReadable(middle)) high = middle;
      else low = middle + 1n;
    }
    this.compacted = low;
    return low;
  }

  /** Grants a lease that nobody renews, in place of any with that ID. */
  async mark(ID: bigint, ttlSeconds: number): Promise<void> {
    await this.unmark(ID);
    const grant = this.raw.lease.leaseGrant({ ID, TTL: BigInt(ttlSeconds) }, this.call({ retry: "idempotent" }));
    await ignoreError(grant, "LeaseExist");
  }

  async unmark(ID: bigint): Promise<void> {
    await ignoreError(this.raw.lease.leaseRevoke({ ID }, this.call({ retry: "idempotent" })), "LeaseNotFound");
  }

  /** Lists the leases, without those of a move. */
  async leases(): Promise<readonly bigint[]> {
    const list = () => this.raw.lease.leaseLeases({}, this.call());
    const { leases } = await atCurrentMember(this.session.client, list, this.call());
    return leases.map(({ ID }) => ID).filter((id) => !isMoveLease(id));
  }
}

/** The lease at the destination by which litecd's SDK recognizes it as the successor of the source. */
export async function successorLease({ source, destination }: Move): Promise<bigint> {
  const [from, to] = await Promise.all([source.header(), destination.header()]);
  return successorLeaseId(from?.clusterId ?? 0n, to?.clusterId ?? 0n);
}

/** Whether a later call may succeed. The client gives up after one new token, but a cutover changes several users in a row. */
export function isTransient(error: unknown): boolean {
  return (
    isEtcdError(error) && (error.retryable || error.code === "AuthOldRevision" || error.code === "InvalidAuthToken")
  );
}

/** The error for a destination that cannot become a copy of the source. */
export class NotACopy extends Failure {
  constructor(problem: string) {
    super(
      ExitCode.Error,
      `${problem}. Unless clients already use the destination, restore it from a new snapshot of the source.`,
    );
  }
}

export function ownWrite(revision: bigint): NotACopy {
  return new NotACopy(
    `the destination has a revision that the mirror did not write, at or before ${revision}: a client wrote to it, or one of its leases expired`,
  );
}
