/** Tests every check of `doctor` with synthetic cluster facts. */
import { stripVTControlCharacters } from "node:util";
import { describe, expect, it } from "vitest";
import { clientChecks } from "../../../src/admin/health/client-checks.js";
import { checks, diagnose } from "../../../src/admin/health/diagnosis.js";
import { type Facts, known, type MemberFacts, unknown } from "../../../src/admin/health/types.js";
import { silentMessage } from "../../../src/admin/members/endpoint-probe.js";
import { formatShortage } from "../../../src/base/files/disk-shortage.js";
import { diagnosisExitCode, styledText, toReport } from "../../../src/cli/commands/doctor.js";
import {
  backedUp,
  cluster,
  dayMs,
  failed,
  hash,
  hotspot,
  managed,
  member,
  metrics,
  nowMs,
  rejected,
  type StatusChange,
  silent,
  status,
  three,
} from "./fake-facts.js";

/** Returns "level name: what" for each finding. */
function findingsIn(facts: Facts): readonly string[] {
  return diagnose(facts).findings.map(({ level, name, what }) => `${level} ${name}: ${what}`);
}

/** Returns the facts of three members, with `change` applied to the first member's status. */
function withStatus(change: StatusChange): Facts {
  return cluster([member(1, { status: status(1, change) }), member(2), member(3)]);
}

/** Returns a member that runs with auto-maintenance. */
function maintained(number: number, change: StatusChange = {}, ownQuotaBytes = 2e9): MemberFacts {
  const page = `litecd_auto_maintenance 1\nlitecd_quota_member_bytes ${ownQuotaBytes}`;
  return member(number, { status: status(number, change), metrics: metrics(page) });
}

const spaceLow = (one: MemberFacts) => diagnose(cluster([one])).findings.find(({ name }) => name === "space-low");

function certified(leftDays: number, lifeDays: number): Facts {
  const untilMs = nowMs + leftDays * dayMs;
  const chain = known([{ subject: "etcd", issuedMs: untilMs - lifeDays * dayMs, untilMs }]);
  const certificates = [2379, 2380].map((port) => ({ url: `https://m1:${port}`, chain }));
  return cluster([member(1, { certificates })]);
}

const bucket = (le: string, count: number): string => `${fsync}_bucket{le="${le}"} ${count}`;
/** Returns an fsync histogram with `quick` samples of at most 128 ms and `slow` samples above that. */
function disk(quick: number, slow: number): MemberFacts["metrics"] {
  return metrics([bucket("0.064", quick), bucket("0.128", quick), bucket("+Inf", quick + slow)].join("\n"));
}

const fsync = "etcd_disk_wal_fsync_duration_seconds";
const startedAt = (hours: number): string => `process_start_time_seconds ${(nowMs - hours * 3_600_000) / 1_000}`;
const leader = "etcd_server_leader_changes_seen_total";

