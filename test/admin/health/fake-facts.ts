/** Builders of synthetic cluster facts for the tests of `doctor`. Everything is healthy unless a test overrides it. */
import { type DeepPartial, HashKVResponse, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { BackupState } from "../../../proto/gen/litecd/backup.js";
import { TrustStatusResponse } from "../../../proto/gen/litecd/trust.js";
import { type Facts, known, type MemberFacts, type Unknown, unknown } from "../../../src/admin/health/types.js";
import { Metrics } from "../../../src/admin/members/parse-metrics.js";

export const nowMs = Date.parse("2026-06-01T12:00:00Z");
export const dayMs = 86_400_000;

export type StatusChange = DeepPartial<StatusResponse>;

export function status(number: number, change: StatusChange = {}): MemberFacts["status"] {
  const common = { version: "3.6.5", dbSize: 40_000n, dbSizeInUse: 30_000n, dbSizeQuota: 2_000_000_000n };
  const header = { memberId: BigInt(number), clusterId: 7n, revision: 100n };
  const raft = { leader: 1n, raftIndex: 500n, raftAppliedIndex: 500n };
  return known(StatusResponse.fromPartial({ header, ...common, ...raft, ...change }));
}

export function hash(value: number, compactRevision = 50n): MemberFacts["hash"] {
  return known(HashKVResponse.fromPartial({ hash: value, compactRevision }));
}

export function metrics(page: string): MemberFacts["metrics"] {
  return known(new Metrics(page));
}

/** Returns a healthy member. Member 1 is named `m1` and listens at `http://m1:2379`. */
export function member(number: number, change: Partial<MemberFacts> = {}): MemberFacts {
  const name = `m${number}`;
  const url = `http://${name}:2379`;
  return {
    id: BigInt(number),
    name,
    isLearner: false,
    urls: [{ url, problem: undefined }],
    endpoint: url,
    status: status(number),
    later: undefined,
    read: known(1),
    hash: hash(1),
    metrics: metrics("etcd_debugging_mvcc_compact_revision 50"),
    earlierMetrics: metrics(""),
    agreementMs: known(0),
    clockAheadMs: known(0),
    certificates: [],
    ...change,
  };
}

/** Returns a member that does not respond. */
export function silent(number: number, change: Partial<MemberFacts> = {}): MemberFacts {
  const problem = "nobody is there";
  const unavailable = unknown(problem);
  const url = `http://m${number}:2379`;
  return member(number, {
    endpoint: undefined,
    status: unavailable,
    read: unavailable,
    hash: unavailable,
    metrics: unavailable,
    agreementMs: unavailable,
    clockAheadMs: unavailable,
    urls: [{ url, problem }],
    ...change,
  });
}

export function cluster(members: readonly MemberFacts[], change: Partial<Facts> = {}): Facts {
  const clusters = [{ endpoint: "m1:2379", clusterId: 7n }];
  return {
    nowMs,
    members,
    clusters,
    unreachableEndpoints: [],
    leases: known(3),
    writes: known(true),
    hotspots: undefined,
    keys: undefined,
    ownCertificate: undefined,
    ...change,
  };
}

/** Returns the facts of a cluster created with `litecd init`. */
export function managed(members: readonly MemberFacts[], trust: DeepPartial<TrustStatusResponse> = {}): Facts {
  return cluster(members, { isManaged: true, trust: known(TrustStatusResponse.fromPartial(trust)) });
}

/** Returns the status of a backup that has caught up. */
export function backupState(change: DeepPartial<BackupState> = {}): BackupState {
  const safe = { safeIndex: 500n, safeRevision: 100n, safeTimeMs: BigInt(nowMs - 90_000) };
  const settings = { url: "s3://bucket/prod", encrypted: true, timeline: "00112233aabbccdd", intervalMs: 2000n };
  const snapshotTimeMs = BigInt(nowMs - 3_600_000);
  return BackupState.fromPartial({ ...settings, ...safe, revision: 100n, snapshotTimeMs, ...change });
}

/** Returns the facts of a single member with a continuous backup. */
export function backedUp(change: DeepPartial<BackupState> = {}): Facts {
  return cluster([member(1)], { backup: known({ state: backupState(change) }) });
}

/** Returns the line with which a member's metrics report a rejected certificate. */
export function rejected(remote: number | "unknown", direction: "dial" | "accept", reason: string): string {
  return `litecd_peer_certificate_rejected{Remote="${remote}",direction="${direction}",reason="${reason}"} 1`;
}

/** Returns a fact whose request has failed. */
export function failed(why: string): Unknown {
  return { ...unknown(why), isFailure: true };
}

/** Returns the lines with which a member's metrics report a one-year client certificate. */
export function clientCertificate(source: "issued" | "connection", leftDays: number): string {
  return [
    `litecd_client_certificate_expiry_timestamp_seconds{source="${source}"} ${(nowMs + leftDays * dayMs) / 1_000}`,
    `litecd_client_certificate_lifetime_seconds{source="${source}"} ${(365 * dayMs) / 1_000}`,
  ].join("\n");
}

export function hotspot(name: string, historyBytes: number, changes: number) {
  return { kind: "prefix", name, keys: 1, bytes: 1, liveBytes: 1_000, historyBytes, changes } as const;
}

/** The members of a healthy cluster. */
export const three: readonly MemberFacts[] = [member(1), member(2), member(3)];
