/**
 * A lock client that follows the recipe of etcd's Go client: it creates a leased key under a prefix, then waits until all older keys are
 * deleted. Some sessions stop renewing, so that keys expire while their owners are waiting.
 */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Compare_CompareResult as Result, Compare_CompareTarget as Target } from "../../../proto/gen/etcd/rpc.js";
import type { LeaseValidator } from "../../checkers/lease-validators.js";
import { type LockClaim, type LockValidator, prefixEnd } from "../../checkers/lock-validator.js";
import type { RandomStream } from "../world/random.js";
import { Violation } from "../world/world.js";
import { call, type Reply } from "./call.js";
import type { ClientContext } from "./kv-client.js";
import { anchorKey, putRequest, rangeRequest } from "./requests.js";
import { ClientWatchStream } from "./watch-stream.js";

/** Prefix of all keys of the lock. */
export const lockPrefix = "lock/one/";
const guardedKey = "guarded";
const byCreation = 2;
const oldestFirst = 1;
const newestFirst = 2;

const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, "latin1"));

/** A lease and its lock key. */
interface Session {
  readonly lease: bigint;
  readonly ttlSeconds: number;
  readonly key: string;
  /** True once the session has stopped renewing and waiting. */
  over: boolean;
}

export interface LockChecks {
  readonly leases: LeaseValidator;
  readonly locks: LockValidator;
}

export class LockClient {
  private readonly shared: ClientContext;
  private readonly checks: LockChecks;
  private readonly random: RandomStream;
  private readonly name: string;
  private readonly firstId: bigint;
  private count = 0;
  private writes = 0;

  constructor(shared: ClientContext, checks: LockChecks, number: number) {
    this.shared = shared;
    this.checks = checks;
    this.name = `k${number}`;
    this.random = shared.world.random(`locks ${number}`);
    this.firstId = BigInt(number + 1) << 48n;
  }

  async run(): Promise<void> {
    while (!this.shared.stopping()) {
      await this.shared.world.sleep(this.random.around(1500));
      const session = await this.grant();
      if (session === undefined) continue;
      const renewing = this.renew(session);
      const claim = await this.lock(session);
      if (claim !== undefined) await this.hold(session, claim);
      await this.unlock(session);
      session.over = true;
      await renewing;
    }
  }

  private send<T>(what: string, work: Parameters<typeof call<T>>[2]): Promise<Reply<T>> {
    const { world, counts } = this.shared;
    const port = this.random.pick(this.shared.ports());
    counts.calls += 1;
    return call(port, { world, random: this.random, timeoutMs: 5000 }, work).then((reply) => {
      if (reply.kind === "lost") counts.lost += 1;
      if (reply.kind === "error") counts.failed += 1;
      world.note(`${this.name} ${what} ${reply.kind}`, this.count);
      return reply;
    });
  }

  /** Retries an idempotent call until it succeeds or the session is over. */
  private async retry<T>(session: Session, what: string, work: Parameters<typeof call<T>>[2]): Promise<T | undefined> {
    while (!session.over) {
      const reply = await this.send(what, work);
      if (reply.kind === "ok") return reply.value;
      await this.shared.world.sleep(this.random.around(200));
    }
    return undefined;
  }

  private async grant(): Promise<Session | undefined> {
    this.count += 1;
    const lease = this.firstId + BigInt(this.count);
    const ttlSeconds = this.random.between(3, 8);
    const reply = await this.send("grant", (services, context) =>
      services.lease.leaseGrant({ ID: lease, TTL: BigInt(ttlSeconds) }, context),
    );
    if (reply.kind !== "ok") return undefined;
    return { lease, ttlSeconds, key: `${lockPrefix}${lease.toString(16)}`, over: false };
  }