const unhealthyCases: readonly (readonly [check: string, facts: Facts, findings: readonly string[]])[] = [
  [
    "no-quorum",
    cluster([member(1, { read: unknown("timeout") }), silent(2), silent(3)]),
    [
      "critical no-quorum: 1 of 3 voters is responding; a quorum needs 2",
      "critical member-silent: m2 is not responding at http://m2:2379: nobody is there",
      "critical member-silent: m3 is not responding at http://m3:2379: nobody is there",
    ],
  ],
  [
    "no-quorum",
    cluster([
      member(1, { read: unknown("timeout") }),
      silent(2),
      member(3, {
        status: unknown("etcdserver: no leader"),
        read: unknown("etcdserver: no leader"),
        metrics: metrics(
          'litecd_disk_paused 1\nlitecd_disk_free_bytes{dir="/d"} 7000000\nlitecd_disk_needed_bytes{dir="/d"} 13000000',
        ),
      }),
    ]),
    [
      "critical no-quorum: 1 of 3 voters is responding, not counting m3 (paused for lack of disk space); a quorum needs 2",
      "critical member-silent: m2 is not responding at http://m2:2379: nobody is there",
      'critical disk-full: The disk of m3 is nearly full: 7.0 MB free in "/d", 13 MB needed',
    ],
  ],
  [
    "no-leader",
    cluster([member(1), member(2), member(3, { read: unknown("etcdserver: no leader") })]),
    ["critical no-leader: m3 responds, but a linearizable read failed: etcdserver: no leader"],
  ],
  [
    "alarm",
    withStatus({ errors: ["etcdserver: no leader", "memberID:2  alarm:NOSPACE "] }),
    ["critical alarm: m2 has an active NOSPACE alarm"],
  ],
  [
    "clusters-differ",
    cluster(three, {
      clusters: [
        { endpoint: "a:2379", clusterId: 7n },
        { endpoint: "b:2379", clusterId: 8n },
      ],
    }),
    ["critical clusters-differ: b:2379 and a:2379 belong to different clusters"],
  ],
  [
    "separate-stores",
    cluster(three, { separateStores: [{ endpoints: ["a:2379", "b:2379"], reason: "they list different members" }] }),
    [
      "critical separate-stores: a:2379 and b:2379 are separate stores with the same cluster id: they list different members",
    ],
  ],
  [
    "data-differs",
    cluster([member(1), member(2, { hash: hash(2) }), member(3)]),
    ["critical data-differs: The data of m2 differs from that of m1 and m3 at the same revision"],
  ],
  [
    "endpoint-silent",
    cluster(three, { unreachableEndpoints: [{ endpoint: "old:2379", why: "nobody is there" }] }),
    ["warning endpoint-silent: The configured endpoint old:2379 is not responding: nobody is there"],
  ],
  [
    "writes-lost",
    cluster([
      member(1),
      member(2, { metrics: metrics('litecd_peer_entries_lost{Remote="3",lost_by="leader"} 1') }),
      silent(3),
    ]),
    ["critical writes-lost: Member m3 has acknowledged writes that the leader lacks, and does not serve"],
  ],
  [
    "member-rolled-back",
    cluster([
      member(1),
      member(2, { metrics: metrics('litecd_peer_entries_lost{Remote="3",lost_by="peer"} 1') }),
      silent(3),
    ]),
    [
      "critical member-rolled-back: m3 has lost log entries that it had acknowledged, and refuses to start. " +
        "Its disk was probably emptied, or restored from an older copy",
    ],
  ],
  [
    "member-silent",
    cluster([...three, member(4), silent(5)]),
    ["warning member-silent: m5 is not responding at http://m5:2379: nobody is there"],
  ],
  [
    "member-unstarted",
    cluster([...three, silent(0xabc, { name: "", urls: [] })]),
    ["warning member-unstarted: Member abc has not joined the cluster yet"],
  ],
  [
    "member-lags",
    cluster([
      member(1, { status: status(1, { raftIndex: 9_000n, raftAppliedIndex: 9_000n }) }),
      laggard(2, 9_000n),
      laggard(3, 7_000n),
    ]),
    ["warning member-lags: m3 lags the other members by more than a second: 2,000 log entries"],
  ],
  [
    "learner",
    cluster([...three, member(4, { isLearner: true, read: unknown("it is a learner") })]),
    ["warning learner: m4 is a learner and has caught up"],
  ],
  ["two-voters", cluster([member(1), member(2)]), ["warning two-voters: The cluster has two voters"]],
  [
    "url-unreachable",
    cluster([member(1, { urls: [{ url: "http://localhost:2379", problem: "another member answers there" }] })]),
    [
      "warning url-unreachable: m1 advertises http://localhost:2379, which is unreachable from this machine: another member answers there",
    ],
  ],
  [
    "versions-differ",
    withStatus({ version: "3.5.30" }),
    ["warning versions-differ: The members run different versions: m1 3.5.30, m2 3.6.5, m3 3.6.5"],
  ],
  [
    "downgrade-open",
    withStatus({ downgradeInfo: { enabled: true, targetVersion: "3.5" } }),
    ["warning downgrade-open: A downgrade to 3.5 is in progress"],
  ],
  [
    "disk-stalled",
    cluster([
      member(1),
      member(2),
      member(3, {
        read: failed("timeout"),
        hash: failed("timeout"),
        metrics: metrics("litecd_disk_write_pending_seconds 9"),
      }),
    ]),
    ["critical disk-stalled: The disk of m3 has stalled: a write has been pending for 9 s"],
  ],
  [
    "apply-slow",
    cluster([
      member(1),
      member(2),
      member(3, {
        read: failed("timeout"),
        hash: failed("timeout"),
        metrics: metrics("litecd_apply_pending_seconds 9"),
      }),
    ]),
    ["critical apply-slow: m3 has been applying one request or batch for 9 s"],
  ],
  [
    "writes-fail",
    cluster(three, { writes: failed("timeout") }),
    ["critical writes-fail: A test write failed: timeout"],
  ],
  [
    "request-oversized",
    cluster(
      [0, 7_200]
        .map((age, at) =>
          member(at + 1, { metrics: metrics(`litecd_oversized_request_timestamp_seconds ${nowMs / 1_000 - age}`) }),
        )
        .concat(member(3)),
    ),
    ["warning request-oversized: A transaction or delete on m1 read too much data on 2026-06-01 12:00 UTC"],
  ],
  [
    "disk-full",
    cluster([
      member(1),
      member(2),
      member(3, {
        status: unknown("etcdserver: no leader"),
        read: unknown("etcdserver: no leader"),
        hash: unknown("it is paused"),
        metrics: metrics(
          'litecd_disk_paused 1\nlitecd_disk_free_bytes{dir="/a \\"b"} 7000000\nlitecd_disk_needed_bytes{dir="/a \\"b"} 13000000',
        ),
      }),
    ]),
    ['critical disk-full: The disk of m3 is nearly full: 7.0 MB free in "/a \\"b", 13 MB needed'],
  ],
  [
    "disk-full",
    cluster([
      member(1),
      member(2),
      member(3, {
        read: unknown("etcdserver: no leader"),
        hash: unknown("it is paused"),
        metrics: metrics("litecd_disk_paused 1"),
      }),
    ]),
    ["warning disk-full: m3 has disk space again, and is catching up"],
  ],
  [
    "space-low",
    withStatus({ dbSize: 1_700_000_000n, dbSizeInUse: 1_600_000_000n }),
    ["warning space-low: m1 uses 85 % of its quota: 1.7 GB of 2.0 GB"],
  ],
  [
    "fragmented",
    withStatus({ dbSize: 1_000_000_000n, dbSizeInUse: 400_000_000n }),
    ["warning fragmented: The database of m1 is fragmented: 400 MB of 1.0 GB in use"],
  ],
  [
    "history-grows",
    cluster([
      member(1, {
        status: status(1, { header: { revision: 123_456n, memberId: 1n, clusterId: 7n } }),
        hash: hash(1, -1n),
      }),
    ]),
    ["warning history-grows: The history has never been compacted and has 123,456 revisions"],
  ],
  [
    "leases-pile-up",
    cluster(three, { leases: known(5_000), keys: known(200) }),
    ["warning leases-pile-up: There are 5,000 leases, at least 4,800 of them without keys"],
  ],
  [
    "certificate-expires",
    certified(20, 365),
    [
      'warning certificate-expires: The certificate "etcd" at https://m1:2379 and https://m1:2380 expires on 2026-06-21 12:00 UTC',
    ],
  ],
  [
    "disk-slow",
    cluster([member(1, { earlierMetrics: disk(90_000, 0), metrics: disk(90_002, 7) })]),
    ["warning disk-slow: 7 of 9 recent fsyncs on m1 took more than 128 ms"],
  ],
  [
    "network-slow",
    cluster([member(1), member(2, { agreementMs: known(204.6) }), member(3)]),
    ["warning network-slow: A linearizable read on m2 takes 205 ms longer than a serializable read"],
  ],
  [
    "many-elections",
    cluster([member(1, { metrics: metrics(`${startedAt(10)}\n${leader} 90`) })]),
    ["warning many-elections: m1 has seen 90 leader changes in 10 hours"],
  ],
  [
    "clock-off",
    cluster([member(1), member(2, { clockAheadMs: known(-65_000) }), member(3)]),
    ["warning clock-off: The clock of m2 is 65 s behind that of another member"],
  ],
  [
    "local-dns-slow",
    { ...cluster([member(1)]), slowLookup: "DNS lookup of m1 took 2.0 s on this machine" },
    ["warning local-dns-slow: The DNS lookup of m1 took 2.0 s on this machine"],
  ],
  [
    "files-run-out",
    cluster([member(1, { metrics: metrics("os_fd_used 950\nos_fd_limit 1024") })]),
    ["warning files-run-out: m1 has 950 files open, of a maximum of 1,024"],
  ],
  [
    "peer-certificate",
    cluster([member(1, { metrics: metrics(rejected(2, "dial", "revoked")) }), member(2), member(3)]),
    [
      "warning peer-certificate: The peer certificate of m2 (--peer-cert-file) is revoked in --peer-crl-file; m1 rejects it",
    ],
  ],
  [
    "ca-rotation-open",
    managed(three, { rotationStartedSeconds: BigInt(nowMs / 1_000) }),
    ["warning ca-rotation-open: The CA rotation that started on 2026-06-01 12:00 UTC is not finished"],
  ],
  [
    "revocation-list",
    cluster([member(1, { metrics: metrics('litecd_revocation_list_unusable{use="peer"} 1') })]),
    ["critical revocation-list: The revocation list of m1 (--peer-crl-file) cannot be read or is invalid"],
  ],
  [
    "clients-cut-off",
    managed([member(1, { metrics: metrics("litecd_clients_cut_off 1") })]),
    ["warning clients-cut-off: Clients of m1 cannot connect, probably since a CA rotation"],
  ],
  [
    "client-certificate-expires",
    managed(three, { certificates: [{ user: "ada", expiresSeconds: BigInt((nowMs + dayMs) / 1_000) }] }),
    ['critical client-certificate-expires: The last client certificate of user "ada" expires on 2026-06-02 12:00 UTC'],
  ],
  [
    "auto-maintenance-partial",
    cluster([maintained(1), maintained(2), member(3)]),
    ["warning auto-maintenance-partial: Auto-maintenance is on for some members, but off for m3"],
  ],
  [
    "member-too-small",
    cluster([maintained(1, { dbSizeInUse: 900_000_000n }, 500_000_000), maintained(2), maintained(3)]),
    ["warning member-too-small: m1 holds 900 MB, but its disk and flags allow only 500 MB"],
  ],
  [
    "member-moved",
    reportedByFirst('litecd_peer_address_problem{Remote="2",problem="moved",urls="http://new:2380"} 1'),
    ["warning member-moved: Member m2 runs at another peer URL than the one in the member list"],
  ],
  [
    "member-address-refused",
    reportedByFirst('litecd_peer_address_problem{Remote="2",problem="refused",urls="http://new:2380"} 1'),
    ["critical member-address-refused: Member m2 is refused at a new peer URL by m1"],
  ],
  [
    "member-address-refused",
    reportedByFirst(
      'litecd_peer_address_problem{Remote="2",problem="refused",urls="http://old:2380"} 1\n' +
        'litecd_peer_address_problem{Remote="2",problem="moved",urls="http://new:2380"} 1',
    ),
    [
      "critical member-address-refused: Member m2 is refused at a second peer URL by m1",
      "warning member-moved: Member m2 runs at another peer URL than the one in the member list",
    ],
  ],
  [
    "member-copied",
    reportedByFirst('litecd_peer_address_problem{Remote="2",problem="duplicate",urls="http://new:2380"} 1'),
    ["warning member-copied: A second process was started as member m2 in the last 15 minutes, according to m1"],
  ],
  [
    "dns-slow",
    reportedByFirst("litecd_peer_lookup_seconds 5.01"),
    ["warning dns-slow: The last DNS lookup of a peer took 5.0 s on member m1"],
  ],
  [
    "backup-stopped",
    backedUp({ url: "", configuredMembers: ["m2", "m3"] }),
    [
      "critical backup-stopped: The backup has stopped, because the leader has no --backup-url; it is set only on m2 and m3",
    ],
  ],
  [
    "backup-behind",
    backedUp({ lagMs: 33_000n }),
    ["warning backup-behind: The backup is 33s behind, more than the limit of 32s"],
  ],
  [
    "backup-behind",
    backedUp({
      lagMs: 3_600_000n,
      failing: true,
      lastError: "access denied",
      problems: [{ message: "cannot check the store: access denied" }],
    }),
    [
      "critical backup-behind: The backup is 1h0m0s behind, more than the limit of 32s; the backup is failing: access denied",
    ],
  ],
  [
    "backup-behind",
    backedUp({ safeIndex: 0n, uploadingSnapshot: true }),
    ["warning backup-behind: Nothing can be restored from the backup yet; a snapshot is being uploaded"],
  ],
  [
    "backup-problem",
    backedUp({ problems: [{ message: "v1/a/log/b is missing" }, { message: "an old gap", resolved: true }] }),
    ["warning backup-problem: v1/a/log/b is missing"],
  ],
];

