/**
 * Compares litectl with etcdctl and etcdutl 3.5 for the commands that manage members, endpoints, users and files. Each tool has its own
 * etcd, and both servers get the same history. Only commands on which 3.5 and 3.7 agree are here; the golden transcripts cover the rest.
 */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { type RealEtcd, realEtcdDirectory, startRealEtcd } from "../support/real-etcd.js";
import { waitedOutMs } from "../support/timing.js";
import { type Captured, litectl } from "./captured.js";

/** Gives both etcds the same IDs, which derive from the peer URL. A single-member cluster never uses that URL. */
const sameIdFlags = [
  "--initial-advertise-peer-urls=http://127.0.0.1:1",
  "--initial-cluster=m1=http://127.0.0.1:1",
  "--bcrypt-cost=4", // fast, insecure password hashing
];
const dead = "127.0.0.1:1";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "litectl-beside-"));
  await mkdir(join(directory, "full"));
  await writeFile(join(directory, "full", "x"), "");
  await writeFile(join(directory, "short"), "abc");
  await writeFile(join(directory, "noise"), Buffer.alloc(40_000, "x"));
});
afterAll(() => rm(directory, { recursive: true, force: true }));

/** Splits a line at spaces. '' is an empty argument, and DIR is the directory with the test files. */
function splitArgs(line: string): string[] {
  return line.split(" ").map((word) => (word === "''" ? "" : word.replace("DIR", directory)));
}

