/** Every RPC as a row of the permission table. `auth-table.test.ts` checks which callers may make each call. */

import type { ServiceError } from "@grpc/grpc-js";
import { Code } from "../../../proto/status.js";
import type { CallExtras, RawClient } from "../../support/clients/raw-client.js";
import { freePort } from "../../support/free-ports.js";
import { bytes } from "../message-builders.js";

/** Context passed to each row: the client, and root's token for setting up the call. */
export interface RowContext {
  readonly client: RawClient;
  readonly root: CallExtras;
  /** Returns a different number on each call. */
  readonly unique: () => number;
}

/** Makes the call as `actor` and settles as the call does. A denied watch rejects with its cancel reason. */
export type Row = (context: RowContext, actor: CallExtras) => Promise<unknown>;

/** The range that the read-write user may access. Only root has permissions outside a/ and b/. */
const permittedRange = { key: bytes("a/"), rangeEnd: bytes("a0") };
const key = bytes("a/key");
const put = { key, value: bytes("v") };
const unknownId = 0x1234n;

/** Grants a lease and attaches a key in the read-write user's range. */
async function grantLeaseWithKey({ client, root }: RowContext): Promise<bigint> {
  const { ID } = await client.leaseGrant({ TTL: 600n }, root);
  await client.put({ key: bytes("a/leased"), value: bytes("v"), lease: ID }, root);
  return ID;
}

const requestPut = (extra: object = {}) => ({ request: { $case: "requestPut" as const, value: { ...put, ...extra } } });
const requestRange = { request: { $case: "requestRange" as const, value: permittedRange } };
const requestDelete = (extra: object = {}) => ({
  request: { $case: "requestDeleteRange" as const, value: { ...permittedRange, ...extra } },
});
const nested = (success: readonly object[], failure: readonly object[] = []) => ({
  request: { $case: "requestTxn" as const, value: { success: [...success], failure: [...failure] } },
});

const kvRows: Readonly<Record<string, Row>> = {
  Range: ({ client }, actor) => client.range(permittedRange, actor),
  "Range serializable": ({ client }, actor) => client.range({ ...permittedRange, serializable: true }, actor),
  "Range of one key": ({ client }, actor) => client.range({ key }, actor),
  "Range past the permitted end": ({ client }, actor) =>
    client.range({ key: bytes("a/"), rangeEnd: bytes("a1") }, actor),
  "Range open-ended": ({ client }, actor) => client.range({ key, rangeEnd: Buffer.from([0]) }, actor),
  "Range reversed": ({ client }, actor) => client.range({ key: bytes("a/z"), rangeEnd: bytes("a/a") }, actor),
  "Range without a key": ({ client }, actor) => client.range({}, actor),
  Put: ({ client }, actor) => client.put(put, actor),
  "Put with prev_kv": ({ client }, actor) => client.put({ ...put, prevKv: true }, actor),
  "Put with ignore_value": async ({ client, root }, actor) => {
    await client.put(put, root);
    return client.put({ key, ignoreValue: true }, actor);
  },
  "Put on a lease with keys": async (context, actor) =>
    context.client.put({ key: bytes("b/key"), value: bytes("v"), lease: await grantLeaseWithKey(context) }, actor),
  DeleteRange: ({ client }, actor) => client.deleteRange(permittedRange, actor),
  "DeleteRange with prev_kv": ({ client }, actor) => client.deleteRange({ ...permittedRange, prevKv: true }, actor),
  "Txn of a range": ({ client }, actor) => client.txn({ success: [requestRange] }, actor),
  "Txn of a put": ({ client }, actor) => client.txn({ success: [requestPut()] }, actor),
  "Txn of a put with prev_kv": ({ client }, actor) => client.txn({ success: [requestPut({ prevKv: true })] }, actor),
  "Txn of a put on a lease with keys": async (context, actor) => {
    const lease = await grantLeaseWithKey(context);
    return context.client.txn({ success: [requestPut({ key: bytes("b/key"), lease })] }, actor);
  },
  "Txn of a deletion": ({ client }, actor) => client.txn({ success: [requestDelete({ prevKv: true })] }, actor),
  "Txn with the put in the branch not taken": ({ client }, actor) => client.txn({ failure: [requestPut()] }, actor),
  "Txn with a nested put": ({ client }, actor) => client.txn({ success: [nested([requestPut()])] }, actor),
  "Txn with a nested put in the branch not taken": ({ client }, actor) =>
    client.txn({ failure: [nested([], [nested([requestPut()])])] }, actor),
  "Txn with a nested compare": ({ client }, actor) => {
    const value = { compare: [{ key }], success: [] };
    return client.txn({ success: [{ request: { $case: "requestTxn", value } }] }, actor);
  },
  "Txn of a compare and a put under b/": ({ client }, actor) =>
    client.txn({ compare: [{ key, rangeEnd: bytes("a0") }], success: [requestPut({ key: bytes("b/key") })] }, actor),
  "Txn without ops": ({ client }, actor) => client.txn({}, actor),
  Compact: ({ client }, actor) => client.compact({ revision: 1_000_000n }, actor),
};

