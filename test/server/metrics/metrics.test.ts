/** Metrics of a running server: their values match the requests sent, and their names, types and labels match a real etcd's. */
import { execFileSync, spawnSync } from "node:child_process";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { AlarmRequest_AlarmAction as Action, AlarmType, Compare_CompareResult } from "../../../proto/gen/etcd/rpc.js";
import { type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { litecd, Member } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { startEtcd } from "../../support/real-etcd.js";
import { scrape } from "./scrape.js";

let member: Member;
let client: RawClient;

beforeAll(async () => {
  member = await Member.create(litecd, ["--unsafe-no-fsync", "--metrics=extensive", "--warning-apply-duration=1h"]);
  await member.start();
  client = rawClient(member.endpoint);
});

afterAll(async () => {
  client?.close();
  await member?.dispose();
});

const bytes = (text: string): Uint8Array => Buffer.from(text);

/** Sends several kinds of requests, so that every metric family has samples. */
async function exercise(target: RawClient): Promise<void> {
  await target.put({ key: bytes("a"), value: bytes("1") });
  await target.put({ key: bytes("a"), value: bytes("2") });
  await target.range({ key: bytes("a") });
  await target.deleteRange({ key: bytes("a") });
  await target.txn({ compare: [{ key: bytes("a"), result: Compare_CompareResult.EQUAL }] });
  const { ID } = await target.leaseGrant({ TTL: 100n });
  await target.leaseRevoke({ ID });
  const { header } = await target.put({ key: bytes("a"), value: bytes("3") });
  await target.compact({ revision: header?.revision ?? 0n, physical: true });
  await target.alarm({ action: Action.GET, alarm: AlarmType.NONE });
  await target.hashKv({});
  await target.defragment({});
}

describe("metrics", () => {
  it("count concurrent requests exactly", async () => {
    const before = await scrape(member.endpoint);
    const [puts, ranges, failures] = [150, 80, 20];
    const work: Promise<unknown>[] = [];
    for (let n = 0; n < puts; n += 1) work.push(client.put({ key: bytes(`load/${n}`), value: bytes("0123456789") }));
    for (let n = 0; n < ranges; n += 1) work.push(client.range({ key: bytes(`load/${n}`) }));
    for (let n = 0; n < failures; n += 1) {
      work.push(expect(client.put({ key: bytes("x"), lease: 42n })).rejects.toThrow("lease not found"));
    }
    const during = scrape(member.endpoint);
    await Promise.all([...work, during]);
    const after = await scrape(member.endpoint);
    const increase = (sample: string, labels = {}): number => after.sum(sample, labels) - before.sum(sample, labels);
    const put = { grpc_service: "etcdserverpb.KV", grpc_method: "Put", grpc_type: "unary" };
    expect({
      started: increase("grpc_server_started_total", put),
      ok: increase("grpc_server_handled_total", { ...put, grpc_code: "OK" }),
      notFound: increase("grpc_server_handled_total", { ...put, grpc_code: "NotFound" }),
      handled: increase("grpc_server_handling_seconds_count", put),
      applied: increase("etcd_server_apply_duration_seconds_count", { op: "Put", success: "true" }),
      refused: increase("etcd_server_apply_duration_seconds_count", { op: "Put", success: "false" }),
      requests: increase("etcd_server_request_duration_seconds_count", { type: "Put", success: "true" }),
      ranges: increase("etcd_server_range_duration_seconds_count", { success: "true" }),
      stored: increase("etcd_mvcc_put_total"),
      keys: increase("etcd_debugging_mvcc_keys_total"),
      revisions: increase("etcd_debugging_mvcc_current_revision"),
      pending: after.value("etcd_server_proposals_pending"),
    }).toEqual({
      started: puts + failures,
      ok: puts,
      notFound: failures,
      handled: puts + failures,
      applied: puts,
      refused: failures,
      requests: puts,
      ranges,
      stored: puts,
      keys: puts,
      revisions: puts,
      pending: 0,
    });
    expect(increase("etcd_disk_wal_write_bytes_total")).toBeGreaterThan(puts * 10);
    expect(increase("etcd_disk_wal_fsync_duration_seconds_count")).toBeGreaterThan(0);
    expect(increase("etcd_network_client_grpc_received_bytes_total")).toBeGreaterThan(puts * 10);
  });

  it("track compactions, defragmentations, hashes, snapshots, alarms and auth changes", async () => {
    const before = await scrape(member.endpoint);
    await exercise(client);
    for (const action of [Action.ACTIVATE, Action.DEACTIVATE]) {
      await client.alarm({ action, memberID: 7n, alarm: AlarmType.NOSPACE });
      const alarm = { server_id: "7", alarm_type: "NOSPACE" };
      const raised = (await scrape(member.endpoint)).value("etcd_debugging_server_alarms", alarm);
      expect(raised).toBe(action === Action.ACTIVATE ? 1 : 0);
    }
    await client.roleAdd({ name: "reader" });
    await client.snapshot().drain();
    const after = await scrape(member.endpoint);
    const increase = (sample: string): number => after.sum(sample) - before.sum(sample);
    expect(increase("etcd_debugging_mvcc_db_compaction_keys_total")).toBeGreaterThanOrEqual(2);
    for (const once of [
      "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count",
      "etcd_disk_backend_defrag_duration_seconds_count",
      "etcd_disk_backend_snapshot_duration_seconds_count",
      "etcd_mvcc_hash_rev_duration_seconds_count",
      "etcd_debugging_auth_revision",
    ]) {
      expect([once, increase(once)]).toEqual([once, 1]);
    }
    expect(after.value("etcd_debugging_mvcc_db_compaction_last")).toBeGreaterThan(1.7e9);
    expect(after.value("etcd_disk_defrag_inflight")).toBe(0);
  });

  it("exist from the first scrape for every gRPC method and status code", async () => {
    const seen = await scrape(member.endpoint);
    const never = { grpc_service: "etcdserverpb.Maintenance", grpc_method: "Downgrade", grpc_type: "unary" };
    expect(seen.value("grpc_server_handled_total", { ...never, grpc_code: "DataLoss" })).toBe(0);
    expect(seen.shapes.get("grpc_server_handled_total")).toBe("counter grpc_code,grpc_method,grpc_service,grpc_type");
  });

  it.skipIf(!isInstalled("promtool"))("pass promtool's checks, except for names taken from etcd", async () => {
    const text = await (await fetch(`http://${member.endpoint}/metrics`)).text();
    const { stderr, status } = spawnSync("promtool", ["check", "metrics"], { input: text, encoding: "utf8" });
    const complaints = stderr.split("\n").filter((line) => line !== "" && !line.startsWith("etcd_"));
    expect(complaints).toEqual([]);
    // Exit code 3 means lint problems only, here the etcd names.
    expect(status).toBe(3);
    expect(execFileSync("promtool", ["--version"], { encoding: "utf8" })).toContain("promtool");
  });
});

/** Metrics of etcd that do not apply to litecd. The reasons are in docs/reference/differences-from-etcd.md. */
const etcdOnly: readonly RegExp[] = [
  /^go_|^promhttp_|^process_(network_|virtual_memory_max)/,
  /^etcd_grpc_proxy_|^etcd_debugging_store_|^etcd_debugging_snap_save_/,
  /^etcd_debugging_disk_backend_commit_|^etcd_debugging_mvcc_index_compaction_/,
];

describe("metrics compared with a real etcd", () => {
  it("have the same names, types, labels and buckets, except for the listed etcd-only metrics", async () => {
    await using etcd = await startEtcd(["--metrics=extensive"]);
    const theirClient = rawClient(etcd.endpoint);
    try {
      await Promise.all([exercise(client), exercise(theirClient)]);
      for (const { endpoint } of [etcd, member]) await fetch(`http://${endpoint}/readyz`);
      const [theirs, ours] = [await scrape(etcd.endpoint), await scrape(member.endpoint)];
      const common = [...theirs.shapes.keys()].filter((name) => !etcdOnly.some((pattern) => pattern.test(name)));
      expect(Object.fromEntries(common.map((name) => [name, ours.shapes.get(name)]))).toEqual(
        Object.fromEntries(common.map((name) => [name, theirs.shapes.get(name)])),
      );
      expect(common.length).toBeGreaterThan(70);
    } finally {
      theirClient.close();
    }
  });
});