function reportedByFirst(sample: string) {
  return cluster([member(1, { metrics: metrics(sample) }), member(2), member(3)]);
}

/** Returns a member that was behind, and reached the index `applied` one second later. */
function laggard(number: number, applied: bigint): MemberFacts {
  const later = status(number, { raftAppliedIndex: applied });
  return member(number, { status: status(number), later: later.kind === "known" ? later.value : undefined });
}

describe("the checks", () => {
  it("count only pages in use against the quota with auto-maintenance", () => {
    expect(findingsIn(cluster([maintained(1, { dbSize: 2_100_000_000n, dbSizeInUse: 100_000_000n })]))).toEqual([]);
    const tombstones = {
      ...maintained(1, { dbSizeInUse: 2_100_000_000n }),
      metrics: metrics("litecd_auto_maintenance 1\nlitecd_quota_used_bytes 1000"),
    };
    expect(findingsIn(cluster([tombstones]))).toEqual([]);
    expect(findingsIn(cluster([maintained(1, { dbSize: 2_100_000_000n, dbSizeInUse: 1_700_000_000n })]))).toEqual([
      "warning space-low: m1 uses 85 % of its quota: 1.7 GB of 2.0 GB",
    ]);
  });

  it("report a store at its quota as critical only without auto-maintenance", () => {
    const full = { dbSize: 2_040_000_000n, dbSizeInUse: 2_040_000_000n };
    expect(spaceLow(member(1, { status: status(1, full) }))).toMatchObject({
      level: "critical",
      meaning: "At 100 % the whole cluster refuses writes.",
    });
    expect(spaceLow(maintained(1, full))).toMatchObject({
      level: "warning",
      meaning: expect.stringContaining("At 100 % writes wait for compaction and defragmentation."),
    });
  });

  it("name no prefix if the count did not finish", () => {
    const hotspots = unknown("timeout");
    const [finding] = diagnose(cluster([maintained(1, { dbSizeInUse: 1_800_000_000n })], { hotspots })).findings;
    expect(finding?.meaning).toMatch(
      /refuses writes. To see what fills the store, run 'litectl tree --sort history'.$/,
    );
    expect(finding?.help).toMatch(/run 'litectl compaction \d+', which discards all history, and 'litectl defrag/);
  });

  it("do not call a cluster available that refuses writes for a full disk, and name the member that would help", () => {
    const full = metrics('litecd_disk_free_bytes{dir="/d"} 7\nlitecd_disk_needed_bytes{dir="/d"} 13');
    const errors = [formatShortage({ dir: "/d", freeBytes: 7, neededBytes: 13 })];
    const { findings } = diagnose(
      cluster([member(1), member(2, { status: status(2, { errors }), metrics: full }), silent(3)]),
    );
    const text = findings.map(({ meaning, help }) => `${meaning} ${help}`).join("\n");
    expect(text).toMatch(/refuses writes that add data\..* Restarting m3 also restores writes\./);
    expect(text).not.toContain("is available");
  });

  it("each have a test case in this file or in client-checks.test.ts", () => {
    const tested = new Set([...unhealthyCases.map(([name]) => name), ...clientChecks.map(({ name }) => name)]);
    expect([...tested]).toEqual(checks.map(({ name }) => name));
  });

  it.each(unhealthyCases)("include %s, which reports its finding", (_, facts, findings) => {
    const compacted = { ...facts, members: facts.members.map(withCompaction) };
    expect(findingsIn(compacted)).toEqual(findings);
  });

  it.each([
    ["one member", cluster([member(1)])],
    ["three members", cluster(three)],
    ["no backup", backedUp({ url: "", safeIndex: 0n })],
    ["a backup that has recovered from an error", backedUp({ lastError: "access denied" })],
    ["a lag within a long backup interval", backedUp({ lagMs: 590_000n, intervalMs: 600_000n })],
    ["a one-day certificate with half a day left", certified(0.5, 1)],
    ["a one-year certificate with 31 days left", certified(31, 365)],
    ["a small database with much free space", withStatus({ dbSize: 99_000_000n, dbSizeInUse: 1_000n })],
    ["many leases that have keys", cluster(three, { leases: known(5_000), keys: known(5_000) })],
    ["a disk with one slow fsync", cluster([member(1, { metrics: disk(20, 1) })])],
    ["a disk that was slow last week", cluster([member(1, { earlierMetrics: disk(9, 900), metrics: disk(99, 900) })])],
    ["a single member with slow linearizable reads", cluster([member(1, { agreementMs: known(900) })])],
    [
      "three leader changes since startup",
      cluster([member(1, { metrics: metrics(`${startedAt(0.1)}\n${leader} 3`) })]),
    ],
    ["a member that has caught up", cluster([member(1), laggard(2, 500n), member(3)])],
    [
      "a learner that is far behind",
      cluster([...three, member(4, { isLearner: true, status: status(4, { raftAppliedIndex: 10n }) })]),
    ],
  ])("find no problem with %s", (_, facts) => {
    expect(findingsIn({ ...facts, members: facts.members.map(withCompaction) })).toEqual([]);
  });
});

/** Gives a reachable member a hash with a compact revision, since the synthetic metrics have none. */
function withCompaction(one: MemberFacts): MemberFacts {
  return one.hash.kind === "known" || one.endpoint === undefined ? one : { ...one, hash: hash(1) };
}

describe("certificates", () => {
  it.each([
    [-1, 365, "critical", "expired"],
    [2, 365, "critical", "expires"],
    [0.15, 1, "warning", "expires"],
  ])("with %s of %s days left are %s", (left, life, level, word) => {
    expect(findingsIn(certified(left, life))).toEqual([expect.stringMatching(`^${level} .* ${word} on `)]);
  });

  it("include the client certificate in --cert", () => {
    const ownCertificate = { subject: "ada", issuedMs: nowMs - 300 * dayMs, untilMs: nowMs + dayMs };
    expect(findingsIn(cluster(three, { ownCertificate }))).toEqual([
      'critical certificate-expires: The certificate "ada" of --cert expires on 2026-06-02 12:00 UTC',
    ]);
  });
});

describe("the local clock", () => {
  it("is reported as wrong if the members agree with each other", () => {
    const late = three.map((one) => ({ ...one, clockAheadMs: known(40_000) }));
    expect(findingsIn(cluster(late))).toEqual([
      "warning clock-off: The clock of this machine is 40 s behind those of the members",
    ]);
  });
});

describe("one of two member clocks", () => {
  it.each([
    [0, 65_000, "m2 is 65 s ahead of"],
    [-65_000, 0, "m1 is 65 s behind"],
  ])("is reported as wrong if the other agrees with the local clock", (first, second, what) => {
    const members = [member(1, { clockAheadMs: known(first) }), member(2, { clockAheadMs: known(second) }), silent(3)];
    const clocks = findingsIn(cluster(members)).filter((finding) => finding.includes("clock-off"));
    expect(clocks).toEqual([`warning clock-off: The clock of ${what} that of another member`]);
  });
});

describe("member data", () => {
  it("is not compared at the compact revision if only some members have a cached hash", () => {
    const { unseen } = diagnose(cluster([member(1), member(2, { hash: hash(2, 100n) }), member(3)]));
    expect(unseen).toEqual([{ name: "data-differs", why: "no write has followed the last compaction" }]);
  });

  it("is not compared during a compaction", () => {
    const diagnosis = diagnose(cluster([member(1), member(2, { hash: hash(2, 80n) }), member(3)]));
    expect(diagnosis.findings).toEqual([]);
    expect(diagnosis.unseen).toEqual([{ name: "data-differs", why: "a compaction is in progress" }]);
    expect(diagnosisExitCode(diagnosis)).toBe(2);
  });
});

describe("an unreachable member", () => {
  it.each([
    [
      "leaves a five-member cluster able to tolerate one more failure",
      4,
      "The cluster is available and can tolerate the loss of 1 more of its members.",
    ],
    [
      "leaves a three-member cluster without fault tolerance",
      2,
      "The cluster is available, but loses its quorum if one more member fails.",
    ],
  ])("%s", (_, others, meaning) => {
    const members = Array.from({ length: others }, (_unused, at) => member(at + 1));
    expect(diagnose(cluster([...members, silent(9)])).findings[0]?.meaning).toBe(meaning);
  });

  it("is not to be replaced while it accepts connections", () => {
    const [finding] = diagnose(cluster([member(1), member(2), silent(3, { status: unknown(silentMessage) })])).findings;
    expect(finding?.help).toMatch(/^The process runs.*failed to connect to peer.*member update 3 /);
  });

  it("may be unreachable only from this machine", () => {
    const { findings } = diagnose(cluster([member(1), silent(2), silent(3)]));
    expect(findings.map(({ level, meaning }) => [level, meaning])).toEqual([
      ["warning", "The cluster still has a quorum, which shows that the other members can reach this member."],
      ["warning", "The cluster still has a quorum, which shows that the other members can reach this member."],
    ]);
  });
});

/** The cumulative numbers of applies within 3.2 ms, within 102 ms, and in total. */
const applies = (...counts: number[]) =>
  ["0.0032", "0.1024", "+Inf"]
    .map((le, at) => `etcd_server_apply_duration_seconds_bucket{le="${le}"} ${counts[at]}`)
    .join("\n");

describe("the report", () => {
  const why = unknown("/metrics: no answer");

  it("lists skipped checks, and still exits with 0 if they need more than the API", () => {
    const diagnosis = diagnose(cluster([member(1, { metrics: why, clockAheadMs: why }), member(2), member(3)]));
    expect(diagnosisExitCode(diagnosis)).toBe(0);
    expect(toReport(diagnosis).text).toBe(
      "not checked (m1, /metrics: no answer): disk-slow, many-elections, clock-off, files-run-out\n" +
        "3 members: no problems found.\n",
    );
  });

  it("reports each failed request once, with the checks that needed it", () => {
    const timeout = failed("/metrics: timed out");
    const facts = cluster([member(1, { metrics: timeout, clockAheadMs: timeout }), member(2), member(3)], {
      leases: failed("internal error"),
    });
    expect(diagnose(facts)).toMatchObject({
      unseen: [],
      findings: [
        { name: "check-failed", what: "A request to the cluster failed: internal error" },
        {
          name: "check-failed",
          member: "m1",
          meaning: expect.stringContaining("disk-slow, many-elections, clock-off"),
        },
      ],
    });
  });

  it("lists a failed request as skipped only if an outage of the same member explains it", () => {
    const stalled = member(3, { hash: failed("timeout"), metrics: metrics("litecd_disk_write_pending_seconds 9") });
    const { findings, unseen } = diagnose(cluster([member(1, { hash: failed("timeout") }), member(2), stalled]));
    expect(findings).toMatchObject([
      { name: "disk-stalled", member: "m3" },
      { name: "check-failed", member: "m1" },
    ]);
    expect(unseen).toMatchObject([{ name: "data-differs", member: "m3" }]);
  });

  it("reports the cause of a member's lag instead of the lag, and does not take a snapshot for a stall", () => {
    const behind = laggard(3, 10n);
    const names = (page: string) =>
      diagnose(cluster([member(1), member(2), { ...behind, metrics: metrics(page) }])).findings.map(({ name }) => name);
    const pending = "litecd_disk_write_pending_seconds 9";
    expect(names(pending)).toEqual(["disk-stalled"]);
    expect(names(`${pending}\netcd_server_snapshot_apply_in_progress_total 1`)).toEqual(["member-lags"]);
  });

  const reads = {
    quick: {},
    slow: { agreementMs: known(900) },
    failed: { read: failed("timeout"), agreementMs: failed("timeout") },
  };
  it.each([
    ["slow", applies(5, 9, 10), ["network-slow"]],
    ["failed", applies(5, 99, 100), ["apply-slow"]],
    ["slow", applies(5, 5, 7), ["apply-slow"]],
    ["failed", applies(5, 5, 7), ["apply-slow"]],
    ["failed", `${applies(5, 5, 7)}\netcd_server_has_leader 0`, ["no-leader"]],
    ["quick", applies(5, 5, 7), []],
    ["slow", "litecd_apply_pending_seconds 5", ["apply-slow"]],
    ["quick", "litecd_recent_long_applies 1", []],
    ["quick", "litecd_recent_long_applies 2", ["apply-slow"]],
    ["failed", "litecd_recent_long_applies 2", ["apply-slow"]],
    ["failed", "litecd_recent_long_applies 2\netcd_server_has_leader 0", ["no-leader", "apply-slow"]],
  ] as const)("reports %s reads with the metrics %j as %j", (read, after, names) => {
    const one = member(1, { ...reads[read], earlierMetrics: metrics(applies(1, 1, 2)), metrics: metrics(after) });
    const { findings } = diagnose(cluster([one, member(2), member(3)]));
    expect(findings.map(({ name }) => name)).toEqual(names);
    expect(findings[0]?.level === "critical").toBe(read === "failed" || after.includes("pending"));
  });

  const [changes, applied] = ["etcd_server_leader_changes_seen_total", "etcd_server_proposals_applied_total"];
  it.each([
    ["timeout", "", "", "ping -M do"],
    ["timeout", "", "litecd_disk_write_pending_seconds 5", '"disk-stalled"'],
    ["timeout", "", "litecd_apply_pending_seconds 5", '"apply-slow"'],
    ["timeout", `${changes} 1`, `${changes} 2`, "'litectl doctor' again"],
    ["timeout", `${applied} 7`, `${applied} 7\netcd_server_proposals_committed_total 8`, "iostat"],
    ["etcdserver: too many requests", "", "", "stop the client"],
    ["etcdserver: request timed out", "", "", "ping -M do"],
    ["Deadline exceeded", "", "", "ping -M do"],
    ["etcdserver: mvcc: database space exceeded", "", "", "Fix the other findings first"],
    ["connection refused", "", "", "Fix the other findings first"],
  ])("explains a test write that fails with %s, between the metrics %j and %j", (error, before, after, advice) => {
    const first = member(1, { earlierMetrics: metrics(before), metrics: metrics(after) });
    const { findings } = diagnose(cluster([first, member(2), member(3)], { writes: failed(error) }));
    expect(findings.find(({ name }) => name === "writes-fail")?.help).toContain(advice);
  });

  it("lists the disk check as skipped if the test writes are denied", () => {
    const diagnosis = diagnose(cluster([member(1)], { writes: unknown("permission denied") }));
    expect(diagnosis.findings).toEqual([]);
    expect(diagnosis.unseen).toEqual([
      { name: "disk-slow", member: "m1", why: "the test writes failed: permission denied" },
    ]);
  });

  it("suggests only steps that work without a quorum, and names the largest prefixes", () => {
    const errors = ["memberID:1 alarm:NOSPACE "];
    const [total, jobs, app] = [hotspot("", 25e6, 2000), hotspot("jobs/", 24e6, 100), hotspot("my app/", 1000, 1900)];
    const hotspots = known({ measure: "stored" as const, total, largest: [jobs, app], busiest: [app] });
    const alone = member(1, { read: unknown("timeout"), status: status(1, { errors, dbSizeInUse: 25_000_000n }) });
    const { findings } = diagnose(cluster([alone, silent(2), silent(3, { name: "" })], { hotspots }));
    const advised = findings.map(({ help }) => help).join("\n");
    expect(advised).toContain("--force-new-cluster");
    expect(advised).not.toMatch(/member remove|compaction|disarm/);
    expect(findings.find(({ name }) => name === "alarm")?.meaning).toContain(
      "As stored, the keys and their history take 25 MB, 1.0 kB of it live. " +
        "The largest parts are jobs/ (24 MB, 1.0 kB of it live) and 'my app/' (1.0 kB, 1.0 kB of it live). " +
        "Of 2,000 changes since the last compaction, the most are in 'my app/' (1,900).",
    );
  });

  it("blames a NOSPACE alarm on the quota only if the database is near it", () => {
    const errors = ["memberID:1 alarm:NOSPACE"];
    const helpAt = (dbSize: bigint) => diagnose(withStatus({ dbSize, errors })).findings[0]?.help;
    expect(helpAt(40_000n)).toBe("Run 'litectl alarm disarm'.");
    expect(helpAt(2_000_000_000n)).toContain("--quota-backend-bytes");
  });

  it("lists the checks that were skipped because permission for the status was denied", () => {
    const refused = unknown("etcdserver: permission denied");
    const diagnosis = diagnose(cluster([member(1, { status: refused })]));
    expect(diagnosis.findings).toEqual([]);
    expect(diagnosis.unseen.map(({ name }) => name)).toEqual([
      "alarm",
      "member-lags",
      "learner",
      "versions-differ",
      "downgrade-open",
      "space-low",
      "fragmented",
      "history-grows",
    ]);
    expect(diagnosisExitCode(diagnosis)).toBe(2);
  });

  it("is inconclusive if an API request failed", () => {
    const diagnosis = diagnose(cluster(three, { leases: unknown("etcdserver: permission denied") }));
    expect(diagnosisExitCode(diagnosis)).toBe(2);
    expect(toReport(diagnosis)).toMatchObject({
      data: {
        well: false,
        members: 3,
        findings: [],
        unseen: [{ name: "leases-pile-up", why: "etcdserver: permission denied" }],
      },
      text:
        "not checked (etcdserver: permission denied): leases-pile-up\n" +
        "3 members: some checks could not run; the others found no problems.\n",
    });
  });

  it("lists critical findings first", () => {
    const facts = cluster([member(1, { hash: hash(2) }), member(2)]);
    expect(diagnose(facts).findings.map(({ name }) => name)).toEqual(["data-differs", "two-voters"]);
    expect(
      String(toReport(diagnose(facts)).text)
        .split("\n")
        .at(-2),
    ).toBe("2 members: 1 critical and 1 warning.");
  });

  it("wraps at words on a terminal, but keeps each command on one line", () => {
    const { isTTY, columns } = process.stdout;
    Object.assign(process.stdout, { isTTY: true, columns: 50 });
    const text = stripVTControlCharacters(styledText(diagnose(cluster([member(1), member(2), silent(3)]))));
    Object.assign(process.stdout, { isTTY, columns });
    expect(text).toContain("log\n  ('journalctl -u litecd -n 20').");
    expect(text).toContain("\n  'litectl member remove 3', then\n  'litectl member add'.\n");
  });

  it("does not let a member name inject a line on a terminal", () => {
    const text = styledText(diagnose(cluster([member(1), member(2), silent(3, { name: "x\nAll is well" })])));
    expect(text).toContain("x\\x0aAll");
    expect(stripVTControlCharacters(text)).not.toMatch(/^ *All is well/m);
  });

  it("shell-quotes an advertised URL, since it is untrusted", () => {
    const endpoint = "http://$(reboot):2379";
    const size = { dbSize: 1_000_000_000n, dbSizeInUse: 400_000_000n };
    const { findings } = diagnose(cluster([member(1, { endpoint, status: status(1, size) })]));
    expect(findings[0]?.help).toContain("--endpoints 'http://$(reboot):2379'");
  });
});