const watchRows: Readonly<Record<string, Row>> = {
  Watch: ({ client }, actor) => watchOnce(client, permittedRange, actor),
  "Watch of one key": ({ client }, actor) => watchOnce(client, { key }, actor),
  "Watch past the permitted end": ({ client }, actor) =>
    watchOnce(client, { key: bytes("a/"), rangeEnd: bytes("a1") }, actor),
  "Watch open-ended": ({ client }, actor) => watchOnce(client, { key, rangeEnd: Buffer.from([0]) }, actor),
  "Watch of everything": ({ client }, actor) => watchOnce(client, { rangeEnd: Buffer.from([0]) }, actor),
};

async function watchOnce(client: RawClient, createRequest: object, actor: CallExtras): Promise<void> {
  const stream = client.watch(actor);
  stream.send({ requestUnion: { $case: "createRequest", value: createRequest } });
  try {
    const { canceled, cancelReason } = await stream.next();
    if (canceled) throw new Error(`canceled: ${cancelReason}`);
  } finally {
    stream.cancel();
  }
}

const leaseRows: Readonly<Record<string, Row>> = {
  LeaseGrant: ({ client }, actor) => client.leaseGrant({ TTL: 600n }, actor),
  LeaseRevoke: async (context, actor) => context.client.leaseRevoke({ ID: await grantLeaseWithKey(context) }, actor),
  "LeaseRevoke of an unknown lease": ({ client }, actor) => client.leaseRevoke({ ID: unknownId }, actor),
  LeaseKeepAlive: async (context, actor) => keepAliveOnce(context.client, await grantLeaseWithKey(context), actor),
  "LeaseKeepAlive of an unknown lease": ({ client }, actor) => keepAliveOnce(client, unknownId, actor),
  LeaseTimeToLive: async (context, actor) =>
    context.client.leaseTimeToLive({ ID: await grantLeaseWithKey(context) }, actor),
  "LeaseTimeToLive with keys": async (context, actor) =>
    context.client.leaseTimeToLive({ ID: await grantLeaseWithKey(context), keys: true }, actor),
  "LeaseTimeToLive of an unknown lease": ({ client }, actor) => client.leaseTimeToLive({ ID: unknownId }, actor),
  LeaseLeases: async (context, actor) => {
    await grantLeaseWithKey(context);
    return context.client.leaseLeases({}, actor);
  },
};

async function keepAliveOnce(client: RawClient, ID: bigint, actor: CallExtras): Promise<void> {
  const stream = client.leaseKeepAlive(actor);
  stream.send({ ID });
  try {
    await stream.next();
  } finally {
    stream.cancel();
  }
}

