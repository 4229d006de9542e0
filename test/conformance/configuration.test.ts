/**
 * Conformance: valid and invalid flags, environment variables and config files, compared with etcd 3.5. Both servers must exit with the
 * same code and name the invalid setting.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { sampleConfig } from "../../scripts/man/sample-config.js";
import { etcdSample } from "../server/config/etcd-sample.js";
import { parse } from "../server/config/parse.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

interface Sources {
  readonly line?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly file?: string;
}

/** Result of parsing a config. Code 0 means that the member would start. */
interface Verdict {
  readonly code: number;
  readonly message: string;
}

/** An unusable data directory, so that etcd exits right after it has accepted its config. */
const unusableDataDir = "/dev/null/x";
const configAcceptedMarker = "failed to list data directory";

let directory: string;
let written = 0;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-configuration-"));
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

function etcd({ line = "", env = {}, file }: Sources): Promise<Verdict> {
  written += 1;
  const path = join(directory, `${written}.yaml`);
  if (file !== undefined) writeFileSync(path, `data-dir: ${unusableDataDir}\n${file}`);
  const locationFlag = file === undefined ? `--data-dir=${unusableDataDir}` : `--config-file=${path}`;
  const args = [...line.split(" ").filter((word) => word !== ""), locationFlag];
  return new Promise((resolve) => {
    execFile(join(realEtcdDirectory, "etcd"), args, { env, timeout: 10_000 }, (error, ...outputs) => {
      const message = outputs.join("");
      const isAccepted = message.includes(configAcceptedMarker);
      resolve({ code: isAccepted ? 0 : Number(error?.code), message: isAccepted ? "" : message });
    });
  });
}

function litecd({ line = "", env = {}, file }: Sources): Verdict {
  const files = file === undefined ? {} : { files: { "c.yaml": file } };
  const parsed = parse(file === undefined ? line : `${line} --config-file=c.yaml`, { env, ...files });
  if (parsed.kind === "error") return { code: parsed.exitCode, message: parsed.message };
  return { code: 0, message: "" };
}

const client = "--listen-client-urls=http://127.0.0.1:1";

