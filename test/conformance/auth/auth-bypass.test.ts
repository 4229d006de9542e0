/**
 * Conformance: attempts to bypass permissions with open-ended ranges or other users' leases and keys, and calls whose caller loses
 * permission while they are in flight. etcd 3.5 behaves the same unless a test notes otherwise.
 */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Event_EventType } from "../../../proto/gen/etcd/kv.js";
import { type CallExtras, type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { type TargetServer, targets } from "../../support/targets.js";
import { bytes } from "../message-builders.js";
import { outcomeOf } from "./auth-calls.js";
import { loggedIn, populate } from "./auth-fixture.js";

const denied = "PERMISSION_DENIED etcdserver: permission denied";
const deniedInside = "UNKNOWN etcdserver: permission denied";
const deniedWatch = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
const openEnd = Buffer.from([0]);

/** Returns the key of a lease in a lock or election queue, as a range to grant. */
const queueKey = (name: string, lease: bigint) => ({ key: bytes(`${name}/${lease.toString(16)}`) });

type Calls = Readonly<Record<string, Promise<unknown>>>;

/** Waits for the calls and returns their outcomes by name. */
async function outcomesOf(calls: Calls): Promise<Readonly<Record<string, string>>> {
  const entries = Object.entries(calls).map(async ([name, call]) => [name, await outcomeOf(call)] as const);
  return Object.fromEntries(await Promise.all(entries));
}

function sameOutcome(calls: Calls, outcome: string): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.keys(calls).map((name) => [name, outcome]));
}