function real(tool: "etcdctl" | "etcdutl", words: readonly string[], endpoint = ""): Promise<Captured> {
  const env = { PATH: process.env["PATH"], ...(words.some(isEndpoints) ? {} : { ETCDCTL_ENDPOINTS: endpoint }) };
  return new Promise((resolve) => {
    execFile(join(realEtcdDirectory, tool), words, { env }, (error, stdout, stderr) => {
      resolve({ exitCode: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
    });
  });
}

function isEndpoints(word: string): boolean {
  return word.startsWith("--endpoints");
}

/**
 * Reduces output to what scripts can rely on: no log lines or usage, and placeholders for times, sizes and addresses. Errors are
 * deduplicated, because 3.5 prints them twice.
 */
function normalize({ exitCode, stdout, stderr }: Captured, endpoint = ""): unknown {
  const named = (text: string): string =>
    text
      .replace(/^(?:Usage:|NAME:)[^]*/m, "")
      .replaceAll(endpoint === "" ? "\0" : endpoint.replace("http://", ""), "<ENDPOINT>")
      .replace(/\b\d+(?:\.\d+)?(?:ns|µs|ms|s)\b/g, "<TOOK>")
      .replace(/"(dbSize|dbSizeInUse)":\d+/g, '"$1":<SIZE>')
      .replace(/ {2,}|─+/g, (run) => run[0] ?? "");
  const lines = named(stderr)
    .split("\n")
    .filter((line) => line !== "" && !/^\{"level"|^\d{4}-\d\d-\d\dT/.test(line));
  return { exitCode, stdout: named(stdout), errors: [...new Set(lines)] };
}

describe("litectl and etcdctl agree on", () => {
  let etcds: readonly [RealEtcd, RealEtcd];
  let id: string;

  beforeAll(async () => {
    etcds = [await startRealEtcd({ flags: sameIdFlags }), await startRealEtcd({ flags: sameIdFlags })];
    [id = ""] = (await etcds[0].etcdctl(["member", "list"])).stdout.split(",");
  });
  afterAll(() => Promise.all(etcds.map((etcd) => etcd.stop())));

  /** Runs the lines in order, since each depends on the changes of the earlier ones. */
  async function agreeOn(lines: readonly string[], check = expect.soft): Promise<void> {
    const [theirs, ours] = etcds;
    for (const line of lines) {
      const at = (etcd: RealEtcd): string[] => splitArgs(line.replaceAll("ID", id).replace("EP", etcd.endpoint));
      const expected = real("etcdctl", at(theirs), theirs.endpoint);
      // Both tools write to the same temporary file next to the target.
      if (line.startsWith("snapshot save")) await expected;
      const got = await litectl(at(ours), at(ours).some(isEndpoints) ? {} : { ETCDCTL_ENDPOINTS: ours.endpoint });
      check(normalize(got, ours.endpoint), line).toEqual(normalize(await expected, theirs.endpoint));
    }
  }

  it("members and the leader", () =>
    agreeOn([
      "member add",
      "member add a b",
      "member add a http://x:1 HTTP://y:2",
      "member add a --peer-urls=",
      ...["127.0.0.1:1", "foo", "http://a", "http://a:1/x", "http://a:1,", "http://a:x", "%zz"].map(
        (url) => `member add a --peer-urls ${url}`,
      ),
      "member add a --peer-urls http://127.0.0.1:1",
      "member remove",
      "member remove 1 2",
      "member remove ''",
      "member remove 0x1",
      "member remove abc",
      "member remove 11111111111111111",
      "member remove -1",
      "member remove -- -1",
      "member remove ID",
      "member update 1",
      "member update xyz --peer-urls=http://a:1",
      "member update 1 --peer-urls=http://a:1",
      "member promote",
      "member promote 1",
      "member promote ID",
      "member promote ID -w yaml",
      "mem li -w json",
      "member list -w table",
      "member list -w protobuf",
      "move-leader",
      "move-leader 1 2",
      "move-leader xyz",
      "move-leader ''",
      "move-leader 1",
      "move-leader 0",
      "move-leader ID",
      "move-leader ID -w json",
      "move-leader ID -w protobuf",
      "move-leader ID -w fields",
      `move-leader ID --endpoints= --command-timeout=1s`,
      `move-leader ID --endpoints=${dead},EP --command-timeout=200ms`,
    ]));

  it.each(["status", "hashkv"])("endpoint %s with one dead and one live endpoint", (command) =>
    agreeOn([`endpoint ${command} --endpoints=${dead},EP --command-timeout=${waitedOutMs}ms -w json`], expect),
  );

  it("endpoints, alarms and snapshots", () =>
    agreeOn([
      ...["simple", "fields", "json", "table", "yaml"].map(
        (format) => `endpoint health --endpoints=${dead} --command-timeout=200ms -w ${format}`,
      ),
      `endpoint status --endpoints=${dead} --command-timeout=200ms`,
      `endpoint status --endpoints=${dead} --command-timeout=200ms -w fields`,
      "endpoint health",
      "endpoint health --cluster -w json",
      "endpoint status --cluster -w json",

      "endpoint hashkv -w json",
      "endpoint hashkv --rev=-1 -w json",
      "endpoint hashkv --rev=x",
      "endpoint hashkv --rev=99",

      "alarm list",
      "alarm list x",
      "alarm disarm x",
      "alarm disarm",
      "alarm disarm -w json",
      "alarm list -w fields",
      "snapshot save /nosuch/x",
      "snapshot save ''",
      "snapshot save DIR",
      "snapshot save DIR/x --endpoints=a,b",
      "snapshot save DIR/x --endpoints=",
      "snapshot save DIR/x -w yaml",
      "check perf --load=tiny",
      "check datascale --load=M",
      "make-mirror",
      "make-mirror a --dest-cert=x",
      'put q" 1',
      'check perf --prefix q"',
      'check datascale --prefix q"',
    ]));

  it("roles, users and permissions", () =>
    agreeOn([
      "role add",
      "role add ''",
      "role get nosuch",
      "role list x",
      "role add r -w json",
      "role add r",
      "role get r",

      "role grant-permission r read",
      "role grant-permission r nosuch k",
      "role grant-permission r read a b --prefix",
      "role grant-permission r read a --prefix --from-key",
      "role grant-permission nosuch read a",
      "role grant-permission r ReadWrite a c",
      "role grant-permission r write f --from-key",

      "role grant-permission r read p --prefix",
      "role grant-permission r read '' --prefix",
      "role grant-permission r read b a",
      "role get r",
      "role get r -w fields",
      "role get r -w json",
      "role get r -w protobuf",
      "role get r --hex",

      "role revoke-permission r p --prefix",
      "role revoke-permission r f --from-key",
      "role revoke-permission r a c",
      "role revoke-permission r nosuch",
      "role revoke-permission r a b --prefix",
      "role list -w fields",

      "user add u:a:b",
      "user add :x",
      "user add v:w --new-user-password=p -w json",
      "user add n --no-password",
      "user add u:a",

      "user grant-role u",
      "user grant-role u nosuch",
      "user grant-role u r",
      "user grant-role u r",
      "user get u -w json",

      "user get u --detail",
      "user get u --detail -w json",
      "user list",
      "user list -w protobuf",
      "user get nosuch --detail",

      "auth enable",
      "user add root:pw",
      "auth enable x",
      "auth enable",
      "auth status",
      "auth status --user=root:pw -w json",

      "auth status --user=root:bad",
      "auth status --user=root --password=pw",
      "user list --user=u:",
      "user get u --user=u:a:b",
      "alarm list",
      "alarm disarm --user=u:a:b",
      "endpoint health --user=u:a:b",
      "endpoint hashkv --user=u:a:b",
      "snapshot save DIR/no --user=u:a:b",
      "move-leader ID --user=u:a:b",
      "member remove ID --user=u:a:b",

      "role get root --user=root:pw -w json",
      "role delete root --user=root:pw",
      "auth disable",
      "auth disable --user=root:pw",
      "user revoke-role u r",
      "user revoke-role u r",
      "role delete r",
      "user delete u",
      "user delete u",
    ]));
});

describe("litectl utl and etcdutl agree on", () => {
  it.each([
    "nosuch",
    "defra",
    "--nosuch",
    "snapshot status",
    "snapshot status a b",
    "snapshot status DIR/none",
    "snap stat DIR/short",
    "snapshot status DIR/noise",
    "snapshot status DIR",
    "snapshot status DIR/none -w yaml",
    "snapshot status x --nosuch",
    "snapshot status x -w",
    "-w json snapshot status DIR/none",
    "snapshot restore DIR/none --data-dir=DIR/OUT",
    "snapshot restore DIR/none --data-dir=DIR/full",
    "snapshot restore DIR/noise --data-dir=DIR/OUT",
    "snapshot restore DIR/short --data-dir=DIR/OUT",
    ...["", "=default", "=default=foo", "=a=http://a:1"].map(
      (cluster) => `snapshot restore x --data-dir=DIR/OUT --initial-cluster${cluster || "="}`,
    ),
    "snapshot restore x --data-dir=DIR/OUT --initial-advertise-peer-urls=http://localhost:2380,http://127.0.0.1:1",
    "snapshot restore x --data-dir=DIR/OUT --initial-advertise-peer-urls=foo",
    ...["x", "5", "-1"].map((count) => `snapshot restore x --data-dir=DIR/OUT --bump-revision=${count}`),

    "snapshot restore x --data-dir=DIR/OUT --mark-compacted",
    "snapshot restore --data-dir=o --skip-hash-check=maybe",
    "defrag",
    "defrag x",
  ])("%s", async (line) => {
    // A failed etcdutl leaves files behind, which must not affect litectl.
    const out = join(directory, "OUT");
    const expected = normalize(await real("etcdutl", splitArgs(line)));
    await rm(out, { recursive: true, force: true });
    expect(normalize(await litectl(["utl", ...splitArgs(line)]))).toEqual(expected);
    expect(existsSync(out)).toBe(false);
  });
});
