/** Tests of leases in the state: granting, attaching keys, revoking and checkpoints. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import type { Applied } from "../../../src/server/state/types.js";
import { failure, op, StateFixture, text, toEnd } from "./state-fixture.js";

let fixture: StateFixture;
beforeEach(() => {
  fixture = new StateFixture();
});
afterEach(() => {
  fixture.close();
});

function grant(id: bigint, ttlSeconds = 60n): Applied {
  return fixture.apply({ $case: "leaseGrant", value: { id, ttlSeconds } });
}

function revoke(id: bigint, onlyInTerm = 0n): Applied {
  return fixture.apply({ $case: "leaseRevoke", value: { id, onlyInTerm } });
}

function checkpoint(leases: [id: bigint, remainingSeconds: bigint][], onlyInTerm = 0n): Applied {
  const value = { leases: leases.map(([id, remainingSeconds]) => ({ id, remainingSeconds })), onlyInTerm };
  return fixture.apply({ $case: "leaseCheckpoint", value });
}

function attached(id: bigint): string[] {
  return fixture.reader.leaseKeys(id).map(text);
}

describe("granting", () => {
  it("returns the ID and TTL and does not increment the revision", () => {
    const applied = grant(7n, 30n);
    expect(applied.result).toEqual({
      kind: "ok",
      revision: 1,
      response: { kind: "leaseGrant", id: 7n, ttlSeconds: 30 },
    });
    expect(applied.leases).toEqual([{ kind: "granted", id: 7n, ttlSeconds: 30 }]);
    expect(fixture.reader.lease(7n)).toEqual({ id: 7n, ttlSeconds: 30, remainingSeconds: 0 });
  });

  it("accepts any 64-bit ID except 0, including negative IDs", () => {
    const ids = [-(2n ** 63n), -1n, 2n ** 63n - 1n];
    for (const id of ids) expect(failure(grant(id))).toBeUndefined();
    expect(failure(grant(0n))).toBe(status.LeaseNotFound.message);
    fixture.reopen();
    expect(fixture.reader.leases().map(({ id }) => id)).toEqual(ids);
  });

  it("rejects an existing ID and a TTL that is too large, checking the TTL first", () => {
    grant(7n);
    expect(failure(grant(7n))).toBe(status.LeaseExist.message);
    expect(failure(grant(7n, 9_000_000_001n))).toBe(status.LeaseTTLTooLarge.message);
    expect(failure(grant(8n, 9_000_000_000n))).toBeUndefined();
    expect(fixture.reader.lease(8n)?.ttlSeconds).toBe(9_000_000_000);
  });
});

describe("attaching", () => {
  beforeEach(() => {
    grant(7n);
    grant(-8n);
  });

  it("attaches a key to the lease of its latest put", () => {
    fixture.put("a", "1", { lease: 7n });
    expect([attached(7n), attached(-8n)]).toEqual([["a"], []]);
    fixture.put("a", "1", { lease: -8n });
    expect([attached(7n), attached(-8n)]).toEqual([[], ["a"]]);
    fixture.put("a", "1");
    expect([attached(7n), attached(-8n)]).toEqual([[], []]);
  });

  it("survives a restart", () => {
    fixture.put("b", "1", { lease: 7n });
    fixture.put("a", "1", { lease: 7n });
    fixture.reopen();
    expect(attached(7n)).toEqual(["a", "b"]);
  });
});

describe("revoking", () => {
  it("deletes the keys in byte order and in one revision", () => {
    grant(7n);
    for (const key of ["b", "a", "c"]) fixture.put(key, "1", { lease: 7n });
    fixture.put("d", "1");
    const applied = revoke(7n);
    expect(applied.result).toEqual({ kind: "ok", revision: 6, response: { kind: "leaseRevoke" } });
    expect(Array.from(applied.changes?.changes ?? [], ({ kind, kv }) => `${kind} ${text(kv.key)}`)).toEqual([
      "delete a",
      "delete b",
      "delete c",
    ]);
    expect([...(applied.changes?.changes ?? [])][0]?.previous()?.lease).toBe(7n);
    expect(applied.leases).toEqual([{ kind: "revoked", id: 7n }]);
    expect(fixture.list("\0", toEnd)).toEqual(["d=1"]);
    expect(fixture.reader.lease(7n)).toBeUndefined();
  });

  it("does not increment the revision if the lease has no keys", () => {
    grant(7n);
    expect(revoke(7n).result.revision).toBe(1);
  });

  it("fails for a lease that never existed or was already revoked", () => {
    grant(7n);
    revoke(7n);
    expect(failure(revoke(7n))).toBe(status.LeaseNotFound.message);
    expect(failure(revoke(0n))).toBe(status.LeaseNotFound.message);
  });

  it("on expiry takes effect only in the term in which it was decided", () => {
    grant(7n);
    fixture.put("a", "1", { lease: 7n });
    fixture.term = 3;
    const stale = revoke(7n, 2n);
    expect([failure(stale), stale.leases, stale.changes]).toEqual([undefined, [], undefined]);
    expect(attached(7n)).toEqual(["a"]);
    expect(revoke(7n, 3n).leases).toEqual([{ kind: "revoked", id: 7n }]);
    expect(fixture.list("a")).toEqual([]);
  });

  it("makes the lease unusable for the next put of the same batch", () => {
    grant(7n);
    const request = op.put("a", "1", { lease: 7n }).request;
    if (request?.$case !== "requestPut") throw new Error("not a put");
    const [, second] = fixture.applyBatch([
      { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } },
      { $case: "put", value: request.value },
    ]);
    expect(second && failure(second)).toBe(status.LeaseNotFound.message);
  });
});

describe("checkpoints", () => {
  beforeEach(() => {
    grant(7n);
    grant(-8n);
  });

  it("persist the remaining TTL across restarts and exports, and skip leases that do not exist", () => {
    const applied = checkpoint([
      [7n, 12n],
      [99n, 5n],
      [-8n, 60n],
    ]);
    expect([applied.result, applied.leases]).toEqual([
      { kind: "ok", revision: 1, response: { kind: "none" } },
      [
        { kind: "checkpointed", id: 7n, remainingSeconds: 12 },
        { kind: "checkpointed", id: -8n, remainingSeconds: 60 },
      ],
    ]);
    const leases = [
      { id: -8n, ttlSeconds: 60, remainingSeconds: 60 },
      { id: 7n, ttlSeconds: 60, remainingSeconds: 12 },
    ];
    expect(fixture.reader.leases()).toEqual(leases);
    fixture.reopen();
    expect(fixture.reader.leases()).toEqual(leases);
    fixture.state.exportTo(`${fixture.dir}/state-2.db`);
    fixture.state.switchFile("state-2.db", () => undefined);
    expect(fixture.reader.lease(7n)).toEqual({ id: 7n, ttlSeconds: 60, remainingSeconds: 12 });
  });

  it("are cleared by 0, and are capped at the granted TTL", () => {
    checkpoint([[7n, 12n]]);
    expect(checkpoint([[7n, 0n]]).leases).toEqual([{ kind: "checkpointed", id: 7n, remainingSeconds: 0 }]);
    expect(fixture.reader.lease(7n)?.remainingSeconds).toBe(0);
    checkpoint([[7n, 61n]]);
    expect(fixture.reader.lease(7n)?.remainingSeconds).toBe(60);
  });

  it("are deleted with their lease, so a new lease with the same ID has its full TTL", () => {
    checkpoint([[7n, 12n]]);
    revoke(7n);
    grant(7n);
    expect(fixture.reader.lease(7n)?.remainingSeconds).toBe(0);
  });

  it("from another term change nothing", () => {
    fixture.term = 3;
    const stale = checkpoint([[7n, 12n]], 2n);
    expect([failure(stale), stale.leases, fixture.reader.lease(7n)?.remainingSeconds]).toEqual([undefined, [], 0]);
    expect(checkpoint([[7n, 12n]], 3n).leases).toHaveLength(1);
  });

  it("are applied while alarms are active", () => {
    for (const alarm of [1, 2] as const) {
      fixture.apply({ $case: "alarm", value: { action: 1, memberID: 1n, alarm } });
    }
    expect(checkpoint([[7n, 12n]]).leases).toHaveLength(1);
  });
});
