/** Building the config from flags: defaults, values derived from several flags, and startup checks. */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { litecdVersion } from "../../../src/base/versions.js";
import { bootstrapProblem, computeClusterId, computeMemberId } from "../../../src/server/config/bootstrap-checks.js";
import { durationWithDays, parseDurationMs } from "../../../src/server/config/flag-types.js";
import { defaultConfig, parseConfig } from "../../../src/server/config/parse.js";
import { parseHost } from "../../../src/serving/listen/urls.js";
import { realEtcdDirectory, startEtcd } from "../../support/real-etcd.js";
import { configOf, errorOf, parse } from "./parse.js";

describe("the config", () => {
  it.each([
    [0, [], 2 ** 28],
    [2 ** 64, [], 2 ** 28],
    [2 ** 29, [], 2 ** 26],
    [2 ** 29, ["--max-txn-response-bytes=268435456"], 2 ** 28],
  ])("derives the response limit from a memory limit of %d and %j", (memoryLimitBytes, argv, maxTxnResponseBytes) => {
    const parsed = parseConfig({ argv, env: {}, readFile: () => "", memoryLimitBytes });
    expect(parsed).toMatchObject({ config: { maxTxnResponseBytes } });
  });

  it("has etcd's defaults", () => {
    expect(defaultConfig()).toMatchObject({
      name: "default",
      dataDir: "default.etcd",
      heartbeatIntervalMs: 100,
      electionTimeoutMs: 1000,
      listenPeerUrls: ["http://localhost:2380"],
      listenClientUrls: ["http://localhost:2379"],
      listenMetricsUrls: [],
      advertiseClientUrls: ["http://localhost:2379"],
      initialCluster: [{ name: "default", peerUrls: ["http://localhost:2380"] }],
      maxRequestBytes: 1_572_864,
      maxTxnOps: 128,
      maxTxnResponseBytes: 268_435_456,
      maxConcurrentStreams: 4_294_967_295,
      grpcKeepaliveMinTimeMs: 5000,
      grpcKeepaliveIntervalMs: 7_200_000,
      grpcKeepaliveTimeoutMs: 20_000,
      autoCompaction: { kind: "off" },
      corruptCheckIntervalMs: 0,
      watchProgressNotifyIntervalMs: 600_000,
      corsOrigins: [],
      log: { level: "info", format: "json", outputs: [{ kind: "stderr" }] },
    });
  });

  it("names the default data directory after the member", () => {
    expect(configOf("--name a").dataDir).toBe("a.etcd");
    expect(configOf("--name a --data-dir /d").dataDir).toBe("/d");
  });

  it("defaults the initial cluster to this member alone, under its --name", () => {
    const line = "--name a --initial-advertise-peer-urls http://10.0.0.1:1";
    expect(configOf(line).initialCluster).toEqual([{ name: "a", peerUrls: ["http://10.0.0.1:1"] }]);
  });

  it("merges the URLs of a member that appears several times in --initial-cluster", () => {
    const line = "--initial-cluster a=http://h:1,b=http://i:1,a=http://h:2";
    expect(configOf(line).initialCluster).toEqual([
      { name: "a", peerUrls: ["http://h:1", "http://h:2"] },
      { name: "b", peerUrls: ["http://i:1"] },
    ]);
  });

  it.each([
    ["--auto-compaction-retention=1", { kind: "periodic", retentionMs: 3_600_000 }],
    ["--auto-compaction-retention=10m", { kind: "periodic", retentionMs: 600_000 }],
    ["--auto-compaction-retention=0s", { kind: "off" }],
    [
      "--auto-compaction-mode=revision --auto-compaction-retention=1000",
      { kind: "revision", retentionRevisions: 1000 },
    ],
    ["--auto-compaction-mode=revision", { kind: "off" }],
  ])("reads %s", (line, expected) => {
    expect(configOf(line).autoCompaction).toEqual(expected);
  });

  it.each([
    "unix:///tmp/a.sock",
    "http://127.0.0.1:0",
    "http://[::1]:2379",
    "http://0.0.0.0:2379",
    "http://localhost:1,http://127.0.0.1:2",
  ])("listens on %s", (url) => {
    const config = configOf(`--listen-client-urls ${url} --advertise-client-urls http://h:1`);
    expect(config.listenClientUrls).toEqual(url.split(","));
  });

  const client = "--advertise-client-urls http://h:1";
  it.each([
    ["--listen-client-urls http://127.0.0.1:1", "--advertise-client-urls is required when --listen-client-urls is set"],
    [`--listen-client-urls= ${client}`, "--listen-client-urls must contain at least one URL"],
    [
      `--listen-client-urls http://foo:1 ${client}`,
      "--listen-client-urls contains http://foo:1, but a listen URL must use an IP address or localhost",
    ],
    [
      `--listen-client-urls http://:1 ${client}`,
      "--listen-client-urls contains http://:1, but a listen URL must use an IP address or localhost",
    ],
    [
      `--listen-client-urls https://127.0.0.1:1 ${client}`,
      "--listen-client-urls contains https://127.0.0.1:1, which requires --cert-file and --key-file, or --auto-tls",
    ],
    [
      "--listen-metrics-urls http://foo:1",
      "--listen-metrics-urls contains http://foo:1, but a listen URL must use an IP address or localhost",
    ],
    ["--advertise-client-urls http://:1", "--advertise-client-urls contains http://:1, which has no host"],
    [
      "--election-timeout=499 --heartbeat-interval=100",
      "--election-timeout (499 ms) must be at least 5 times --heartbeat-interval (100 ms)",
    ],
    ["--election-timeout=50001", "--election-timeout (50001 ms) must be at most 50000 ms"],
    ["--heartbeat-interval=0", "--heartbeat-interval must be greater than 0 ms"],
    ["--initial-cluster a", '--initial-cluster contains "a", which does not have the form name=url'],
    [
      "--initial-cluster a=ftp://h:1",
      '--initial-cluster contains "ftp://h:1", whose scheme must be http, https, unix or unixs',
    ],
    [
      "--auto-compaction-retention=abc",
      '--auto-compaction-retention=abc: must be a duration such as "300ms" or "1h30m"',
    ],
    [
      "--auto-compaction-retention=7d",
      '--auto-compaction-retention=7d: must be a duration such as "300ms" or "1h30m"; the largest unit is h, so use 168h',
    ],
    [
      "--auto-compaction-retention=1w1d12h",
      '--auto-compaction-retention=1w1d12h: must be a duration such as "300ms" or "1h30m"; the largest unit is h, so use 204h',
    ],
    [
      "--auto-compaction-mode=revision --auto-compaction-retention=5m",
      "--auto-compaction-retention=5m: must be a number of revisions",
    ],
    [
      "--initial-cluster a=http://h:1 --discovery-srv d",
      "--initial-cluster and --discovery-srv cannot be used together: choose one bootstrap method",
    ],
    ["--discovery-token t", "--discovery-endpoints and --discovery-token must be set together"],
    [
      "--peer-cert-allowed-cn a --peer-cert-allowed-hostname b",
      "--peer-cert-allowed-cn and --peer-cert-allowed-hostname cannot be used together",
    ],
    ["--compact-hash-check-time 0s", "--compact-hash-check-time must be greater than 0"],
    [
      "--tls-min-version TLS1.3 --cipher-suites A",
      "--tls-min-version=TLS1.3 cannot be used with --tls-max-version=TLS1.2 or with --cipher-suites",
    ],
    ["--auth-token paper", '--auth-token=paper: must be "simple", or "jwt" followed by options'],
  ])("rejects %s with exit code 1", (line, message) => {
    expect(errorOf(line)).toBe(`1 ${message}`);
  });

  it("accepts an election timeout of exactly five heartbeats and of exactly fifty seconds", () => {
    expect(configOf("--election-timeout=500").electionTimeoutMs).toBe(500);
    expect(configOf("--election-timeout=50000").electionTimeoutMs).toBe(50_000);
  });
});

