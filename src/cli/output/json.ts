/**
 * The `json` output format: one line per response. Each line matches the `encoding/json` output for the response struct of etcd's Go
 * client.
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { readableText, reportText } from "../../admin/values/report-json.js";
import {
  formatDuration,
  type JsonMember,
  jsonArray,
  jsonBytes,
  jsonObject,
  jsonString,
  optional,
} from "../../base/go/go-formats.js";
import { hexId } from "../../base/text/format-numbers.js";
import {
  type EndpointHash,
  type EndpointHealth,
  type EndpointStatus,
  type EventFields,
  type Printer,
  partEdges,
  type ResultOf,
  type Style,
} from "./results.js";

type Header = rpc.ResponseHeader | undefined;

/** The printer of `-w json`. */
export const jsonPrinter: Printer = {
  range: (part) => rangeText(part),
  put: ({ response }) => line(putMembers(response)),
  deleteRange: ({ response }) => line(deleteMembers(response)),
  txn: ({ response }) => line(txnMembers(response)),
  watch: ({ response }) => line(watchMembers(response)),
  leaseGrant: ({ response: { header: from, ID, TTL, error } }) => {
    return line([...headerMembers(from), ["ID", `${ID}`], ["TTL", `${TTL}`], ["Error", jsonString(error)]]);
  },
  leaseTimeToLive: ({ response }) => line(timeToLiveMembers(response)),
  leaseList: ({ response }) => {
    const leases = response.leases.map(({ ID }) => jsonObject([["id", `${ID}`]]));
    return line([...headerMembers(response.header), ["leases", jsonArray(leases)]]);
  },
  leaseKeepAlive: ({ response: { header: from, ID, TTL } }) => {
    return line([...headerMembers(from), ["ID", `${ID}`], ["TTL", `${TTL}`]]);
  },
  alarm: ({ response }) => {
    const alarms = response.alarms.map(({ memberID, alarm }) => {
      return jsonObject([
        ["memberID", optional.number(memberID)],
        ["alarm", optional.number(alarm)],
      ]);
    });
    return line([header(response.header), ["alarms", optional.array(alarms)]]);
  },
  memberList: ({ response }, style) => line(memberListMembers(response, style)),
  memberAdd: ({ response }, style) => {
    const [from, members] = memberListMembers(response, style);
    const added = response.member === undefined ? undefined : member(response.member, style);
    return line([from, ["member", added], members]);
  },
  memberChange: ({ response }, style) => line(memberListMembers(response, style)),
  endpointHealth: ({ endpoints }) => list(endpoints.map(health)),
  endpointStatus: ({ endpoints }) => list(endpoints.map(endpointStatus)),
  endpointHash: ({ endpoints }) => list(endpoints.map(endpointHash)),
  snapshotStatus: ({ status: { hash, revision, keys, sizeBytes, version } }) => {
    const numbers = Object.entries({ hash, revision, totalKey: keys, totalSize: sizeBytes });
    return line([...numbers.map(([name, value]): JsonMember => [name, `${value}`]), ["version", jsonString(version)]]);
  },
  hashKv: ({ hash: { hash, hashRevision, compactRevision } }) => {
    const numbers = Object.entries({ hash, hashRevision, compactRevision });
    return line(numbers.map(([name, value]): JsonMember => [name, `${value}`]));
  },
  moveLeader: ({ response }) => line([header(response.header)]),
  roleGet: ({ response }) => line([header(response.header), ["perm", optional.array(response.perm.map(permission))]]),
  roleList: ({ response }) => line([header(response.header), ["roles", names(response.roles)]]),
  userGet: ({ response }) => line([header(response.header), ["roles", names(response.roles)]]),
  userList: ({ response }) => line([header(response.header), ["users", names(response.users)]]),
  authStatus: ({ response: { header: from, enabled, authRevision } }) => {
    return line([header(from), ["enabled", optional.true(enabled)], ["authRevision", optional.number(authRevision)]]);
  },
  downgrade: ({ response }) => line([header(response.header), ["version", optional.string(response.version)]]),
  summary: ({ counts }) => line(Object.entries(counts).map(([name, count]): JsonMember => [name, `${count}`])),
  difference: ({ difference, key, values }) => {
    return line([
      ["difference", jsonString(difference)],
      ...bytesAndText("key", key),
      ...bytesAndText("source_value", values?.source),
      ...bytesAndText("dest_value", values?.dest),
      ["diff", maybe(values?.diff, (lines) => jsonArray(lines.map(jsonString)))],
    ]);
  },
  event: ({ level, message, time, facts }) => {
    const allFields: EventFields = { level, ts: time.toISOString(), msg: message, ...facts };
    const members = Object.entries(allFields);
    return line(members.map(([name, value]) => [name, typeof value === "number" ? `${value}` : jsonString(value)]));
  },
  report: ({ data }) => `${reportText(data)}\n`,
  change: ({ response }) => line([header(response.header)]),
};