const clusterRows: Readonly<Record<string, Row>> = {
  MemberList: ({ client }, actor) => client.memberList({}, actor),
  "MemberList linearizable": ({ client }, actor) => client.memberList({ linearizable: true }, actor),
  MemberAdd: async ({ client, root }, actor) => {
    // The server connects to this port, so it must not belong to another test.
    const port = await freePort();
    const { member } = await client.memberAdd({ peerURLs: [`http://127.0.0.1:${port}`], isLearner: true }, actor);
    await client.memberRemove({ ID: member?.ID ?? 0n }, root);
  },
  MemberRemove: ({ client }, actor) => client.memberRemove({ ID: unknownId }, actor),
  MemberUpdate: ({ client }, actor) => client.memberUpdate({ ID: unknownId, peerURLs: ["http://127.0.0.1:1"] }, actor),
  MemberPromote: ({ client }, actor) => client.memberPromote({ ID: unknownId }, actor),
};

const maintenanceRows: Readonly<Record<string, Row>> = {
  "Alarm get": ({ client }, actor) => client.alarm({}, actor),
  "Alarm deactivate": ({ client }, actor) => client.alarm({ action: 2, alarm: 1, memberID: unknownId }, actor),
  Status: ({ client }, actor) => client.status({}, actor),
  Defragment: ({ client }, actor) => client.defragment({}, actor),
  Hash: ({ client }, actor) => client.hash({}, actor),
  HashKV: ({ client }, actor) => client.hashKv({}, actor),
  Snapshot: async ({ client }, actor) => {
    const stream = client.snapshot({}, actor);
    try {
      await stream.next();
    } finally {
      stream.cancel();
    }
  },
  MoveLeader: ({ client }, actor) => client.moveLeader({ targetID: unknownId }, actor),
  "Downgrade validate": ({ client }, actor) => client.downgrade({ action: 0, version: "1.0" }, actor),
};

const authRows: Readonly<Record<string, Row>> = {
  AuthEnable: ({ client }, actor) => client.authEnable({}, actor),
  AuthStatus: ({ client }, actor) => client.authStatus({}, actor),
  Authenticate: ({ client }, actor) => client.authenticate({ name: "alice", password: "alice" }, actor),
  "Authenticate with a wrong password": ({ client }, actor) =>
    client.authenticate({ name: "alice", password: "bob" }, actor),
  "Authenticate as an unknown user": ({ client }, actor) =>
    client.authenticate({ name: "nobody", password: "alice" }, actor),
  "Authenticate as a passwordless user": ({ client }, actor) =>
    client.authenticate({ name: "bare", password: "" }, actor),
  UserAdd: ({ client, unique }, actor) => client.userAdd({ name: `user${unique()}`, password: "p" }, actor),
  "UserAdd without a name": ({ client }, actor) => client.userAdd({ password: "p" }, actor),
  "UserAdd with a long password": ({ client }, actor) =>
    client.userAdd({ name: "long", password: "p".repeat(73) }, actor),
  "UserAdd of an existing user": ({ client }, actor) => client.userAdd({ name: "alice", password: "p" }, actor),
  "UserGet of alice": ({ client }, actor) => client.userGet({ name: "alice" }, actor),
  "UserGet of an unknown user": ({ client }, actor) => client.userGet({ name: "nobody" }, actor),
  UserList: ({ client }, actor) => client.userList({}, actor),
  "UserDelete of root": ({ client }, actor) => client.userDelete({ name: "root" }, actor),
  "UserDelete of an unknown user": ({ client }, actor) => client.userDelete({ name: "nobody" }, actor),
  UserChangePassword: ({ client }, actor) => client.userChangePassword({ name: "bare", password: "p" }, actor),
  UserGrantRole: ({ client }, actor) => client.userGrantRole({ user: "alice", role: "a" }, actor),
  "UserGrantRole of an unknown role": ({ client }, actor) =>
    client.userGrantRole({ user: "alice", role: "none" }, actor),
  "UserRevokeRole of root": ({ client }, actor) => client.userRevokeRole({ name: "root", role: "root" }, actor),
  "UserRevokeRole not granted": ({ client }, actor) => client.userRevokeRole({ name: "alice", role: "none" }, actor),
  RoleAdd: ({ client, unique }, actor) => client.roleAdd({ name: `role${unique()}` }, actor),
  "RoleAdd of an existing role": ({ client }, actor) => client.roleAdd({ name: "a" }, actor),
  "RoleGet of a": ({ client }, actor) => client.roleGet({ role: "a" }, actor),
  "RoleGet of an unknown role": ({ client }, actor) => client.roleGet({ role: "none" }, actor),
  RoleList: ({ client }, actor) => client.roleList({}, actor),
  "RoleDelete of root": ({ client }, actor) => client.roleDelete({ role: "root" }, actor),
  "RoleDelete of an unknown role": ({ client }, actor) => client.roleDelete({ role: "none" }, actor),
  RoleGrantPermission: ({ client }, actor) =>
    client.roleGrantPermission({ name: "other", perm: { permType: 2, key: bytes("o") } }, actor),
  "RoleGrantPermission without a permission": ({ client }, actor) =>
    client.roleGrantPermission({ name: "other" }, actor),
  RoleRevokePermission: ({ client }, actor) => client.roleRevokePermission({ role: "a", key: bytes("none") }, actor),
};