describe("a duration", () => {
  it("may be given in days for flags that etcd does not have", () => {
    expect(durationWithDays("0", "").parse("1.5d30m")).toBe(parseDurationMs("36h30m"));
  });

  it.each([
    ["0", 0],
    ["5s", 5000],
    ["1h2m3.5s", 3_723_500],
    ["300ms", 300],
    ["1.5h", 5_400_000],
    [".5s", 500],
    ["250us", 0.25],
    ["-2s", -2000],
    ["3000000h", 10_800_000_000_000],
  ])("%s is %d ms", (text, ms) => {
    expect(parseDurationMs(text)).toBeCloseTo(ms, 6);
  });

  it.each(["", "5", "s", "5 s", "5x", "5s5", "1h-2m", "--5s"])("%j is invalid", (text) => {
    expect(() => parseDurationMs(text)).toThrow("must be a duration");
  });
});

describe("the host of a URL", () => {
  it.each([
    ["http://localhost:1", "localhost"],
    ["http://[::1]:1", "::1"],
    ["http://:1", ""],
    ["unix:///a", undefined],
  ])("%s is %s", (url, host) => {
    expect(parseHost(url)).toBe(host);
  });
});

function problem(line: string): string | undefined {
  return bootstrapProblem(configOf(line));
}

describe("bootstrapping or joining a cluster", () => {
  it("works with the defaults, with a name, and with several members", () => {
    expect(problem("")).toBeUndefined();
    expect(problem("--name a")).toBeUndefined();
    expect(problem("--initial-cluster default=http://localhost:2380,b=http://h:1")).toBeUndefined();
    expect(problem("--initial-cluster-state existing")).toBeUndefined();
  });

  it.each([
    ["--name n1 --initial-cluster n2=http://h:1", `couldn't find local name "n1" in the initial cluster configuration`],
    [
      "--initial-advertise-peer-urls http://h:1",
      "--initial-cluster has default=http://localhost:2380, which differs from --initial-advertise-peer-urls=http://h:1",
    ],
    [
      "--name a --initial-cluster a=http://localhost:2380,b=http://localhost:2380",
      "the initial cluster has a duplicate url: http://localhost:2380",
    ],
  ])("fails with %s", (line, message) => {
    expect(problem(line)).toBe(message);
  });

  it("ignores the order of URLs", () => {
    const line =
      "--name a --initial-cluster a=http://h:1,a=http://h:2 --initial-advertise-peer-urls http://h:2,http://h:1";
    expect(problem(line)).toBeUndefined();
  });
});