const good: readonly Sources[] = [
  {},
  { line: "--name=a --name=b" },
  { line: "-name a --max-txn-ops=0x10" },
  { line: "--pre-vote=F --election-timeout=500" },
  { line: "--election-timeout=50000 --quota-backend-bytes=-1" },
  { line: `${client} --advertise-client-urls=http://any:1` },
  { line: "--listen-peer-urls=unix:///run/x --listen-metrics-urls=http://[::1]:1" },
  { line: "--discovery-srv=example.com" },
  { line: "--experimental-enable-lease-checkpoint --experimental-enable-lease-checkpoint-persist" },
  { line: "--backend-bbolt-freelist-type=any --force" },
  { env: { ETCD_NAME: "a", ETCD_UNHEARD_OF: "1", ETCD_VERSION: "1" } },
  { file: "name: a\nnonsense: 1\nNAME: b" },
  { file: "pre-vote: yes\nquota-backend-bytes: 1e3" },
  { file: "name: a\nname: b" },
  { file: "listen-client-urls: http://127.0.0.1:1" },
  { file: "log-outputs: [stdout]\nclient-transport-security: {auto-tls: true}" },
  {
    file: sampleConfig()
      .replace(/^#data-dir.*$/m, "")
      .replaceAll(/^#(?=\S| {2}.*:)/gm, ""),
  },
  // The sample's empty `data-dir` would override the one that the test sets.
  { file: etcdSample.replace(/^data-dir:$/m, "") },
  { file: "nmae: a" },
  { file: 'name: "1e3"\ninitial-cluster-token: "0123"' },
  { file: "name: 12:30" },
  { line: "--name=b", env: { ETCD_NAME: "c", ETCD_MAX_TXN_OPS: "x" }, file: "name: a" },
];

/** Invalid configs, each with its exit code and a substring that both error messages must contain. */
const bad: readonly (readonly [Sources, code: 1 | 2, names: string])[] = [
  [{ line: "--bogus" }, 2, "-bogus"],
  [{ line: "--max-txn-ops=abc" }, 2, "-max-txn-ops"],
  [{ line: "--max-txn-ops=-1" }, 2, "-max-txn-ops"],
  [{ line: "--max-concurrent-streams=4294967296" }, 2, "-max-concurrent-streams"],
  [{ line: "--pre-vote=maybe" }, 2, "-pre-vote"],
  [{ line: "--initial-cluster-state=foo" }, 2, "-initial-cluster-state"],
  [{ line: "--listen-peer-urls=http://127.0.0.1" }, 2, "-listen-peer-urls"],
  [{ line: "--listen-peer-urls=ftp://127.0.0.1:1" }, 2, "ftp://127.0.0.1:1"],
  [{ line: "--listen-peer-urls=http://127.0.0.1:1/x" }, 2, "http://127.0.0.1:1/x"],
  [{ line: "--cors=foo" }, 2, "-cors"],
  // etcd panics on this value.
  [{ line: "--log-level=foo" }, 2, "foo"],
  [{ line: "word" }, 1, "word"],
  [{ line: client }, 1, "--advertise-client-urls"],
  [{ line: "--listen-peer-urls=http://name:1" }, 1, "http://name:1"],
  [{ line: "--initial-advertise-peer-urls=http://:1" }, 1, "--initial-advertise-peer-urls"],
  [{ line: "--advertise-client-urls=http://:1" }, 1, "--advertise-client-urls"],
  [{ line: "--heartbeat-interval=0" }, 1, "--heartbeat-interval"],
  [{ line: "--election-timeout=499" }, 1, "--election-timeout"],
  [{ line: "--election-timeout=50001" }, 1, "--election-timeout"],
  [{ line: "--auto-compaction-mode=foo" }, 1, "auto-compaction-mode"],
  [{ line: "--initial-cluster=a=http://a:1 --discovery-srv=x" }, 1, "discovery-srv"],
  [{ line: "--logger=foo" }, 1, "foo"],
  [{ line: "--tls-min-version=TLS1.1" }, 1, "TLS1.1"],
  [{ line: "--tls-min-version=TLS1.3 --tls-max-version=TLS1.2" }, 1, "TLS1.3"],
  [{ line: "--experimental-compact-hash-check-time=0s" }, 1, "compact-hash-check-time"],
  [{ line: "--name=a", env: { ETCD_NAME: "a" } }, 1, "ETCD_NAME"],
  [{ env: { ETCD_MAX_TXN_OPS: "abc" } }, 1, "ETCD_MAX_TXN_OPS"],
  [{ env: { ETCD_LISTEN_CLIENT_URLS: "http://127.0.0.1:1" } }, 1, "--advertise-client-urls"],
  [{ line: "--bogus", file: "" }, 2, "-bogus"],
  [{ file: "max-txn-ops: abc" }, 1, "max-txn-ops"],
  [{ file: "max-txn-ops: '5'" }, 1, "max-txn-ops"],
  [{ file: "pre-vote: 'yes'" }, 1, "pre-vote"],
  [{ file: "name: [a]" }, 1, "name"],
  ...["1e3", "0123", "0x1F", "0b11", "1_000", ".5", "1.10", "yes", "off"].map(
    (word) => [{ file: `name: ${word}` }, 1, "name"] as const,
  ),
  [{ file: "initial-cluster-token: 5e10" }, 1, "initial-cluster-token"],
  [{ file: "host-whitelist: 0x10" }, 1, "host-whitelist"],
  [{ file: "log-outputs: [1e3]" }, 1, "log-outputs"],
  [{ file: "log-level: yes" }, 1, "log-level"],
  [{ file: "grpc-keepalive-min-time: 5s" }, 1, "grpc-keepalive-min-time"],
  [{ file: "client-transport-security: 5" }, 1, "client-transport-security"],
  [{ file: "listen-client-urls: ftp://127.0.0.1:1" }, 1, "listen-client-urls"],
  [{ file: "election-timeout: 200" }, 1, "--election-timeout"],
  [{ file: "initial-cluster-state: foo" }, 1, "foo"],
  [{ file: "a: [1" }, 1, ""],
];

/** Where litecd and etcd differ, and why. */
const differences: readonly (readonly [Sources, ours: 0 | 1 | 2, etcds: 0 | 1 | 2, why: string])[] = [
  [{ line: "--metrics=foo" }, 1, 0, "etcd treats any unknown value as basic"],
  [{ line: "--cert-file=a" }, 1, 0, "etcd detects the missing key only when it serves, if at all"],
  [{ line: "--auth-token=foo" }, 1, 0, "etcd detects the error when it opens its store"],
  [{ line: "--auto-compaction-retention=foo" }, 1, 0, "etcd detects the error after it has opened its ports"],
  [{ line: "--initial-cluster=foo" }, 1, 0, "etcd detects the error during bootstrap"],
  [{ line: "--listen-peer-urls=" }, 1, 0, "etcd crashes later"],
  [{ line: "--discovery-srv-name=x" }, 1, 0, "etcd fails later, when it finds no initial cluster"],
  [{ file: "" }, 2, 0, "litecd refuses a file without settings"],
  [{ file: "name: 5" }, 0, 1, "litecd accepts a number for a string setting"],
  [{ file: "auto-compaction-retention: 5" }, 0, 1, "litecd accepts a number for a string setting"],
  [{ file: "log-outputs: stdout" }, 0, 1, "litecd accepts a single value for a list"],
];

const title = (sources: Sources): string => JSON.stringify(sources).slice(0, 100);

describe("Config validation compared with etcd", () => {
  it.concurrent.each(good.map((sources) => [title(sources), sources] as const))(
    "both accept %s",
    async (_title, sources) => {
      expect(litecd(sources)).toEqual({ code: 0, message: "" });
      expect(await etcd(sources)).toEqual({ code: 0, message: "" });
    },
  );

  it.concurrent.each(bad.map(([sources, code, names]) => [title(sources), code, { sources, names }] as const))(
    "both reject %s with code %i",
    async (_title, code, { sources, names }) => {
      const expected = { code, message: expect.stringContaining(names) as string };
      expect(litecd(sources)).toEqual(expected);
      expect(await etcd(sources)).toEqual(expected);
    },
  );

  it.concurrent.each(
    differences.map(([sources, ours, etcds, why]) => [title(sources), why, { sources, ours, etcds }] as const),
  )("the results differ for %s, because %s", async (_title, _why, { sources, ours, etcds }) => {
    expect([litecd(sources).code, (await etcd(sources)).code]).toEqual([ours, etcds]);
  });
});