for (const target of targets) {
  describe(`permission bypass attempts [${target.name}]`, () => {
    let server: TargetServer;
    let client: RawClient;
    let root: CallExtras;
    let lastUser = 0;

    beforeAll(async () => {
      server = await target.start({ "bcrypt-cost": "4" });
      client = rawClient(server.endpoint);
      await populate(client);
      root = await loggedIn(client, "root");
    });
    afterAll(async () => {
      client.close();
      await server.close();
    });

    /** Creates a user with the given permission on `ranges` and logs in. `revoke` removes the permission. */
    async function userWith(permType: 0 | 1 | 2, ...ranges: readonly { key: Uint8Array; rangeEnd?: Uint8Array }[]) {
      lastUser += 1;
      const name = `narrow${lastUser}`;
      await client.userAdd({ name, password: name }, root);
      await client.roleAdd({ name }, root);
      for (const range of ranges) await client.roleGrantPermission({ name, perm: { permType, ...range } }, root);
      await client.userGrantRole({ user: name, role: name }, root);
      const revoke = (): Promise<unknown> => client.userRevokeRole({ name, role: name }, root);
      return { name, as: await loggedIn(client, name), revoke };
    }

    async function lease(): Promise<bigint> {
      return (await client.leaseGrant({ TTL: 600n }, root)).ID;
    }

    async function countKeys(prefix: string): Promise<bigint> {
      return (await client.range({ key: bytes(prefix), rangeEnd: bytes(`${prefix}\xff`) }, root)).count;
    }

    it("permission on one key does not cover an open-ended range from that key in any call", async () => {
      const key = bytes("one/key");
      await client.put({ key, value: bytes("v") }, root);
      const { as } = await userWith(2, { key });
      const range = { key, rangeEnd: openEnd };
      const nested = { request: { $case: "requestTxn" as const, value: { compare: [range] } } };
      const calls = {
        range: client.range(range, as),
        "range of keys only": client.range({ ...range, keysOnly: true, limit: 1n }, as),
        count: client.range({ ...range, countOnly: true, serializable: true }, as),
        delete: client.deleteRange(range, as),
        compare: client.txn({ compare: [range] }, as),
        "nested compare": client.txn({ failure: [nested] }, as),
        "range in a branch": client.txn({ failure: [{ request: { $case: "requestRange", value: range } }] }, as),
        "delete in a branch": client.txn({ failure: [{ request: { $case: "requestDeleteRange", value: range } }] }, as),
      };
      expect(await outcomesOf(calls)).toEqual(sameOutcome(calls, denied));
      for (const call of [client.range({ key }, as), client.txn({ compare: [{ key }] }, as)]) {
        expect(await outcomeOf(call)).toBe("ok");
      }
    });

    it("a user who may read one key can watch only that key", async () => {
      const key = bytes("watched");
      const { as } = await userWith(0, { key });
      const stream = client.watch(as);
      const watch = (value: object): void => stream.send({ requestUnion: { $case: "createRequest", value } });
      watch({ key, rangeEnd: openEnd });
      // 3.5.30 drops the open range end before it checks permissions, so this watch sees every later key (GHSA-xg4h-6gfc-h4m8).
      const { canceled, cancelReason } = await stream.next();
      expect([canceled, cancelReason]).toEqual(target.isEtcd35 ? [false, ""] : [true, deniedWatch]);
      stream.cancel();
      const second = client.watch(as);
      second.send({ requestUnion: { $case: "createRequest", value: { key } } });
      expect((await second.next()).canceled).toBe(false);
      await client.put({ key: bytes("watched later"), value: bytes("secret") }, root);
      await client.put({ key, value: bytes("mine") }, root);
      expect((await second.next()).events.map(({ kv }) => Buffer.from(kv?.value ?? []).toString())).toEqual(["mine"]);
      second.cancel();
    });

    it("Lock and Campaign require read permission on the whole queue, and a denied call leaves no key behind", async () => {
      const [id, other] = [await lease(), await lease()];
      const { as } = await userWith(2, queueKey("queue", id), queueKey("race", other));
      expect(await outcomeOf(client.lock({ name: bytes("queue"), lease: id }, as))).toBe(deniedInside);
      expect(await countKeys("queue/")).toBe(0n);
      expect(await outcomeOf(client.campaign({ name: bytes("race"), lease: other, value: bytes("v") }, as))).toBe(
        deniedInside,
      );
      // 3.5.30 writes the candidate's key before it checks read permission on the queue.
      expect(await countKeys("race/")).toBe(target.isEtcd35 ? 1n : 0n);
      expect(await outcomeOf(client.leader({ name: bytes("race") }, as))).toBe(deniedInside);
    });

    it("a forged name in a LeaderKey does not grant access to its key", async () => {
      const bob = await loggedIn(client, "bob");
      const { leader } = await client.campaign(
        { name: bytes("a/lead"), lease: await lease(), value: bytes("v") },
        root,
      );
      const claimed = { ...leader, name: bytes("b/lead") };
      expect(await outcomeOf(client.proclaim({ leader: claimed, value: bytes("w") }, bob))).toBe(deniedInside);
      expect(await outcomeOf(client.resign({ leader: claimed }, bob))).toBe(deniedInside);
      expect(await outcomeOf(client.unlock({ key: leader?.key ?? bytes("") }, bob))).toBe(deniedInside);
      const { kv } = await client.leader({ name: bytes("a/lead") }, root);
      expect(Buffer.from(kv?.value ?? []).toString()).toBe("v");
    });

    it("a user cannot join a queue with a lease that has keys which the user may not write", async () => {
      const bob = await loggedIn(client, "bob");
      const id = await lease();
      await client.put({ key: bytes("a/leased"), value: bytes("v"), lease: id }, root);
      const own = await lease();
      const { leader } = await client.campaign({ name: bytes("b/own"), lease: own, value: bytes("v") }, bob);
      const calls = {
        lock: client.lock({ name: bytes("b/lock"), lease: id }, bob),
        campaign: client.campaign({ name: bytes("b/election"), lease: id }, bob),
        proclaim: client.proclaim({ leader: { ...leader, lease: id }, value: bytes("w") }, bob),
      };
      expect(await outcomesOf(calls)).toEqual(sameOutcome(calls, deniedInside));
      const { keys } = await client.leaseTimeToLive({ ID: id, keys: true }, root);
      expect(keys.map((key) => Buffer.from(key).toString())).toEqual(["a/leased"]);
    });

    it("a revoked permission cancels an existing watch, and a new watch is denied, also with a revoked token", async () => {
      const range = { key: bytes("while/"), rangeEnd: bytes("while0") };
      const { as, name, revoke } = await userWith(0, range);
      const stream = client.watch(as);
      const create = (): void => stream.send({ requestUnion: { $case: "createRequest", value: range } });
      create();
      expect((await stream.next()).canceled).toBe(false);
      await revoke();
      await client.put({ key: bytes("while/1"), value: bytes("v") }, root);
      // etcd checks permissions only when a watch is created, and so keeps disclosing values.
      expect(await stream.next()).toMatchObject(
        target.name === "litecd"
          ? { created: false, canceled: true, cancelReason: deniedWatch, events: [] }
          : { canceled: false, events: [{}] },
      );
      create();
      expect((await stream.next()).cancelReason).toBe(deniedWatch);
      await client.userChangePassword({ name, password: "other" }, root);
      create();
      const badToken = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
      expect((await stream.next()).cancelReason).toBe(badToken);
      stream.cancel();
    });

    it("keep-alive requires write permission on the lease's keys, even on an open stream", async () => {
      const range = { key: bytes("kept/"), rangeEnd: bytes("kept0") };
      const { as, revoke } = await userWith(2, range);
      const id = await lease();
      await client.put({ key: bytes("kept/1"), value: bytes("v"), lease: id }, as);
      const stream = client.leaseKeepAlive(as);
      stream.send({ ID: id });
      expect((await stream.next()).TTL).toBe(600n);
      await revoke();
      stream.send({ ID: id });
      expect(await outcomeOf(stream.next())).toBe(denied);
      expect(await outcomeOf(client.leaseRevoke({ ID: id }, as))).toBe(denied);
      expect((await client.leaseTimeToLive({ ID: id }, as)).keys).toEqual([]);
    });

    it("a user who loses permission while waiting for a lock does not acquire it", async () => {
      const range = { key: bytes("wait/"), rangeEnd: bytes("wait0") };
      const { as, revoke } = await userWith(2, range);
      const { key } = await client.lock({ name: bytes("wait"), lease: await lease() }, root);
      const waiting = outcomeOf(client.lock({ name: bytes("wait"), lease: await lease() }, as));
      await expect.poll(() => countKeys("wait/"), { timeout: 10_000 }).toBe(2n);
      await revoke();
      await client.unlock({ key }, root);
      expect(await waiting).toBe(deniedInside);
    });

    // 3.5.30 cleans up without the caller's credentials, so its key stays until its lease ends.
    it.skipIf(target.isEtcd35)("a Lock call that times out removes the user's key from the queue", async () => {
      const alice = await loggedIn(client, "alice");
      await client.lock({ name: bytes("a/given up"), lease: await lease() }, root);
      const stream = client.watch(root);
      const queue = { key: bytes("a/given up/"), rangeEnd: bytes("a/given up0") };
      stream.send({ requestUnion: { $case: "createRequest", value: queue } });
      await stream.next();
      const extras = { ...alice, timeoutMs: 1000 };
      const waiting = outcomeOf(client.lock({ name: bytes("a/given up"), lease: await lease() }, extras));
      const seen = (await stream.take(2)).flatMap(({ events }) => events.map(({ type }) => type));
      expect(seen).toEqual([Event_EventType.PUT, Event_EventType.DELETE]);
      expect(await waiting).toMatch(/^DEADLINE_EXCEEDED /);
      stream.cancel();
    });

    it("an unauthenticated watch stream creates no watch and gets no response to progress or cancel requests", async () => {
      const stream = client.watch({});
      stream.send({ requestUnion: { $case: "progressRequest", value: {} } });
      stream.send({ requestUnion: { $case: "cancelRequest", value: { watchId: 0n } } });
      stream.send({ requestUnion: { $case: "createRequest", value: { key: bytes("a"), rangeEnd: openEnd } } });
      const { events, canceled, cancelReason } = await stream.next();
      expect({ events, canceled }).toEqual({ events: [], canceled: true });
      expect(cancelReason).toBe("rpc error: code = InvalidArgument desc = etcdserver: user name is empty");
      stream.cancel();
    });
  });
}
