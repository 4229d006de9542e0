/** Tests of the auth store in the state: the effect of auth commands, permission checks at apply time, and persistence. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../../proto/status.js";
import { anonymousCaller, serverCaller } from "../../../../src/server/state/auth/auth-types.js";
import { openStateReader } from "../../../../src/server/state/file/open-reader.js";
import type { CommandBody } from "../../../../src/server/state/types.js";
import { bytes, none, op, put, range, txn } from "../state-fixture.js";
import { AuthFixture, root } from "./auth-fixture.js";

let fixture: AuthFixture;
beforeEach(() => {
  fixture = new AuthFixture();
});
afterEach(() => fixture.close());

const putCommand = (...args: Parameters<typeof put>): CommandBody => ({ $case: "put", value: put(...args) });

const revisionNow = (): number => fixture.reader.auth().revision;

describe("the auth revision", () => {
  it("increments on every change except AuthEnable, and not on failed or no-op requests", () => {
    const step = (...args: Parameters<AuthFixture["auth"]>): readonly [string, number] => {
      const before = revisionNow();
      const outcome = fixture.auth(...args);
      return [outcome, revisionNow() - before];
    };
    const user = { name: "root", passwordHash: "h", noPassword: false };
    const perm = { permType: 0 as const, key: bytes("a"), rangeEnd: none };
    expect(revisionNow()).toBe(1);
    expect(step({ $case: "userAdd", value: user })).toEqual(["ok", 1]);
    expect(step({ $case: "userAdd", value: user })).toEqual([status.UserAlreadyExist.message, 0]);
    expect(step({ $case: "userGrantRole", value: { user: "root", role: "root" } })).toEqual(["ok", 1]);
    expect(step({ $case: "userGrantRole", value: { user: "root", role: "root" } })).toEqual(["ok", 0]);
    expect(step({ $case: "roleAdd", value: { name: "r" } })).toEqual(["ok", 1]);
    expect(step({ $case: "roleGrantPermission", value: { name: "r", perm } })).toEqual(["ok", 1]);
    expect(step({ $case: "roleRevokePermission", value: { role: "r", ...perm } })).toEqual(["ok", 1]);
    expect(step({ $case: "userChangePassword", value: { name: "root", passwordHash: "i" } })).toEqual(["ok", 1]);
    expect(step({ $case: "enable", value: {} })).toEqual(["ok", 0]);
    expect(step({ $case: "enable", value: {} }, root)).toEqual(["ok", 0]);
    expect(step({ $case: "roleDelete", value: { role: "r" } }, root)).toEqual(["ok", 1]);
    expect(step({ $case: "disable", value: {} }, root)).toEqual(["ok", 1]);
    expect(step({ $case: "disable", value: {} })).toEqual(["ok", 0]);
    expect(step({ $case: "userDelete", value: { name: "root" } })).toEqual(["ok", 1]);
  });
});

describe("the permission check at apply time", () => {
  beforeEach(() => fixture.enable());

  it("uses the permissions at apply time, not those at proposal time", () => {
    const alice = fixture.user("alice");
    const [before, revoked, after] = fixture.state.apply(
      [
        { body: putCommand("a", "1"), caller: alice },
        {
          body: { $case: "auth", value: { op: { $case: "userRevokeRole", value: { name: "alice", role: "a" } } } },
          caller: root,
        },
        { body: putCommand("a", "2"), caller: alice },
      ].map(({ body, caller }, at) => fixture.callEntry(body as CommandBody, caller, at + 1)),
    );
    expect([before, revoked].map((one) => one?.result.kind)).toEqual(["ok", "ok"]);
    expect(after?.result).toMatchObject({ kind: "failed", status: { message: status.AuthOldRevision.message } });
    expect(fixture.as(fixture.user("alice"), putCommand("a", "3"))).toBe(status.PermissionDenied.message);
    expect(fixture.list("a")).toEqual(["a=1"]);
  });

  it("rejects anonymous callers and unknown users", () => {
    expect(fixture.as(anonymousCaller, putCommand("a", "1"))).toBe(status.UserEmpty.message);
    expect(fixture.as(fixture.user("mallory"), putCommand("a", "1"))).toBe(status.PermissionDenied.message);
    const add: CommandBody = { $case: "auth", value: { op: { $case: "roleAdd", value: { name: "x" } } } };
    expect(fixture.as(fixture.user("mallory"), add)).toBe(status.UserNotFound.message);
    expect(fixture.as(fixture.user("alice"), add)).toBe(status.PermissionDenied.message);
  });

  it("allows commands that the server itself issues", () => {
    const lease: CommandBody = { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } };
    const revoke: CommandBody = { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: BigInt(fixture.term) } };
    expect(fixture.as(anonymousCaller, lease)).toBe(status.UserEmpty.message);
    expect(fixture.as(fixture.user("root"), lease)).toBe("ok");
    expect(fixture.as(fixture.user("root"), putCommand("x", "1", { lease: 7n }))).toBe("ok");
    expect(fixture.as(serverCaller, revoke)).toBe("ok");
    expect(fixture.list("x")).toEqual([]);
  });

  it("requires write permission on every key of a lease to attach another key or to revoke the lease", () => {
    const lease: CommandBody = { $case: "leaseGrant", value: { id: 7n, ttlSeconds: 60n } };
    const revoke: CommandBody = { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 0n } };
    const alice = fixture.user("alice");
    expect(fixture.as(fixture.user("bob"), lease)).toBe("ok");
    expect(fixture.as(alice, putCommand("a", "1", { lease: 7n }))).toBe("ok");
    expect(fixture.as(root, putCommand("x", "1", { lease: 7n }))).toBe(status.AuthOldRevision.message);
    expect(fixture.as(fixture.user("root"), putCommand("x", "1", { lease: 7n }))).toBe("ok");
    expect(fixture.as(alice, putCommand("b", "1", { lease: 7n }))).toBe(status.PermissionDenied.message);
    expect(fixture.as(alice, putCommand("b", "1", { ignoreLease: true }))).toBe(status.KeyNotFound.message);
    expect(fixture.as(alice, revoke)).toBe(status.PermissionDenied.message);
    expect(fixture.as(root, revoke)).toBe("ok");
  });

  it("covers both branches of a transaction, at any depth", () => {
    const alice = fixture.user("alice");
    const outcome = (request: Parameters<typeof txn>[0]): string =>
      fixture.as(alice, { $case: "txn", value: txn(request) });
    const foreign = op.put("x", "1");
    expect(outcome({ success: [op.put("a", "1")] })).toBe("ok");
    expect(outcome({ success: [op.put("a", "1")], failure: [foreign] })).toBe(status.PermissionDenied.message);
    expect(outcome({ success: [op.txn({ success: [op.txn({ failure: [foreign] })] })] })).toBe(
      status.PermissionDenied.message,
    );
    expect(fixture.list("x")).toEqual([]);
  });
});

describe("a token", () => {
  const secretDigest = createHash("sha256").update("secret").digest();
  const assign = (user: string, authRevision: number): CommandBody => ({
    $case: "auth",
    value: { op: { $case: "tokenAssign", value: { user, secretDigest, authRevision: BigInt(authRevision) } } },
  });

  it("is issued only at the auth revision at which the password was checked", () => {
    fixture.enable();
    const { revision } = fixture.reader.auth();
    const { index, result, auth } = fixture.applied(assign("alice", revision));
    expect(result).toMatchObject({ kind: "ok", response: { kind: "token", index } });
    expect(auth).toEqual({ kind: "tokenAssigned", user: "alice", secretDigest: new Uint8Array(secretDigest) });
    expect(fixture.as(anonymousCaller, assign("alice", revision - 1))).toBe(status.AuthOldRevision.message);
    expect(fixture.as(anonymousCaller, assign("mallory", revision))).toBe(status.AuthFailed.message);
  });

  it("is not issued while authentication is disabled", () => {
    expect(fixture.as(anonymousCaller, assign("alice", 1))).toBe(status.AuthNotEnabled.message);
  });

  it.each([
    [
      "the password of its user changes",
      { $case: "userChangePassword", value: { name: "bob", passwordHash: "h" } },
      { kind: "userTokensVoid", user: "bob" },
    ],
    [
      "its user is deleted",
      { $case: "userDelete", value: { name: "bob" } },
      { kind: "userTokensVoid", user: "bob", isDeleted: true },
    ],
    ["authentication is disabled", { $case: "disable", value: {} }, { kind: "allTokensVoid" }],
  ] as const)("is invalidated when %s", (_when, value, change) => {
    fixture.enable();
    expect(fixture.applied({ $case: "auth", value: { op: value } }, root).auth).toEqual(change);
  });
});

/** Returns everything that the auth store exposes, and the state hash. */
function authSnapshot(): unknown {
  const auth = fixture.reader.auth();
  return [auth.enabled, auth.revision, auth.users(), auth.roles(), fixture.reader.hashAll()];
}