function line(members: readonly JsonMember[]): string {
  return `${jsonObject(members)}\n`;
}

/** Formats a JSON array. An empty list is printed as `null`, because etcdctl prints a nil Go slice that way. */
function list(items: readonly string[]): string {
  return `${items.length === 0 ? "null" : jsonArray(items)}\n`;
}

function names(values: readonly string[]): string | undefined {
  return optional.array(values.map(jsonString));
}

/** With `--hex`, the cluster and member IDs are hex strings. Only membership responses pass a `style`. */
function id(value: bigint, style?: Style): string | undefined {
  return style?.hex === true ? jsonString(hexId(value)) : optional.number(value);
}

function headerMembers(from: Header, style?: Style): JsonMember[] {
  if (from === undefined) return [];
  return [
    ["cluster_id", id(from.clusterId, style)],
    ["member_id", id(from.memberId, style)],
    ["revision", optional.number(from.revision)],
    ["raft_term", optional.number(from.raftTerm)],
  ];
}

function header(from: Header, style?: Style): JsonMember {
  return ["header", from === undefined ? undefined : jsonObject(headerMembers(from, style))];
}

function keyValue(kv: KeyValue): string {
  return jsonObject([
    ["key", optional.bytes(kv.key)],
    ["create_revision", optional.number(kv.createRevision)],
    ["mod_revision", optional.number(kv.modRevision)],
    ["version", optional.number(kv.version)],
    ["value", optional.bytes(kv.value)],
    ["lease", optional.number(kv.lease)],
  ]);
}

function maybe<T>(value: T | undefined, json: (value: T) => string): string | undefined {
  return value === undefined ? undefined : json(value);
}

/** Formats bytes in base64, as etcdctl does, and also as text if they are readable. */
function bytesAndText(name: string, bytes: Uint8Array | undefined): JsonMember[] {
  return [
    [name, maybe(bytes, jsonBytes)],
    [`${name}_text`, maybe(bytes && readableText(bytes), jsonString)],
  ];
}

function rangeMembers(response: rpc.RangeResponse): JsonMember[] {
  return [
    header(response.header),
    ["kvs", optional.array(response.kvs.map(keyValue))],
    ["more", optional.true(response.more)],
    ["count", optional.number(response.count)],
  ];
}

/** Formats one part of a large range that is printed incrementally. The concatenated parts equal the JSON line of the whole range. */
function rangeText({ response, ...part }: ResultOf<"range">): string {
  const { begins, ends } = partEdges(part);
  if (begins && ends) return line(rangeMembers(response));
  const { kvs, more, count } = response;
  const pairs = kvs.map(keyValue).join(",");
  if (begins) return jsonObject([header(response.header), ["kvs", `[${pairs}`]]).slice(0, -1);
  const next = kvs.length === 0 ? "" : `,${pairs}`;
  if (!ends) return next;
  const totals = [more ? ',"more":true' : "", count === 0n ? "" : `,"count":${count}`];
  return `${next}]${totals.join("")}}\n`;
}

function putMembers(response: rpc.PutResponse): JsonMember[] {
  return [header(response.header), ["prev_kv", maybe(response.prevKv, keyValue)]];
}

function deleteMembers(response: rpc.DeleteRangeResponse): JsonMember[] {
  return [
    header(response.header),
    ["deleted", optional.number(response.deleted)],
    ["prev_kvs", optional.array(response.prevKvs.map(keyValue))],
  ];
}

function txnMembers(response: rpc.TxnResponse): JsonMember[] {
  return [
    header(response.header),
    ["succeeded", optional.true(response.succeeded)],
    ["responses", optional.array(response.responses.map((one) => jsonObject([["Response", opMember(one)]])))],
  ];
}

function opMember({ response }: rpc.ResponseOp): string {
  switch (response?.$case) {
    case "responseRange":
      return jsonObject([["response_range", jsonObject(rangeMembers(response.value))]]);
    case "responsePut":
      return jsonObject([["response_put", jsonObject(putMembers(response.value))]]);
    case "responseDeleteRange":
      return jsonObject([["response_delete_range", jsonObject(deleteMembers(response.value))]]);
    case "responseTxn":
      return jsonObject([["response_txn", jsonObject(txnMembers(response.value))]]);
    case undefined:
      return "null";
  }
}

