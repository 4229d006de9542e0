/** Command-line parsing, compatible with etcd. */
import { describe, expect, it } from "vitest";
import { configOf, errorOf, parse, warningsOf } from "./parse.js";

const urls = "--listen-client-urls http://127.0.0.1:1 --advertise-client-urls http://127.0.0.1:1";

describe("a command line", () => {
  it("accepts a value after a space or an equals sign, and one or two dashes", () => {
    for (const line of ["--name a", "--name=a", "-name a", "-name=a"]) expect(configOf(line).name).toBe("a");
  });

  it("uses the last value of a repeated flag", () => {
    expect(configOf("--max-txn-ops=1 --max-txn-ops=2").maxTxnOps).toBe(2);
  });

  it("accepts boolean flags alone or with =, in every spelling that Go accepts", () => {
    expect(configOf("--pre-vote").preVote).toBe(true);
    for (const no of ["false", "f", "F", "0", "False", "FALSE"])
      expect(configOf(`--pre-vote=${no}`).preVote).toBe(false);
    expect(errorOf("--pre-vote=maybe")).toBe("2 --pre-vote=maybe: must be true or false");
  });

  it("does not use the next argument as the value of a boolean flag", () => {
    expect(errorOf("--pre-vote false")).toBe('1 unexpected argument "false": litecd takes only flags');
    expect(errorOf("version")).toBe('1 unexpected argument "version": use litecd --version');
    expect(errorOf("put a b")).toContain("to read and write keys, use litectl");
  });

  it("rejects an unknown flag by name, with exit code 2", () => {
    expect(errorOf("--bogus")).toMatch(/^2 unknown flag --bogus /);
    expect(errorOf("--data_dirr d")).toBe("2 unknown flag --data_dirr; did you mean --data-dir? (see litecd --help)");
    expect(errorOf("--bogus=1 --name a")).toMatch(/^2 .*--bogus /);
  });

  it("rejects a flag without its value", () => {
    expect(errorOf("--name")).toBe("2 --name requires a value");
  });

  it.each(["---name=a", "--=a", "-"])("rejects %s", (word) => {
    expect(errorOf(word)).toMatch(word === "-" ? /^1 unexpected argument "-"/ : /^2 invalid flag syntax: /);
  });

  it("rejects positional arguments with exit code 1", () => {
    expect(errorOf("start")).toMatch(/^1 unexpected argument "start"/);
    expect(errorOf("--name a -- more")).toMatch(/^1 unexpected argument "more"/);
  });

  it.each([
    ["--max-txn-ops=abc", "must be an integer of at least 0"],
    ["--max-txn-ops=-1", "must be an integer of at least 0"],
    ["--max-txn-ops=1.5", "must be an integer of at least 0"],
    ["--max-concurrent-streams=4294967296", "must be an integer from 0 to 4294967295"],
    ["--quota-backend-bytes=9999999999999999999", "must be an integer between -2^53 and 2^53"],
    [
      "--quota-backend-bytes=8GB",
      "must be an integer number of bytes, without a unit suffix: 8 GB is 8000000000, 8 GiB is 8589934592",
    ],
    [
      "--max-request-bytes=1.5MiB",
      "must be an integer number of bytes, without a unit suffix: 1.5 MB is 1500000, 1.5 MiB is 1572864",
    ],
    [
      "--bootstrap-defrag-threshold-megabytes=1g",
      "must be an integer number of MiB, without a unit suffix: 1 GiB is 1024",
    ],
    ["--heartbeat-interval=0.5s", "must be an integer number of milliseconds, without a unit suffix: 0.5s is 500"],
    ["--auth-token-ttl=5m", "must be an integer number of seconds, without a unit suffix: 5m is 300"],
    ["--auth-token-ttl=5ms", "must be an integer of at least 0"],
    ["--grpc-keepalive-min-time=5", 'must be a duration such as "300ms" or "1h30m"'],
    ["--initial-cluster-state=foo", 'must be one of "new", "existing"'],
    ["--log-level=foo", 'must be one of "info", "debug", "warn", "error", "panic", "fatal"'],
    [
      "--listen-peer-urls=ftp://127.0.0.1:1",
      'contains "ftp://127.0.0.1:1", whose scheme must be http, https, unix or unixs',
    ],
    ["--listen-peer-urls=127.0.0.1:1", 'contains "127.0.0.1:1", which is not a URL'],
    [
      "--listen-peer-urls=http://127.0.0.1",
      'contains "http://127.0.0.1", which does not have the form scheme://host:port',
    ],
    ["--listen-peer-urls=http://127.0.0.1:1/", 'contains "http://127.0.0.1:1/", which must not have a path'],
    [
      "--listen-peer-urls=http://127.0.0.1:99999",
      'contains "http://127.0.0.1:99999", whose port must be between 0 and 65535',
    ],
    ["--feature-gates=Nonsense=true", "contains an unknown feature gate: Nonsense"],
    [
      "--feature-gates=LeaseCheckpoint",
      'contains "LeaseCheckpoint", which does not have the form Gate=true or Gate=false',
    ],
  ])("rejects %s with exit code 2 and a one-line message", (line, message) => {
    expect(errorOf(line)).toBe(`2 ${line}: ${message}`);
  });

  it("exits with code 1 instead of 2 for values that etcd validates only after parsing all flags", () => {
    expect(errorOf("--metrics=foo")).toBe('1 --metrics=foo: must be one of "basic", "extensive"');
    expect(errorOf("--cors=foo")).toBe('2 --cors=foo: contains "foo", which is neither * nor scheme://host');
  });

  it("silently accepts flags from very old etcd versions", () => {
    expect(warningsOf("--force --snapshot=true -v --peer-election-timeout=1 --name a")).toEqual([]);
    expect(errorOf("--config=c.yaml")).toContain("2 unknown flag --config; did you mean --config-file?");
    expect(errorOf("--snapshot=s.db")).toContain("2 --snapshot requires litecd init");
    expect(configOf("-v --name a").name).toBe("a");
  });

  it("accepts etcd 3.5's spelling of flags that were experimental", () => {
    expect(configOf("--experimental-watch-progress-notify-interval=1s").watchProgressNotifyIntervalMs).toBe(1000);
    expect(configOf("--experimental-snapshot-catchup-entries 7").snapshotCatchUpEntries).toBe(7);
    for (const line of ["--corrupt-check-time=4h", "--experimental-corrupt-check-time 4h"]) {
      expect([configOf(line).corruptCheckIntervalMs, warningsOf(line)]).toEqual([4 * 3_600_000, []]);
    }
    expect(warningsOf("--experimental-initial-corrupt-check")).toEqual([]);
    expect(warningsOf("--experimental-set-member-localaddr")).toEqual([
      "this feature gate has no effect in this version: SetMemberLocalAddr",
    ]);
  });

  it.each([
    "--experimental-initial-corrupt-check --feature-gates=AllAlpha=false",
    "--feature-gates=AllAlpha=false --experimental-initial-corrupt-check",
    "--experimental-initial-corrupt-check --feature-gates=LeaseCheckpoint=true --feature-gates=CompactHashCheck=true",
  ])("keeps the gate that its own flag enables in %s", (line) => {
    expect(configOf(line).features).toContainEqual({ name: "InitialCorruptCheck", stage: "ALPHA", enabled: true });
  });

  it("accepts a boolean flag that became a feature gate, also together with --feature-gates", () => {
    const line = "--feature-gates=LeaseCheckpointPersist=true --experimental-enable-lease-checkpoint=true";
    expect(parse(line).kind).toBe("config");
    expect(configOf(line.split(" ").toReversed().join(" ")).features).toEqual(configOf(line).features);
    expect(errorOf("--experimental-enable-lease-checkpoint-persist")).toBe(
      "1 --feature-gates: LeaseCheckpointPersist requires LeaseCheckpoint",
    );
  });

  it("accepts the feature gates of etcd 3.8", () => {
    expect(warningsOf("--feature-gates=NonBlockingDefrag=true")).toEqual([
      "this feature gate has no effect in this version: NonBlockingDefrag",
    ]);
  });

  it.each([
    ["AllBeta=true", []],
    ["InitialCorruptCheck=1,CompactHashCheck=F,", ["InitialCorruptCheck"]],
    [
      "CompactHashCheck=false,AllAlpha=true",
      ["InitialCorruptCheck", "LeaseCheckpoint", "LeaseCheckpointPersist", "StopGRPCServiceOnDefrag"],
    ],
  ])("reads --feature-gates=%s as etcd does", (gates, expected) => {
    const { features } = configOf(`--feature-gates=${gates}`);
    expect(features.filter(({ enabled }) => enabled).map(({ name }) => name)).toEqual(expected);
  });

  it("rejects two spellings of the same flag", () => {
    expect(errorOf("--max-learners=1 --experimental-max-learners=2")).toBe(
      "1 --max-learners and --experimental-max-learners are the same flag; set only one of them",
    );
  });

  it("warns once about each flag that has no effect", () => {
    expect(warningsOf("--max-wals=3 --max-snapshots=1 --max-wals=4")).toEqual([
      "this flag does not apply to litecd and is ignored: --max-wals",
      "this flag does not apply to litecd and is ignored: --max-snapshots",
    ]);
    expect(warningsOf("--feature-gates=LeaseCheckpoint=true,PriorityRequest=true")).toEqual([
      "this feature gate has no effect in this version: PriorityRequest",
    ]);
    expect(warningsOf(`--name a --logger zap --log-level debug ${urls}`)).toEqual([]);
  });
});