describe("the stored auth data", () => {
  it("survives a restart, an export and a switch of state files", () => {
    fixture.enable();
    const before = authSnapshot();
    fixture.reopen({ bootstrap: undefined });
    expect(authSnapshot()).toEqual(before);
    fixture.state.exportTo(join(fixture.dir, "state-2.db"));
    fixture.state.switchFile("state-2.db", () => undefined);
    expect(authSnapshot()).toEqual(before);
    expect(fixture.as(anonymousCaller, putCommand("a", "1"))).toBe(status.UserEmpty.message);
  });

  it("is excluded from etcd's KV hash and included in litecd's full state hash", () => {
    const [keys, all] = [fixture.reader.hashKv(0).hash, fixture.reader.hashAll()];
    fixture.enable();
    expect(fixture.reader.hashKv(0).hash).toBe(keys);
    expect(fixture.reader.hashAll()).not.toBe(all);
  });
});

describe("a reader with its own connection", () => {
  it("checks permissions as of the commit that it reads, and refreshes other auth data when notified", () => {
    fixture.enable();
    const handle = openStateReader({ dir: fixture.dir, file: "state-1.db" });
    try {
      const alice = fixture.user("alice");
      fixture.as(fixture.user("root"), putCommand("b", "open"));
      expect(handle.reader.range(range("b"), alice).count).toBe(1);
      expect(handle.reader.auth().user("carol")).toBeUndefined();
      fixture.auth({ $case: "userRevokeRole", value: { name: "alice", role: "a" } }, root);
      fixture.addUser("carol");
      fixture.as(fixture.user("root"), putCommand("b", "secret"));
      // The reader was not notified of the change, but still enforces it.
      expect(() => handle.reader.range(range("b"), alice)).toThrow(status.AuthOldRevision.message);
      expect(() => handle.reader.range(range("b"), fixture.user("alice"))).toThrow(status.PermissionDenied.message);
      fixture.addUser("dave");
      handle.invalidate("no auth");
      expect(handle.reader.auth().user("dave")).toBeUndefined();
      handle.invalidate("auth");
      expect(handle.reader.auth().user("dave")?.roles).toEqual([]);
    } finally {
      handle.close();
    }
  });
});
