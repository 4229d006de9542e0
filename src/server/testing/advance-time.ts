/**
 * Implements `TestServer.advanceTime`. Only the leader's lease clock moves. Raft timers, request deadlines and the wall clock keep
 * following real time, so an advance cannot cause an election or a timeout. Expired leases are revoked through the log, as usual.
 */
import { WireError } from "../../../proto/status.js";
import { sleep } from "../../base/async/abort.js";
import { Mutex } from "../../base/async/mutex.js";
import { type LocalLease, localLeases } from "../../base/local-leases.js";
import type { LeaseControl } from "../replica/leases/lease-control.js";

/** Maximum wait for a leader with a quorum, or for the next revocation. */
const progressMsMax = 10_000;
const pollMs = 10;
/** Maximum wait for a client's renewal. It exceeds the time after which the SDK tries another endpoint. */
const renewalMsMax = 4_000;
/** Generated lease IDs are unique across servers. A smaller ID was chosen by the application, and may exist on other servers too. */
const generatedIdMin = 2n ** 32n;

export interface TimedMember {
  /** `host:port` for clients. */
  readonly endpoint: string;
  /** Returns undefined while the member is stopped. */
  replica(): LeaseControl | undefined;
  /** Whether an injected fault prevents all calls to the member. */
  isBlocked(): boolean;
}

export class LeaseTime {
  private readonly members: readonly TimedMember[];
  private readonly mutex = new Mutex();

  constructor(members: readonly TimedMember[]) {
    this.members = members;
  }

  async advance(ms: number, extra: readonly unknown[]): Promise<void> {
    if (
      typeof ms !== "number" ||
      !(ms >= 0 && ms <= Number.MAX_SAFE_INTEGER) ||
      extra.some((each) => each !== undefined)
    ) {
      throw new TypeError("advanceTime() takes one argument, a finite number of milliseconds that is not negative");
    }
    await this.mutex.run(async () => {
      const unreachable = await this.findUnreachableHolders(await this.confirmedLeader("time was not advanced"));
      const leader = await this.confirmedLeader("time was not advanced");
      const keptAlive = new Set<bigint>();
      // Update the holders first. As in real time, a client must learn of its loss before another client can take over.
      for (const holder of this.holders(leader)) {
        if (holder.isKeptAlive() && !unreachable.has(holder)) keptAlive.add(holder.id);
        else holder.elapse?.(ms);
      }
      await this.revoke(leader.leases.skipTime(ms, keptAlive));
      await Promise.all(this.members.map(catchUp));
    });
  }

  /** Returns the holders of this server's leases in this process. */
  private holders({ state }: LeaseControl): LocalLease[] {
    const isOwn = (holder: LocalLease): boolean =>
      holder.id >= generatedIdMin || holder.endpoints().some((name) => this.memberAt(name) !== undefined);
    return [...localLeases].filter((holder) => isOwn(holder) && state.lease(holder.id) !== undefined);
  }

  private memberAt(endpoint: string): TimedMember | undefined {
    return this.members.find((member) => portOf(member.endpoint) === portOf(endpoint));
  }

  /** Renews each lease that is kept alive, through its holder's client. Returns the holders whose renewal failed. */
  private async findUnreachableHolders(leader: LeaseControl): Promise<ReadonlySet<LocalLease>> {
    const unreachable = new Set<LocalLease>();
    const isDown = (endpoint: string): boolean => {
      const member = this.memberAt(endpoint);
      return member !== undefined && (member.replica() === undefined || member.isBlocked());
    };
    const renew = async (holder: LocalLease): Promise<void> => {
      if (holder.renew === undefined || !holder.isKeptAlive()) return;
      if (holder.endpoints().every(isDown)) unreachable.add(holder);
      else await holder.renew({ timeoutMs: renewalMsMax }).catch(() => unreachable.add(holder));
    };
    await Promise.all(this.holders(leader).map(renew));
    return unreachable;
  }

  /** Revokes the expired leases. Continues on the next leader after a leader change, which would otherwise restart their TTLs. */
  private async revoke(expired: readonly bigint[]): Promise<void> {
    const left = new Set(expired);
    let progressMs = performance.now();
    while (left.size > 0) {
      const { leases } = await this.confirmedLeader(`${left.size} expired leases were not revoked`);
      const revocations = [...left].map(async (id) => {
        await leases.expireNow(id);
        left.delete(id);
        progressMs = performance.now();
      });
      const settled = Promise.allSettled(revocations).then(() => true);
      while (!(await orAfter(settled, progressMsMax))) {
        if (performance.now() - progressMs < progressMsMax) continue;
        throw new Error(
          `advanceTime: ${left.size} expired leases were not revoked within ${progressMsMax} ms; see the server's log`,
        );
      }
    }
  }

  /** Waits for a leader that a quorum confirms. `consequence` is for the error message. */
  private async confirmedLeader(consequence: string): Promise<LeaseControl> {
    const endMs = performance.now() + progressMsMax;
    for (;;) {
      const running = this.members.flatMap((member) => member.replica() ?? []);
      const leader = running.find(({ leases }) => leases.primary);
      if (leader !== undefined && (await succeeds(leader.leases.confirmPrimary()))) return leader;
      const lacksQuorum = running.length <= this.members.length / 2;
      if (lacksQuorum || performance.now() >= endMs) {
        const why = lacksQuorum
          ? `${running.length} of ${this.members.length} members are running, which is no quorum; start the members first`
          : `no leader was elected within ${progressMsMax} ms`;
        throw new Error(`advanceTime: ${consequence}: ${why}`);
      }
      await sleep(pollMs, undefined);
    }
  }
}

/** Waits until the member has applied the revocations, so that serializable reads see them too. */
async function catchUp(member: TimedMember): Promise<void> {
  const replica = member.replica();
  try {
    await replica?.linearizableRead();
  } catch (error) {
    if (member.replica() === replica) throw error;
  }
}

/** Whether a call to a replica succeeds. It fails if the member stops or loses leadership. */
async function succeeds(call: Promise<void>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof WireError) return false;
    throw error;
  }
}

/** Resolves like `promise`, or with false after `ms`. */
async function orAfter(promise: Promise<boolean>, ms: number): Promise<boolean> {
  const timer = new AbortController();
  try {
    return await Promise.race([promise, sleep(ms, timer.signal).then(() => false)]);
  } finally {
    timer.abort();
  }
}

function portOf(endpoint: string): string {
  return endpoint.slice(endpoint.lastIndexOf(":") + 1);
}
