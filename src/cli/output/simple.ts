/** The `simple` output format: plain text for users and for shell `read` loops. A pipe gets keys and values as raw bytes. */
import type { KeyValue } from "../../../proto/gen/etcd/kv.js";
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { byteTextToBytes, formatDuration, goQuote } from "../../base/go/go-formats.js";
import { leaseId } from "../../base/text/format-numbers.js";
import { keyOnTerminal, oneLineOnTerminal } from "../terminal/streams.js";
import {
  alarmName,
  endpointHashRows,
  endpointStatusRows,
  fileHashRow,
  hexBytes,
  memberLine,
  memberRows,
  roleLines,
  snapshotRow,
} from "./etcdctl-text.js";
import type { EndpointHealth, Printer, ResultOf, Style } from "./results.js";

/** The printer of `-w simple`. */
export const simplePrinter: Printer = {
  range: ({ response, valueOnly }, style) => {
    return valueOnly ? bytesLines(response.kvs.map((kv) => shown(kv.value, style))) : pairs(response.kvs, style);
  },
  put: ({ response }, style) => joined(["OK\n", pairs(toList(response.prevKv), style)]),
  deleteRange: ({ response }, style) => joined([`${response.deleted}\n`, pairs(response.prevKvs, style)]),
  txn: ({ response }, style) => txn(response, style),
  watch: ({ response }, style) => joined(response.events.map((event) => eventLines(event, style))),
  leaseGrant: ({ response }) => `lease ${leaseId(response.ID)} granted with TTL(${response.TTL}s)\n`,
  leaseTimeToLive: (result) => leaseTimeToLive(result),
  leaseList: ({ response }) => lines([`found ${response.leases.length} leases`, ...response.leases.map(leaseLine)]),
  leaseKeepAlive: ({ response }) => `lease ${leaseId(response.ID)} keepalived with TTL(${response.TTL})\n`,
  alarm: ({ response }) => lines(response.alarms.map(alarmText)),
  memberList: ({ response }) => lines(memberRows(response.members).map((row) => row.join(", "))),
  memberAdd: (result) => memberAdd(result),
  memberChange: ({ message }) => lines([message]),
  endpointHealth: ({ endpoints }) => lines(endpoints.filter((one) => one.isHealthy).map(healthLine)),
  endpointStatus: ({ endpoints }) => lines(endpointStatusRows(endpoints).map((row) => row.join(", "))),
  endpointHash: ({ endpoints }) => lines(endpointHashRows(endpoints).map((row) => row.join(", "))),
  snapshotStatus: ({ status }) => lines([snapshotRow(status).join(", ")]),
  hashKv: ({ hash }) => lines([fileHashRow(hash).join(", ")]),
  moveLeader: ({ message }) => lines([message]),
  roleGet: ({ response, role }) => byteTextToBytes(lines(roleLines(role, response.perm))),
  roleList: ({ response }) => lines(response.roles),
  userGet: ({ response, user }) => lines([`User: ${user}`, ["Roles:", ...response.roles].join(" ")]),
  userList: ({ response }) => lines(response.users),
  authStatus: ({ response }) => {
    return `Authentication Status: ${response.enabled}\nAuthRevision: ${response.authRevision}\n`;
  },
  downgrade: ({ message, response }) => `${message}, cluster version ${response.version}\n`,
  summary: ({ message }) => `${message}\n`,
  difference: ({ difference, key }, style) =>
    joined([`${differenceMarks[difference]} `, keyOnTerminal(shown(key, style)), "\n"]),
  event: (result) => eventLine(result),
  report: ({ text }) => text,
  change: ({ message }) => lines([message]),
};

/** The markers of `diff -u`, plus a tilde for a key whose value differs. */
const differenceMarks = { missing: "-", surplus: "+", changed: "~" } as const;

/** Formats a log event as one line. Field values that contain whitespace or quotes are quoted, so that the line can be parsed. */
function eventLine({ level, message, time, facts }: ResultOf<"event">): string {
  const words = Object.entries(facts).map(([name, value]) => {
    return `${name}=${/^[^\s"]+$/.test(String(value)) ? value : goQuote(String(value))}`;
  });
  return `${[time.toISOString(), level, message, ...words].join(" ")}\n`;
}