const lockRows: Readonly<Record<string, Row>> = {
  Lock: async ({ client, root, unique }, actor) => {
    const { ID } = await client.leaseGrant({ TTL: 600n }, root);
    return client.lock({ name: bytes(`a/lock${unique()}`), lease: ID }, actor);
  },
  Unlock: ({ client }, actor) => client.unlock({ key: bytes("a/none") }, actor),
  Campaign: async ({ client, root, unique }, actor) => {
    const { ID } = await client.leaseGrant({ TTL: 600n }, root);
    return client.campaign({ name: bytes(`a/campaign${unique()}`), lease: ID }, actor);
  },
  Proclaim: async (context, actor) => context.client.proclaim({ leader: await electLeader(context) }, actor),
  Leader: async (context, actor) => context.client.leader({ name: (await electLeader(context))?.name ?? key }, actor),
  Observe: async (context, actor) => {
    const leader = await electLeader(context);
    const stream = context.client.observe({ name: leader?.name ?? key }, actor);
    try {
      await stream.next();
    } finally {
      stream.cancel();
    }
  },
  Resign: async (context, actor) => context.client.resign({ leader: await electLeader(context) }, actor),
  "Health check": ({ client }, actor) => client.healthCheck({}, actor),
};

async function electLeader({ client, root, unique }: RowContext) {
  const { ID } = await client.leaseGrant({ TTL: 600n }, root);
  return (await client.campaign({ name: bytes(`a/election${unique()}`), lease: ID }, root)).leader;
}

export const rows: Readonly<Record<string, Row>> = {
  ...kvRows,
  ...watchRows,
  ...leaseRows,
  ...clusterRows,
  ...maintenanceRows,
  ...authRows,
  ...lockRows,
};

const codeNames = new Map<number, string>(Object.entries(Code).map(([name, code]) => [code, name]));

/** Returns the outcome of a call as one line: `ok`, or the status code and message. */
export async function outcomeOf(call: Promise<unknown>): Promise<string> {
  try {
    await call;
    return "ok";
  } catch (error) {
    const { code, details = "", message = "" } = unwrapStreamError(error as Partial<ServiceError>);
    const name = code === undefined ? undefined : codeNames.get(code);
    return name === undefined ? message : `${name} ${details}`.trim();
  }
}

/** Extracts the status from the error of an ended stream, whose message contains it as JSON. */
function unwrapStreamError(error: Partial<ServiceError>): Partial<ServiceError> {
  const [, status] = /^the stream ended: (\{.*\})$/.exec(error.message ?? "") ?? [];
  return status === undefined ? error : (JSON.parse(status) as Partial<ServiceError>);
}