  /** Renews the lease until the session is over or the lease expires. Some sessions stop early on purpose. */
  private async renew(session: Session): Promise<void> {
    const { world } = this.shared;
    const { lease, ttlSeconds } = session;
    const renewals = this.random.chance(0.3) ? this.random.below(5) : 1000;
    for (let done = 0; done < renewals; done += 1) {
      await world.sleep((ttlSeconds * 1000) / 3);
      if (session.over || this.shared.stopping()) return;
      const sentMs = world.nowMs;
      const reply = await this.send("renew", async (services, context) => {
        for await (const response of services.lease.leaseKeepAlive(only({ ID: lease }), context)) return response;
        return undefined;
      });
      if (reply.kind !== "ok") continue;
      const ttl = Number(reply.value?.TTL ?? 0n);
      this.checks.leases.renewed(lease, ttl, sentMs);
      if (ttl <= 0) return;
    }
    // The client acts as if it still had the lease for a while, and then gives up.
    await world.sleep(3 * ttlSeconds * 1000);
    session.over = true;
  }

  /** Resolves once this client considers itself the holder, or with undefined if the session ends first. */
  private async lock(session: Session): Promise<LockClaim | undefined> {
    const { key, lease } = session;
    const reply = await this.retry(session, "lock", (services, context) =>
      services.kv.txn(lockTxn(key, lease), context),
    );
    if (reply === undefined) return undefined;
    const createRevision = Number(reply.succeeded ? reply.header?.revision : rangeKvs(reply, 0)[0]?.createRevision);
    const owner = rangeKvs(reply, 1)[0];
    if (owner === undefined || Number(owner.createRevision) === createRevision)
      return this.claim({ key, createRevision, revision: Number(reply.header?.revision) });
    if (!(await this.waitForOlder(session, createRevision))) return undefined;
    // The lease may have expired during the wait. Jepsen found in 2020 that etcd's lock did not check this.
    const own = await this.retry(session, "look again", (services, context) =>
      services.kv.range(rangeRequest(key), context),
    );
    if (own === undefined) return undefined;
    if (own.kvs.length === 0) {
      this.shared.world.tally("lock lost while waiting");
      return undefined;
    }
    return this.claim({ key, createRevision, revision: Number(own.header?.revision) });
  }

  private claim(claim: LockClaim): LockClaim {
    this.shared.world.tally("locked");
    this.shared.world.note(`${this.name} locked`, claim.createRevision, claim.revision);
    this.checks.locks.claimed(claim);
    this.assertNoFindings();
    return claim;
  }

  private assertNoFindings(): void {
    const [finding] = this.checks.locks.findings;
    if (finding !== undefined) throw new Violation(`lock ${finding.problem}`, finding.detail);
    const [early] = this.checks.leases.findings;
    if (early !== undefined) throw new Violation(`lease ${early.problem}`, early.detail);
  }

  /** Waits for the deletion of the newest older key, and repeats until no older key remains. */
  private async waitForOlder(session: Session, createRevision: number): Promise<boolean> {
    const request = rangeRequest(lockPrefix, {
      rangeEnd: bytes(prefixEnd(lockPrefix)),
      sortOrder: newestFirst,
      sortTarget: byCreation,
      limit: 1n,
      maxCreateRevision: BigInt(createRevision - 1),
    });
    for (;;) {
      const older = await this.retry(session, "older", (services, context) => services.kv.range(request, context));
      if (older === undefined) return false;
      const [last] = older.kvs;
      if (last === undefined) return true;
      await this.waitForDeletion(last.key, older.header?.revision ?? 0n);
      if (session.over) return false;
    }
  }

  /** Returns when the key is deleted or the watch ends. */
  private async waitForDeletion(key: Uint8Array, startRevision: bigint): Promise<void> {
    const port = this.random.pick(this.shared.ports())();
    if (port === undefined) return this.shared.world.sleep(this.random.around(200));
    const stream = new ClientWatchStream(port);
    stream.create({
      key,
      rangeEnd: new Uint8Array(0),
      startRevision,
      progressNotify: false,
      filters: [],
      prevKv: false,
      watchId: 0n,
      fragment: false,
    });
    for (;;) {
      const response = await stream.next();
      if (response === undefined || response.canceled) break;
      if (response.events.some(({ type }) => type !== 0)) break;
    }
    stream.end();
  }

  /** Makes fenced writes while the client considers itself the holder. */
  private async hold(session: Session, claim: LockClaim): Promise<void> {
    const count = this.random.between(1, 4);
    for (let done = 0; done < count && !session.over && !this.shared.stopping(); done += 1) {
      await this.shared.world.sleep(this.random.around(400));
      await this.guardedWrite(session, claim);
    }
  }