const lineFeed = Uint8Array.of(0x0a);

function lines(texts: readonly string[]): string {
  return texts.map((text) => `${oneLineOnTerminal(text)}\n`).join("");
}

function bytesLines(values: readonly Uint8Array[]): Uint8Array {
  return Buffer.concat(values.flatMap((value) => [value, lineFeed]));
}

function joined(parts: readonly (string | Uint8Array)[]): Uint8Array {
  return Buffer.concat(parts.map((part) => (typeof part === "string" ? byteTextToBytes(part) : part)));
}

function toList<T>(value: T | undefined): readonly T[] {
  return value === undefined ? [] : [value];
}

function shown(bytes: Uint8Array, style: Style): Uint8Array {
  return style.hex ? Buffer.from(hexBytes(bytes)) : bytes;
}

function pairs(kvs: readonly KeyValue[], style: Style): Uint8Array {
  return bytesLines(kvs.flatMap((kv) => [keyOnTerminal(shown(kv.key, style)), shown(kv.value, style)]));
}

function txn(response: rpc.TxnResponse, style: Style): Uint8Array {
  const parts = response.responses.map((one) => joined(["\n", opText(one, style)]));
  return joined([response.succeeded ? "SUCCESS\n" : "FAILURE\n", ...parts]);
}

function opText({ response }: rpc.ResponseOp, style: Style): Uint8Array {
  switch (response?.$case) {
    case "responseRange":
      return pairs(response.value.kvs, style);
    case "responsePut":
      return joined(["OK\n", pairs(toList(response.value.prevKv), style)]);
    case "responseDeleteRange":
      return joined([`${response.value.deleted}\n`, pairs(response.value.prevKvs, style)]);
    case "responseTxn":
      return txn(response.value, style);
    case undefined:
      return joined([]);
  }
}

function eventLines({ type, kv, prevKv }: rpc.WatchResponse["events"][number], style: Style): Uint8Array {
  return joined([type === 0 ? "PUT\n" : "DELETE\n", pairs([...toList(prevKv), ...toList(kv)], style)]);
}

function leaseLine({ ID }: rpc.LeaseStatus): string {
  return leaseId(ID);
}

function leaseTimeToLive({ response, withKeys }: ResultOf<"leaseTimeToLive">): Uint8Array {
  const { ID, TTL, grantedTTL, keys } = response;
  if (grantedTTL === 0n && TTL === -1n) return joined([`lease ${leaseId(ID)} already expired\n`]);
  const start = `lease ${leaseId(ID)} granted with TTL(${grantedTTL}s), remaining(${TTL}s)`;
  if (!withKeys) return joined([start, "\n"]);
  const spaced = keys.map(keyOnTerminal).flatMap((key, index) => (index === 0 ? [key] : [" ", key]));
  return joined([start, ", attached keys([", ...spaced, "])\n"]);
}

/** Formats an alarm in Go's protobuf text format. */
function alarmText({ memberID, alarm }: rpc.AlarmMember): string {
  const fields = [memberID === 0n ? "" : `memberID:${memberID}`, alarm === 0 ? "" : `alarm:${alarmName(alarm)}`];
  return fields.filter((field) => field !== "").join(" ");
}

function healthLine({ endpoint, tookNs }: EndpointHealth): string {
  return `${endpoint} is healthy: successfully committed proposal: took = ${formatDuration(tookNs)}`;
}

/** Formats the output of `member add`, including the environment variables for starting the new member. */
function memberAdd({ response, name, peerUrls }: ResultOf<"memberAdd">): string {
  const { header, member, members } = response;
  const id = member?.ID ?? 0n;
  const role = member?.isLearner === true ? "added as learner to" : "added to";
  const cluster = members.flatMap((one) => one.peerURLs.map((url) => `${one.ID === id ? name : one.name}=${url}`));
  return lines([
    memberLine(id, role, header?.clusterId ?? 0n),
    "",
    `ETCD_NAME=${goQuote(name)}`,
    `ETCD_INITIAL_CLUSTER=${goQuote(cluster.join(","))}`,
    `ETCD_INITIAL_ADVERTISE_PEER_URLS=${goQuote(peerUrls)}`,
    'ETCD_INITIAL_CLUSTER_STATE="existing"',
  ]);
}