/** The Go client's WatchResponse struct has no JSON tags, so etcdctl capitalizes the field names and includes empty fields. */
function watchMembers(response: rpc.WatchResponse): JsonMember[] {
  const events = response.events.map(({ type, kv, prevKv }) => {
    return jsonObject([
      ["type", optional.number(type)],
      ["kv", maybe(kv, keyValue)],
      ["prev_kv", maybe(prevKv, keyValue)],
    ]);
  });
  return [
    ["Header", jsonObject(headerMembers(response.header))],
    ["Events", events.length === 0 ? "null" : jsonArray(events)],
    ["CompactRevision", `${response.compactRevision}`],
    ["Canceled", `${response.canceled}`],
    ["Created", `${response.created}`],
    ["CancelReason", jsonString(response.cancelReason)],
  ];
}

function timeToLiveMembers(response: rpc.LeaseTimeToLiveResponse): JsonMember[] {
  return [
    ...headerMembers(response.header),
    ["id", `${response.ID}`],
    ["ttl", `${response.TTL}`],
    ["granted-ttl", `${response.grantedTTL}`],
    ["keys", response.keys.length === 0 ? "null" : jsonArray(response.keys.map(jsonBytes))],
  ];
}

function memberListMembers(
  response: { readonly header: Header; readonly members: readonly rpc.Member[] },
  style: Style,
): readonly [JsonMember, JsonMember] {
  const members = response.members.map((one) => member(one, style));
  return [header(response.header, style), ["members", optional.array(members)]];
}

function member({ ID, name, peerURLs, clientURLs, isLearner }: rpc.Member, style: Style): string {
  return jsonObject([
    ["ID", id(ID, style)],
    ["name", optional.string(name)],
    ["peerURLs", names(peerURLs)],
    ["clientURLs", names(clientURLs)],
    ["isLearner", optional.true(isLearner)],
  ]);
}

function health({ endpoint, isHealthy, tookNs, error }: EndpointHealth): string {
  return jsonObject([
    ["endpoint", jsonString(endpoint)],
    ["health", `${isHealthy}`],
    ["took", jsonString(formatDuration(tookNs))],
    ["error", optional.string(error)],
  ]);
}

function endpointStatus({ endpoint, status, build }: EndpointStatus): string {
  const downgrade = status.downgradeInfo;
  const members: JsonMember[] = [
    header(status.header),
    ["version", optional.string(status.version)],
    ["dbSize", optional.number(status.dbSize)],
    ["leader", optional.number(status.leader)],
    ["raftIndex", optional.number(status.raftIndex)],
    ["raftTerm", optional.number(status.raftTerm)],
    ["raftAppliedIndex", optional.number(status.raftAppliedIndex)],
    ["errors", names(status.errors)],
    ["dbSizeInUse", optional.number(status.dbSizeInUse)],
    ["isLearner", optional.true(status.isLearner)],
    ["storageVersion", optional.string(status.storageVersion)],
    ["dbSizeQuota", optional.number(status.dbSizeQuota)],
    ["downgradeInfo", maybe(downgrade, downgradeInfo)],
  ];
  return endpointItem(
    endpoint,
    ["Status", jsonObject(members)],
    ["LitecdVersion", optional.string(build?.version ?? "")],
    ["LitecdCommit", optional.string(build?.commit ?? "")],
  );
}

function downgradeInfo({ enabled, targetVersion }: rpc.DowngradeInfo): string {
  return jsonObject([
    ["enabled", optional.true(enabled)],
    ["targetVersion", optional.string(targetVersion)],
  ]);
}

function endpointHash({ endpoint, hash }: EndpointHash): string {
  const members: JsonMember[] = [
    header(hash.header),
    ["hash", optional.number(hash.hash)],
    ["compact_revision", optional.number(hash.compactRevision)],
    ["hash_revision", optional.number(hash.hashRevision)],
  ];
  return endpointItem(endpoint, ["HashKV", jsonObject(members)]);
}

function endpointItem(endpoint: string, ...members: readonly JsonMember[]): string {
  return jsonObject([["Endpoint", jsonString(endpoint)], ...members]);
}

function permission({ permType, key, rangeEnd }: rpc.AuthRoleGetResponse["perm"][number]): string {
  return jsonObject([
    ["permType", optional.number(permType)],
    ["key", optional.bytes(key)],
    ["range_end", optional.bytes(rangeEnd)],
  ]);
}
