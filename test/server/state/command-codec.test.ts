/**
 * Tests of the command encoding. Later versions must decode a log entry unchanged, and earlier versions must decode it completely or reject
 * it.
 */
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import { expect, it } from "vitest";
import { PutRequest, type RangeRequest } from "../../../proto/gen/etcd/rpc.js";
import type { Auth } from "../../../proto/gen/internal/command.js";
import { decodeCommand, encodeCommand } from "../../../src/server/state/command-codec.js";
import type { CommandBody } from "../../../src/server/state/types.js";

type Named<Body extends { readonly $case: string; readonly value: unknown }> = {
  readonly [Case in Body["$case"]]: Extract<Body, { readonly $case: Case }>["value"];
};

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
const [key, rangeEnd, value] = [utf8("key"), utf8("kez"), utf8("value")];
const put = { key, value, lease: 7n, prevKv: true, ignoreValue: true, ignoreLease: true };
const deletion = { key, rangeEnd, prevKv: true };
const permission = { permType: 2, key, rangeEnd } as const;
const range: RangeRequest = {
  key,
  rangeEnd,
  limit: 1n,
  revision: 2n,
  sortOrder: 1,
  sortTarget: 2,
  serializable: true,
  keysOnly: true,
  countOnly: true,
  minModRevision: 3n,
  maxModRevision: 4n,
  minCreateRevision: 5n,
  maxCreateRevision: 6n,
};

const auth: Named<NonNullable<Auth["op"]>> = {
  enable: {},
  disable: {},
  userAdd: { name: "a", passwordHash: "h", noPassword: true },
  userDelete: { name: "a" },
  userChangePassword: { name: "a", passwordHash: "h" },
  userGrantRole: { user: "a", role: "r" },
  userRevokeRole: { name: "a", role: "r" },
  roleAdd: { name: "r" },
  roleDelete: { role: "r" },
  roleGrantPermission: { name: "r", perm: permission },
  roleRevokePermission: { role: "r", key, rangeEnd },
  tokenAssign: { user: "a", secretDigest: value, authRevision: 3n },
};

/** One command of each kind, with all fields set. A new kind causes a compile error until it is added here. */
const commands: Named<CommandBody> = {
  put,
  deleteRange: deletion,
  txn: {
    compare: [
      { result: 1, target: 0, key, rangeEnd, targetUnion: { $case: "version", value: 1n } },
      { result: 2, target: 1, key, rangeEnd, targetUnion: { $case: "createRevision", value: 2n } },
      { result: 3, target: 2, key, rangeEnd, targetUnion: { $case: "modRevision", value: 3n } },
      { result: 0, target: 3, key, rangeEnd, targetUnion: { $case: "value", value } },
      { result: 0, target: 4, key, rangeEnd, targetUnion: { $case: "lease", value: 7n } },
    ],
    success: [
      { request: { $case: "requestRange", value: range } },
      { request: { $case: "requestPut", value: put } },
      { request: { $case: "requestDeleteRange", value: deletion } },
    ],
    failure: [
      { request: { $case: "requestTxn", value: { compare: [], success: [], failure: [{ request: undefined }] } } },
    ],
  },
  compact: { revision: 5n, physical: true },
  leaseGrant: { id: 7n, ttlSeconds: 60n },
  leaseRevoke: { id: 7n, onlyInTerm: 3n },
  alarm: { action: 1, memberID: 9n, alarm: 2 },
  memberPublish: { id: 9n, name: "n1", clientUrls: ["http://a:2379"] },
  clusterVersionSet: { version: "3.7.0" },
  downgrade: { action: 1, version: "3.6.0" },
  memberAdd: { id: 9n, peerUrls: ["http://a:2380"], learner: true },
  memberRemove: { id: 9n },
  memberUpdate: { id: 9n, peerUrls: ["http://a:2380"] },
  memberPromote: { id: 9n },
  leaseCheckpoint: { leases: [{ id: 7n, remainingSeconds: 50n }], onlyInTerm: 3n },
  auth: { op: { $case: "enable", value: {} } },
  timeMark: { seconds: 1_800_000_000n },
  moved: { alarmId: 7n, destination: "http://new:2379" },
  skipRevisions: { shared: 5n, next: 2_000_000_000n },
  trustSet: { expectedVersion: 2n, document: "{}" },
};

const request = { origin: 1n, boot: 2, sequence: 3 };
const user = { kind: "user", name: "a", authRevision: 4 } as const;

function samples(): readonly (readonly [string, CommandBody])[] {
  return [
    ...Object.entries(commands).map(([$case, body]) => [$case, { $case, value: body } as CommandBody] as const),
    ...Object.entries(auth).map(([$case, op]) => {
      return [`auth ${$case}`, { $case: "auth", value: { op: { $case, value: op } } } as CommandBody] as const;
    }),
  ];
}

it("keeps the encoding of every command stable, since a log outlives the version that wrote it", async () => {
  const lines = samples().map(([name, body]) => {
    const bytes = encodeCommand(request, body, user);
    expect(decodeCommand(bytes).body).toEqual(body);
    return `${name}: ${Buffer.from(bytes).toString("hex")}`;
  });
  // Lines may be added. A changed line means that an older log or an older member would be misinterpreted.
  const byMember = encodeCommand(
    request,
    { $case: "leaseRevoke", value: { id: 7n, onlyInTerm: 3n } },
    { kind: "server" },
  );
  lines.push(`by a member itself: ${Buffer.from(byMember).toString("hex")}`);
  await expect(`${lines.join("\n")}\n`).toMatchFileSnapshot("commands-as-written.txt");
});

const upgrade = /unknown command or field, written by a newer litecd; upgrade this member/;

it("stops a member that encounters an unknown command", () => {
  const bytes = wrapInField(77, value);
  expect(() => decodeCommand(Buffer.concat([encodeCommand(request, samples()[0]?.[1] as CommandBody), bytes]))).toThrow(
    upgrade,
  );
  expect(() => decodeCommand(bytes)).toThrow(upgrade);
  expect(() => decodeCommand(new Uint8Array(0))).toThrow(upgrade);
});

/** Encodes a message whose only field is `message`. */
function wrapInField(field: number, message: Uint8Array): Uint8Array {
  const writer = new BinaryWriter().uint32((field << 3) | 2);
  return writer.bytes(message).finish();
}

/** A transaction with one put. */
function txnWith(putRequest: Uint8Array): Uint8Array {
  return wrapInField(12, wrapInField(2, wrapInField(2, putRequest)));
}

it("stops a member that encounters an unknown field nested in a command", () => {
  const known = PutRequest.encode(put).finish();
  expect(decodeCommand(txnWith(known)).body).toMatchObject({
    $case: "txn",
    value: { success: [{ request: { value: put } }] },
  });
  expect(() => decodeCommand(txnWith(Buffer.concat([known, wrapInField(99, value)])))).toThrow(upgrade);
});
