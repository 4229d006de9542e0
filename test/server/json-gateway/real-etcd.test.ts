/** Sends the same requests to the gateways of litecd and a real etcd, and compares the parsed responses. */

import { describe, expect, it } from "vitest";
import { startTestServer } from "../../../src/server/testing/index.js";
import { startEtcd } from "../../support/real-etcd.js";
import { b64, post } from "./requests.js";

const [a, b, door] = ["a", "b", "door"].map(b64);
const range = { key: a, range_end: b64("c") };

/** Path under /v3/, and body. A string body is sent verbatim. */
const requests: readonly (readonly [string, unknown])[] = [
  ["kv/put", { key: a, value: b64("1") }],
  ["kv/put", { key: a, value: b64("2"), prev_kv: true }],
  ["kv/put", { key: b, lease: "7" }],
  ["kv/range", range],
  ["kv/range", { ...range, limit: "1", sort_order: "DESCEND", sortTarget: 3 }],
  ["kv/range", { ...range, keysOnly: true, revision: 2 }],
  ["kv/range", { ...range, count_only: true, unknown: [{}] }],
  ["kv/range", { ...range, revision: 99 }],
  ["kv/range", { ...range, sort_order: "NO_SUCH_WORD" }],
  ["kv/range", { key: null }],
  ["kv/range", ""],
  ["kv/range", '{"key":"YQ=="} and more'],
  ["kv/range", '{"key":"YQ=='],
  ["kv/range", '{"key":"YQ==","key":"YQ=="}'],
  ["kv/range", '{"keysOnly":true,"keys_only":true,"key":"YQ=="}'],
  ["kv/range", '{"key":"YQ"}'],
  ["kv/range", '{"key":"_-8"}'],
  ["kv/range", '{"key":"Y*"}'],
  // Each string is used as the key of a put, which shows how it was decoded.
  ...[
    ["eHh4", "eHg=", "eHg", "eA==", "eA", "eA=", "e", "=", "====", "eHh4====", "eA==eA==", "eB==", "eHh"],
    ["eH\nh4", "\neHh4", "eHh4\r\n", "eH\r\nh4", "eA\n", "eHh4eA\n", "eHh4\neA", "eHh4\n\n\n\neA==", "eHh4\ne"],
    ["eH h4", " eHh4", "eHh4 ", "eH\th4", "eH\fh4", "eH\vh4", "eH\u2028h4", "eHh4\0", "eH\\nh4"],
    ["-_-_", "-_8=", "-_8", "+/+/", "+/8", "-_+/", "+/-_"],
  ]
    .flat()
    .map((key) => ["kv/put", { key, prev_kv: true }] as const),
  ["kv/range", { key: "AA==", range_end: "AA==" }],
  ["kv/range", '{"key":"YQ==","limit":1.5}'],
  ["kv/range", '{"key":"YQ==","limit":10e-1}'],
  ["kv/range", '{"key":"YQ==","limit":"1.0"}'],
  ["kv/range", '{"key":"YQ==","limit":1.00000000000000000001}'],
  ["kv/range", '{"key":"YQ==","revision":9.007199254740993e15}'],
  ["kv/range", '{"key":"YQ==","limit":0.0000e999}'],
  ["kv/range", '{"key":"YQ==","limit":" 1"}'],
  ["kv/range", '{"key":"YQ==","limit":01}'],
  ["kv/range", '{"key":"YQ==","serializable":"true"}'],
  ["kv/range", '{"key":7}'],
  ["kv/range", '{"key":["YQ=="]}'],
  ["kv/range", "[]"],
  ["kv/range", "null"],
  ["kv/range", "{'key':'YQ=='}"],
  [
    "kv/txn",
    {
      compare: [{ key: a, target: "MOD", result: "GREATER", mod_revision: 2 }],
      success: [{ request_range: { key: a } }],
    },
  ],
  [
    "kv/txn",
    { compare: [{ key: a }], failure: [{ request_delete_range: { key: b, prev_kv: true } }, { request_txn: {} }] },
  ],
  ["kv/txn", { success: [{ request_put: { key: a }, request_range: { key: a } }] }],
  ["kv/txn", { success: [{ request_put: { key: a } }, { request_put: { key: a } }] }],
  ["kv/deleterange", { key: b64("nothing") }],
  ["lease/grant", { TTL: 60, ID: 7587862094606489093n }],
  ["lease/timetolive", { ID: "7587862094606489093", keys: true }],
  ["lease/leases", {}],
  ["kv/lease/leases", {}],
  ["lease/keepalive", '{"ID":7587862094606489093}{"ID":1}'],
  ["kv/lease/revoke", { ID: "7587862094606489093" }],
  ["lease/revoke", { ID: "7587862094606489093" }],
  ["lock/lock", { name: door, lease: 99 }],
  ["election/leader", { name: door }],
  ["election/proclaim", { leader: { name: door, key: door, rev: 1 } }],
  ["maintenance/alarm", { action: "ACTIVATE", alarm: "NOSPACE", memberID: 5 }],
  ["maintenance/alarm", { action: 0, alarm: 0 }],
  ["kv/put", { key: a }],
  ["maintenance/alarm", { action: "DEACTIVATE", alarm: "NOSPACE", memberID: 5 }],
  ["maintenance/defragment", {}],
  ["cluster/member/remove", { ID: 1 }],
  ["cluster/member/add", { peerURLs: "none" }],
  ["kv/compaction", { revision: 3, physical: true }],
  ["kv/compaction", { revision: 3 }],
  ["auth/status", {}],
  ["auth/role/add", { name: "root" }],
  ["auth/role/add", { name: "r" }],
  ["auth/role/grant", { name: "r", perm: { permType: "READWRITE", key: a, range_end: b } }],
  ["auth/role/get", { role: "r" }],
  ["auth/user/add", { name: "root", password: "\u00e9\ud83d\ude00" }],
  ["auth/user/grant", { user: "root", role: "root" }],
  ["auth/user/list", {}],
  ["auth/user/get", { name: "root" }],
  ["auth/authenticate", { name: "root", password: "x" }],
  ["auth/enable", {}],
  ["auth/authenticate", { name: "root", password: "x" }],
  ["auth/user/list", {}],
  ["nothing", {}],
  ["kv/range/", {}],
];

