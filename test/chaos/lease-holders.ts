/** Lease clients of the chaos run. Each grants a lease, attaches keys, renews it at random members, then revokes it or lets it expire. */
import { setTimeout as delay } from "node:timers/promises";
import type { SeededRandom } from "../crash/plan.js";
import { type KeepAliveStream, type RawClient, rawClient } from "../support/clients/raw-client.js";
import type { RunState } from "./clients.js";

/** Leased keys start with this prefix, followed by the lease ID in decimal. */
export const leasePrefix = "lease/";
/** Keys attached to each lease. They must all be deleted in one revision. */
export const keysPerLease = 2;

/** The record of one lease. Times are from `performance.now()`. */
export interface HeldLease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** When the successful grant request was sent. */
  readonly grantedMs: number;
  /** The send time and the returned TTL of each successful renewal. */
  readonly renewals: { readonly sentMs: number; readonly ttlSeconds: number }[];
  /** When the revoke request was sent. */
  revokedMs: number | undefined;
}

interface HolderOptions {
  readonly endpoints: readonly string[];
  readonly dice: SeededRandom;
  readonly runState: RunState;
  /** Receives the record of each lease. */
  readonly leases: HeldLease[];
}

const callTimeoutMs = 2_000;
const renewalWaitMs = 1_000;
const encoder = new TextEncoder();

/** Holds one lease after another until `runState.stopped` is set. */
export async function runLeaseHolder(options: HolderOptions): Promise<void> {
  const { endpoints, dice, runState, leases } = options;
  while (!runState.stopped) {
    const client = rawClient(endpoints[dice.below(endpoints.length)] ?? "");
    try {
      const lease = await grant(client, dice);
      leases.push(lease);
      await attach(client, lease);
      await renew(lease, options);
      if (dice.below(3) === 0) {
        lease.revokedMs = performance.now();
        await client.leaseRevoke({ ID: lease.id }, { timeoutMs: callTimeoutMs });
      }
    } catch (error) {
      if (!(error instanceof Error && "code" in error)) throw error;
      await delay(100);
    } finally {
      client.close();
    }
  }
}

async function grant(client: RawClient, dice: SeededRandom): Promise<HeldLease> {
  const ttlSeconds = 2 + dice.below(3);
  const grantedMs = performance.now();
  const id = BigInt(1 + dice.below(2 ** 31));
  const granted = await client.leaseGrant({ ID: id, TTL: BigInt(ttlSeconds) }, { timeoutMs: callTimeoutMs });
  return { id, ttlSeconds: Number(granted.TTL), grantedMs, renewals: [], revokedMs: undefined };
}

async function attach(client: RawClient, { id }: HeldLease): Promise<void> {
  const flags = { lease: id, prevKv: false, ignoreValue: false, ignoreLease: false };
  const puts = Array.from({ length: keysPerLease }, (_, number) => {
    const key = encoder.encode(`${leasePrefix}${id}/${number}`);
    return { request: { $case: "requestPut" as const, value: { key, value: key, ...flags } } };
  });
  await client.txn({ success: puts }, { timeoutMs: callTimeoutMs });
}

/** Renews the lease at random members for a few seconds, or until a member reports it as expired. */
async function renew(lease: HeldLease, { endpoints, dice, runState }: HolderOptions): Promise<void> {
  const untilMs = performance.now() + dice.below(6_000);
  while (performance.now() < untilMs && !runState.stopped) {
    const client = rawClient(endpoints[dice.below(endpoints.length)] ?? "");
    const stream = client.leaseKeepAlive();
    try {
      for (let round = 0; round < 4 && performance.now() < untilMs && !runState.stopped; round++) {
        if (!(await renewOnce(lease, stream))) return;
        await delay(100 + dice.below(600));
      }
    } catch {
      // On a timeout or a broken stream, try another member.
    } finally {
      stream.cancel();
      client.close();
    }
  }
}

/** Returns false if the lease has expired. Rejects if no response arrives in time. */
async function renewOnce(lease: HeldLease, stream: KeepAliveStream): Promise<boolean> {
  const sentMs = performance.now();
  stream.send({ ID: lease.id });
  const { TTL } = await stream.next(renewalWaitMs);
  if (TTL <= 0n) return false;
  lease.renewals.push({ sentMs, ttlSeconds: Number(TTL) });
  return true;
}
