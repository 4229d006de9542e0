/**
 * Formats requests for the log as etcd does: keys and sizes, but never values. Only allowlisted fields are written, so passwords and tokens
 * cannot leak.
 */

import {
  AlarmRequest_AlarmAction,
  AlarmType,
  type Compare,
  Compare_CompareTarget,
  type PutRequest,
  type RangeRequest,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import type { Auth } from "../../../proto/gen/internal/command.js";
import { hexId } from "../../base/text/format-numbers.js";
import { decodeCommand } from "../state/command-codec.js";
import { valueBytes } from "../state/kv/key-value-codec.js";
import type { CommandBody } from "../state/types.js";

/** Longer descriptions are truncated to keep the log readable. */
const textLengthMax = 4096;
const keyBytesMax = 256;

/** Describes a Raft log command and the user who issued it. */
export function describeEntry(data: Uint8Array): string {
  const { request, caller, body } = decodeCommand(data);
  const user = caller.kind === "user" ? ` username:${quoted(caller.name)} auth_revision:${caller.authRevision}` : "";
  return truncate(`header:<ID:${request.sequence}${user} > ${describeCommand(body)}`);
}

function describeCommand(body: CommandBody): string {
  switch (body.$case) {
    case "put":
      return `put:<${describePut(body.value)}>`;
    case "deleteRange":
      return `delete_range:<${describeKeys(body.value)}>`;
    case "txn":
      return `txn:<${describeTxn(body.value)}>`;
    case "compact":
      return `compaction:<revision:${body.value.revision} >`;
    case "leaseGrant":
      return `lease_grant:<ttl:${body.value.ttlSeconds}-second id:${hexId(body.value.id)}>`;
    case "leaseRevoke":
      return `lease_revoke:<id:${hexId(body.value.id)}>`;
    case "leaseCheckpoint":
      return `lease_checkpoint:<leases:${body.value.leases.length} >`;
    case "alarm": {
      const { action, alarm, memberID } = body.value;
      const [actionName, type] = [enumName(AlarmRequest_AlarmAction, action), enumName(AlarmType, alarm)];
      return `alarm:<action:${actionName} memberID:${hexId(memberID)} alarm:${type} >`;
    }
    case "clusterVersionSet":
      return `cluster_version_set:<ver:${quoted(body.value.version)} >`;
    case "timeMark":
      return `time_mark:<seconds:${body.value.seconds} >`;
    case "memberPublish":
      return `cluster_member_attr_set:<member_ID:${hexId(body.value.id)} name:${quoted(body.value.name)} >`;
    case "auth":
      return body.value.op === undefined ? "auth:<>" : describeAuth(body.value.op);
    case "downgrade":
    case "skipRevisions":
    case "trustSet":
    case "moved":
    case "memberAdd":
    case "memberRemove":
    case "memberUpdate":
    case "memberPromote":
      return `${snakeCase(body.$case)}:<>`;
  }
}

/** Describes an auth operation. Only user and role names are included, because other fields can hold password hashes and token digests. */
function describeAuth(op: NonNullable<Auth["op"]>): string {
  const what = `auth_${snakeCase(op.$case)}`;
  switch (op.$case) {
    case "enable":
    case "disable":
      return `${what}:<>`;
    case "userAdd":
    case "userChangePassword":
    case "userDelete":
      return `${what}:<name:${quoted(op.value.name)}>`;
    case "userGrantRole":
      return `${what}:<user:${quoted(op.value.user)} role:${quoted(op.value.role)} >`;
    case "userRevokeRole":
      return `${what}:<name:${quoted(op.value.name)} role:${quoted(op.value.role)} >`;
    case "roleAdd":
      return `${what}:<name:${quoted(op.value.name)} >`;
    case "roleDelete":
      return `${what}:<role:${quoted(op.value.role)} >`;
    case "roleGrantPermission":
      return `${what}:<${quoted(op.value.name)} >`;
    case "roleRevokePermission":
      return `${what}:<${quoted(op.value.role)} >`;
    case "tokenAssign":
      return `authenticate:<name:${quoted(op.value.user)}>`;
  }
}

/** Returns text such as `key:"foo" value_size:11 `, followed by the lease if there is one. */
export function describePut(put: PutRequest): string {
  const lease = put.lease === 0n ? "" : `lease:${put.lease} `;
  return `key:${quoted(put.key)} value_size:${valueBytes(put)} ${lease}`;
}

export function describeKeys({ key, rangeEnd }: Pick<RangeRequest, "key" | "rangeEnd">): string {
  return `key:${quoted(key)} ${rangeEnd.length === 0 ? "" : `range_end:${quoted(rangeEnd)} `}`;
}

export function describeRange(request: RangeRequest): string {
  const { limit, revision, serializable, keysOnly, countOnly } = request;
  const words = [
    limit === 0n ? "" : `limit:${limit} `,
    revision === 0n ? "" : `revision:${revision} `,
    serializable ? "serializable:true " : "",
    keysOnly ? "keys_only:true " : "",
    countOnly ? "count_only:true " : "",
  ];
  return `${describeKeys(request)}${words.join("")}`;
}

export function describeTxn({ compare, success, failure }: TxnRequest): string {
  const branches = [`success:<${success.map(describeOperation).join(" ")}>`];
  if (failure.length > 0) branches.push(`failure:<${failure.map(describeOperation).join(" ")}>`);
  return truncate([...compare.map(describeCompare), ...branches].join(" "));
}

function describeCompare({ target, key, rangeEnd, targetUnion }: Compare): string {
  // The value in a txn compare is user data, so log only its size.
  const value = targetUnion?.$case === "value" ? `value_size:${targetUnion.value.length} ` : "";
  return `compare:<target:${enumName(Compare_CompareTarget, target)} ${describeKeys({ key, rangeEnd })}${value}>`;
}

function describeOperation({ request }: RequestOp): string {
  switch (request?.$case) {
    case "requestRange":
      return `request_range:<${describeRange(request.value)}>`;
    case "requestPut":
      return `request_put:<${describePut(request.value)}>`;
    case "requestDeleteRange":
      return `request_delete_range:<${describeKeys(request.value)}>`;
    case "requestTxn":
      return `request_txn:<${describeTxn(request.value)}>`;
    case undefined:
      return "";
  }
}

/** Quotes bytes, escaping unprintable ones in octal as Go does. */
function quoted(text: Uint8Array | string): string {
  const bytes = Buffer.from(text);
  const shown = bytes.subarray(0, keyBytesMax).toString("latin1");
  const escaped = shown.replace(/[\\"]/g, "\\$&").replace(/[^ -~]/g, octal);
  return `"${escaped}${bytes.length > keyBytesMax ? "..." : ""}"`;
}

function octal(character: string): string {
  return `\\${character.charCodeAt(0).toString(8).padStart(3, "0")}`;
}

function truncate(text: string): string {
  return text.length > textLengthMax ? `${text.slice(0, textLengthMax)}...` : text;
}

function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

function enumName(names: Readonly<Record<string, number>>, value: number): string {
  return Object.keys(names).find((name) => names[name] === value) ?? String(value);
}

/** Formats a duration like Go, to match etcd's logs: `1.5s`, `314.527ms`, `98.3µs`. */
export function durationText(durationMs: number): string {
  if (durationMs >= 1000) return `${trimmed(durationMs / 1000)}s`;
  return durationMs >= 1 ? `${trimmed(durationMs)}ms` : `${trimmed(durationMs * 1000)}µs`;
}

function trimmed(value: number): string {
  return String(Number(value.toFixed(6)));
}

/** Capitalizes a name. This converts litecd's method names to etcd's, for example `leaseGrant` to `LeaseGrant`. */
export function capitalize(name: string): string {
  return `${name.charAt(0).toUpperCase()}${name.slice(1)}`;
}