describe("member and cluster IDs", () => {
  it("depend on URLs and token, not on the order of the URLs", () => {
    const id = computeMemberId(["http://h:1", "http://h:2"], "t");
    expect(computeMemberId(["http://h:2", "http://h:1"], "t")).toBe(id);
    expect(computeMemberId(["http://h:1", "http://h:2"], "u")).not.toBe(id);
    expect(computeMemberId(["http://h:1"], "t")).not.toBe(id);
  });

  it("match etcd's for the default flags", () => {
    // The member ID of an etcd that is started without flags.
    expect(computeMemberId(["http://localhost:2380"], "etcd-cluster").toString(16)).toBe("8e9e05c52164694d");
    const initialMembers = [{ name: "default", peerUrls: ["http://localhost:2380"] }];
    expect(computeClusterId(initialMembers, "etcd-cluster").toString(16)).toBe("cdf818194e3a8c32");
  });

  it("do not depend on the order of the initial members", () => {
    const [a, b] = [
      { name: "a", peerUrls: ["http://a:1"] },
      { name: "b", peerUrls: ["http://b:1"] },
    ];
    expect(computeClusterId([a, b], "t")).toBe(computeClusterId([b, a], "t"));
  });
});

describe("the litecd version", () => {
  it("matches package.json", () => {
    const manifest = JSON.parse(readFileSync(new URL("../../../package.json", import.meta.url), "utf8")) as unknown;
    expect(manifest).toMatchObject({ version: litecdVersion });
  });
});

describe("against a real etcd", () => {
  it("computes the same member and cluster IDs", async () => {
    await using member = await startEtcd();
    const body = { method: "POST", body: "{}" };
    const response = await fetch(`http://${member.endpoint}/v3/cluster/member/list`, body);
    const { header, members } = (await response.json()) as {
      header: { cluster_id: string };
      members: { ID: string; name: string; peerURLs: string[] }[];
    };
    const [self] = members;
    expect(self).toBeDefined();
    expect(computeMemberId(self?.peerURLs ?? [], "etcd-cluster")).toBe(BigInt(self?.ID ?? 0));
    const initialMembers = [{ name: "m1", peerUrls: self?.peerURLs ?? [] }];
    expect(computeClusterId(initialMembers, "etcd-cluster")).toBe(BigInt(header.cluster_id));
  });

  it("accepts every flag in etcd's help, except those that 3.7 removed", () => {
    const help = execFileSync(join(realEtcdDirectory, "etcd"), ["--help"], {
      encoding: "utf8",
      stdio: "pipe",
    });
    const names = Array.from(help.matchAll(/^ {2}--([a-z0-9-]+)/gm), (found) => found[1] ?? "");
    const removed = /^(discovery|discovery-proxy|enable-v2|proxy.*|experimental-enable-v2v3)$/;
    const refused = names.filter((name) => {
      const parsed = parse(`--${name}`);
      return parsed.kind === "error" && parsed.message.startsWith("unknown flag");
    });
    expect(names.length).toBeGreaterThan(90);
    expect(refused.filter((name) => !removed.test(name))).toEqual([]);
  });
});
