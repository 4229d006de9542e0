/** Lets only one mirror write to a destination, and shows that a guard runs. Each lock is a lease with a fixed ID, because a key would use up a revision. */

import { setTimeout as delay } from "node:timers/promises";
import { mirrorLockId } from "../../../../proto/status.js";
import { ignoreError } from "../../../admin/ignore-error.js";
import type { Lease } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import { type MovingCluster } from "./moving-cluster.js";

const ttlSeconds = 5;
const pollMs = 100;
/** Long enough for the lock of a killed mirror to expire, even if an election extends it. */
const pollsMax = 200;

/** Whether a process holds the lock. The lock of a killed process is not renewed, so this waits until it is renewed or expires. */
export async function isLocked(cluster: MovingCluster, ID: bigint): Promise<boolean> {
  for (let [polls, before] = [0, 2n ** 63n]; polls < pollsMax; polls++) {
    const { TTL, grantedTTL } = await cluster.raw.lease.leaseTimeToLive({ ID }, cluster.call());
    if (grantedTTL === 0n || TTL > before) return grantedTTL > 0n;
    before = TTL;
    await delay(pollMs);
  }
  return true;
}

export class ReplayLock {
  private readonly destination: MovingCluster;
  private readonly id: bigint;
  private lease: Lease | undefined;

  constructor(destination: MovingCluster, id: bigint) {
    this.destination = destination;
    this.id = id;
  }

  get isHeld(): boolean {
    return this.lease?.state === "held";
  }

  /** Whether the lock was taken, and has been lost since. */
  get isLost(): boolean {
    return this.lease?.state === "lost";
  }

  /** Waits for the lock of a killed process to expire. Throws Failure if a running process holds the lock. */
  async take(): Promise<void> {
    const name = this.id === mirrorLockId ? "mirror or cutover" : "guard";
    while (!(await this.tryTake()))
      if (await isLocked(this.destination, this.id))
        throw new Failure(
          ExitCode.Error,
          `another ${name} is running for this destination: use that one, or stop it first`,
        );
  }

  async tryTake(): Promise<boolean> {
    const { destination, id } = this;
    const call = { ...destination.call({ retry: "idempotent" }), id };
    const lease = await ignoreError(destination.session.client.leases.grant(ttlSeconds, call), "LeaseExist");
    this.lease = lease ?? this.lease;
    return lease !== undefined;
  }

  /** Takes the lock again after an outage, which may have extended the lease that was lost. */
  async regain(): Promise<void> {
    for (let polls = 0; polls < pollsMax; polls++) {
      if (await this.tryTake()) return;
      await delay(pollMs);
    }
    throw new Failure(ExitCode.Error, "another mirror or cutover is writing to the destination");
  }

  async release(): Promise<void> {
    const { lease } = this;
    // If the call fails, the lease expires.
    if (lease?.state === "held") await lease.revoke({ timeoutMs: 1_000 }).catch(() => lease.release());
  }
}