describe("unusually large values", () => {
  it("cause a warning above the recommended maximum, but not at the maximum", () => {
    const line = "--quota-backend-bytes=8589934593 --max-request-bytes=10485761";
    expect(warningsOf(line)).toEqual([
      "the value of this flag is above the recommended maximum: --quota-backend-bytes 8589934593 8589934592",
      "the value of this flag is above the recommended maximum: --max-request-bytes 10485761 10485760",
    ]);
    expect(warningsOf("--quota-backend-bytes=8589934592 --max-request-bytes=10485760")).toEqual([]);
  });
});

describe("help and version", () => {
  it("prints etcd's version line first", () => {
    const parsed = parse("--version");
    expect(parsed.kind === "version" && parsed.text.split("\n")[0]).toBe("etcd Version: 3.7.0");
    expect(parsed.kind === "version" && parsed.text).toMatch(
      /\nlitecd Version: \d+\.\d+\.\d+(?:-dev)?\nMember Version: \d+\.\d+\.\d+\n/,
    );
  });

  it.each(["--help", "-h", "-help", "--name a --help"])("prints the help for %s", (line) => {
    expect(parse(line).kind).toBe("help");
  });

  it("describes every flag in lines that fit a terminal", () => {
    const parsed = parse("--help");
    const help = parsed.kind === "help" ? parsed.text : "";
    expect(help).toContain(
      "  --max-txn-ops <number>\n    Maximum number of operations in a transaction. Default: 128\n",
    );
    expect(help.match(/^ {2}--/gm)?.length).toBeGreaterThan(110);
    expect(help.split("\n").filter((line) => line.length > 100)).toEqual([]);
  });
});