  private async guardedWrite({ key }: Session, claim: LockClaim): Promise<void> {
    const { history } = this.shared;
    this.writes += 1;
    const tag = `${this.name}-${this.writes}`;
    const floor = history.observedIndex;
    const reply = await this.send("write", (services, context) =>
      services.kv.txn(guardedTxn(tag, key, claim.createRevision), context),
    );
    if (reply.kind !== "ok") return;
    const done = history.find(`txn ${tag}`);
    if (done === undefined) throw new Violation("durability", `${tag} was acknowledged but is not in the log`);
    const { succeeded } = reply.value;
    if (done.responseText.startsWith("true") !== succeeded)
      throw new Violation(
        "write answer",
        `${tag} returned ${String(succeeded)}, but the model returned ${done.responseText}`,
      );
    if (done.index <= floor) throw new Violation("real time", `${tag} is at ${done.index}, before ${floor}`);
    history.observedIndex = Math.max(history.observedIndex, done.index);
    history.observedRevision = Math.max(history.observedRevision, done.revision);
    if (!succeeded) return;
    this.shared.world.tally("guarded writes");
    this.checks.locks.fenced(claim, done.revision);
    this.assertNoFindings();
  }

  /** Deletes the key, revokes the lease, or abandons both. */
  private async unlock({ key, lease }: Session): Promise<void> {
    const draw = this.random.below(10);
    if (draw < 5) {
      const request = { key: bytes(key), rangeEnd: bytes(`${key}\0`), prevKv: false };
      await this.send("unlock", (services, context) => services.kv.deleteRange(request, context));
    } else if (draw < 8) {
      await this.send("revoke", (services, context) => services.lease.leaseRevoke({ ID: lease }, context));
    }
  }
}

/** Like `TryAcquire` in the Go client: creates the key if it is missing, and also returns the key that holds the lock. */
function lockTxn(key: string, lease: bigint): rpc.TxnRequest {
  const isNew: rpc.Compare = {
    result: Result.EQUAL,
    target: Target.CREATE,
    key: bytes(key),
    rangeEnd: new Uint8Array(0),
    targetUnion: { $case: "createRevision", value: 0n },
  };
  const owner = rangeRequest(lockPrefix, {
    rangeEnd: bytes(prefixEnd(lockPrefix)),
    sortOrder: oldestFirst,
    sortTarget: byCreation,
    limit: 1n,
  });
  const put: rpc.RequestOp = { request: { $case: "requestPut", value: putRequest(key, "", { lease }) } };
  return { compare: [isNew], success: [put, get(owner)], failure: [get(rangeRequest(key)), get(owner)] };
}

/** A write that succeeds only while the holder's key exists. The first compare is always true and carries the write's tag. */
function guardedTxn(tag: string, key: string, createRevision: number): rpc.TxnRequest {
  const head = { rangeEnd: new Uint8Array(0) };
  const named: rpc.Compare = {
    ...head,
    result: Result.NOT_EQUAL,
    target: Target.VALUE,
    key: bytes(anchorKey),
    targetUnion: { $case: "value", value: bytes(tag) },
  };
  const fence: rpc.Compare = {
    ...head,
    result: Result.EQUAL,
    target: Target.CREATE,
    key: bytes(key),
    targetUnion: { $case: "createRevision", value: BigInt(createRevision) },
  };
  const put: rpc.RequestOp = { request: { $case: "requestPut", value: putRequest(guardedKey, tag) } };
  return { compare: [named, fence], success: [put], failure: [] };
}

function get(value: rpc.RangeRequest): rpc.RequestOp {
  return { request: { $case: "requestRange", value } };
}

function rangeKvs({ responses }: rpc.TxnResponse, at: number) {
  const response = responses[at]?.response;
  return response?.$case === "responseRange" ? response.value.kvs : [];
}

async function* only(request: rpc.LeaseKeepAliveRequest): AsyncGenerator<rpc.LeaseKeepAliveRequest> {
  yield request;
}
