/** A watch ends when its user is deleted or loses the read permission, and delivers no later change. */
import { afterEach, describe, expect, it } from "vitest";
import { WatchCreateRequest, type WatchRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Auth } from "../../../proto/gen/internal/command.js";
import { status } from "../../../proto/status.js";
import { SimpleTokens } from "../../../src/server/api/auth/tokens.js";
import { serverCaller } from "../../../src/server/state/auth/auth-types.js";
import type { Applied } from "../../../src/server/state/types.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { neverAborted, putCommand } from "../replica/in-memory-cluster.js";
import { useFixtures } from "./fixture.js";

type Op = Auth["op"];

const openFixture = useFixtures(afterEach);
const range = { key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
const denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
const canceled = { watchId: 0n, created: false, canceled: true, cancelReason: denied, events: [] };

const addUser = (name: string): Op => ({ $case: "userAdd", value: { name, passwordHash: "", noPassword: true } });
const grantRole = (user: string, role: string): Op => ({ $case: "userGrantRole", value: { user, role } });
const grant = (permType: 0 | 1): Op => ({
  $case: "roleGrantPermission",
  value: { name: "r", perm: { permType, ...range } },
});
const deleteAda: Op = { $case: "userDelete", value: { name: "ada" } };
const revokeRole: Op = { $case: "userRevokeRole", value: { name: "ada", role: "r" } };
const enable: Op = { $case: "enable", value: {} };
const disable: Op = { $case: "disable", value: {} };

/** Creates root, and a user ada who may read the range. Authentication is enabled unless `last` overrides that. */
async function setUp(last: readonly Op[] = [enable]) {
  const fixture = openFixture();
  const { replica, services } = fixture;
  const apply = async (...ops: readonly Op[]): Promise<void> => {
    for (const op of ops) await replica.propose({ $case: "auth", value: { op } }, { caller: serverCaller });
  };
  await apply(addUser("root"), grantRole("root", "root"), addUser("ada"), { $case: "roleAdd", value: { name: "r" } });
  await apply(grant(0), grantRole("ada", "r"), ...last);
  const as = (certificateName: string | undefined) => ({ ...fixture.context(), certificateName });
  /** Returns a function that reads the next response. */
  const watch = async (user: string | undefined, startRevision = 0n, context: CallContext = as(user)) => {
    async function* requests(): AsyncGenerator<WatchRequest> {
      yield { requestUnion: { $case: "createRequest", value: WatchCreateRequest.create({ ...range, startRevision }) } };
    }
    const responses = services.watch.watch(requests(), context)[Symbol.asyncIterator]();
    const next = async (): Promise<unknown> => (await responses.next()).value;
    expect(await next()).toMatchObject({ created: true, canceled: false });
    return next;
  };
  /** Keeps the following entries from the hub, and returns the list in which they are collected. */
  const holdBack = (): Applied[] => {
    const held: Applied[] = [];
    replica.onApplied = (batch) => void held.push(...batch);
    return held;
  };
  const put = (key = "k") => replica.propose(putCommand(key), { caller: serverCaller });
  return { fixture, apply, as, watch, holdBack, put };
}

it.each<[string, Op]>([
  ["its user is deleted", deleteAda],
  ["the role is revoked", revokeRole],
  ["the role is deleted", { $case: "roleDelete", value: { role: "r" } }],
  ["the permission is revoked", { $case: "roleRevokePermission", value: { role: "r", ...range } }],
  ["the permission becomes write-only", grant(1)],
])("cancels a watch when %s, after the earlier events", async (_, op) => {
  const { fixture, apply, watch, put } = await setUp();
  const [ada, root] = [await watch("ada"), await watch("root")];
  await put();
  await apply(op);
  await put();
  expect([await ada(), await ada()]).toMatchObject([{ events: [{ kv: { version: 1n } }] }, canceled]);
  expect([await root(), await root()]).toMatchObject([{ events: [{}] }, { events: [{ kv: { version: 2n } }] }]);
  expect(fixture.hub.stats().watchers).toBe(1);
});

it.each<[string, readonly Op[]]>([
  ["a change of another user", [addUser("bob")]],
  ["a changed password", [{ $case: "userChangePassword", value: { name: "ada", passwordHash: "x" } }]],
  ["the deletion of its user while authentication is disabled", [disable, deleteAda]],
])("continues a watch after %s", async (_, ops) => {
  const { apply, watch, put } = await setUp();
  const ada = await watch("ada");
  await apply(...ops);
  await put();
  expect(await ada()).toMatchObject({ canceled: false, events: [{}] });
});

it("cancels the watches without a permitted certificate when authentication is enabled", async () => {
  const { apply, watch, put } = await setUp([]);
  const [anonymous, unknown, ada] = [await watch(undefined), await watch("eve"), await watch("ada")];
  await apply(enable);
  await put();
  const userEmpty = { ...canceled, cancelReason: expect.stringContaining(status.UserEmpty.message) };
  expect([await anonymous(), await unknown(), await ada()]).toMatchObject([userEmpty, canceled, { events: [{}] }]);
});

it("cancels a watch whose user is deleted and created again within one batch", async () => {
  const { fixture, apply, watch, holdBack, put } = await setUp();
  const [ada, batch] = [await watch("ada"), holdBack()];
  await apply(deleteAda, addUser("ada"), grantRole("ada", "r"));
  await put();
  fixture.hub.onApplied(batch);
  expect(await ada()).toMatchObject(canceled);
});

it("cancels a watch that catches up from a state which is ahead of the hub", async () => {
  const { apply, watch, holdBack, put } = await setUp();
  await put();
  const ada = await watch("ada", 1n);
  holdBack();
  await apply(revokeRole);
  await put();
  expect(await ada()).toMatchObject(canceled);
});

it("cancels a watch if the revocation arrives in a snapshot", async () => {
  const { fixture, apply, watch, holdBack } = await setUp();
  const ada = await watch("ada");
  holdBack();
  await apply(revokeRole);
  fixture.hub.restored();
  expect(await ada()).toMatchObject(canceled);
});

const add = (passwordHash: string): Op => ({
  $case: "userAdd",
  value: { name: "bob", passwordHash, noPassword: false },
});

describe("a watch with a token", () => {
  const recreate = [{ $case: "userDelete", value: { name: "bob" } }, add("other"), grantRole("bob", "r")] as const;
  const changePassword: Op = { $case: "userChangePassword", value: { name: "bob", passwordHash: "other" } };
  const loginNeeded = { canceled: true, cancelReason: expect.stringContaining(status.InvalidAuthToken.message) };
  const continued = { canceled: false, events: [{}] };

  it.each<[string, readonly Op[], readonly Op[], object]>([
    ["needs a new login if a snapshot has a new user of its name", [], recreate, loginNeeded],
    ["continues if a snapshot changes only other users", [], [deleteAda, addUser("ada")], continued],
    ["continues if its password was changed before a snapshot", [changePassword], [deleteAda], continued],
  ])("%s", async (_, before, inSnapshot, expected) => {
    const { fixture, apply, watch, holdBack, put } = await setUp();
    await apply(add("first"), grantRole("bob", "r"));
    const authRevision = fixture.replica.state.auth().revision;
    const token = await new SimpleTokens(fixture.replica, fixture.tokens).assign(
      { user: "bob", authRevision },
      neverAborted(),
    );
    const bob = await watch(undefined, 0n, { ...fixture.context(), metadata: new Map([["token", [token]]]) });
    await apply(...before);
    holdBack();
    await apply(...inSnapshot);
    await put();
    fixture.hub.restored();
    expect(await bob()).toMatchObject(expected);
  });
});

it("ends the observation of an election", async () => {
  const { fixture, apply, as, put } = await setUp();
  await put("k/1");
  const leaders = fixture.services.election.observe({ name: range.key }, as("ada"))[Symbol.asyncIterator]();
  await leaders.next();
  const next = leaders.next();
  await expect.poll(() => fixture.hub.stats().watchers).toBe(1);
  await apply(revokeRole);
  await Promise.all([expect(next).rejects.toThrow(status.PermissionDenied.message), put("k/1")]);
});