/** Fields that differ between any two servers. */
const serverSpecific = /^(?:cluster_id|member_id|raft_term|key)$/;

async function send(url: string, [path, message]: readonly [string, unknown]): Promise<unknown> {
  const body =
    typeof message === "string"
      ? message
      : JSON.stringify(message, (_name, value: unknown) => (typeof value === "bigint" ? `${value}` : value));
  const { status, text, headers } = await post(url, `/v3/${path}`, body);
  const responses = text
    .trimEnd()
    .split("\n")
    .map(
      (line) =>
        JSON.parse(line, (name, value: unknown) => (serverSpecific.test(name) ? "" : value)) as Record<string, unknown>,
    );
  const normalized = responses.map((response) => {
    if (!("code" in response)) return response;
    // The wording of errors about malformed JSON depends on the parser, so it is not compared.
    const isParseError =
      /^(?:proto|invalid|unexpected|duplicate|expected|JSON|unterminated|control character|cannot set)/.test(
        String(response["message"]),
      );
    return { code: response["code"], message: isParseError ? "malformed" : response["message"] };
  });
  return {
    path,
    message,
    status,
    type: headers["content-type"],
    called: headers["grpc-metadata-content-type"],
    body: normalized,
  };
}

describe("compared with a real etcd", () => {
  it("gives the same responses", async () => {
    await using etcd = await startEtcd();
    await using server = await startTestServer();
    for (const request of requests) {
      expect(await send(server.endpoints[0] ?? "", request)).toEqual(await send(`http://${etcd.endpoint}`, request));
    }
  });
});
