/**
 * Runs the same command lines with litectl and etcdctl 3.5 and compares stdout, stderr and the exit code. Each tool has its own etcd, and
 * both servers get the same history. Where 3.7 differs from 3.5, or litectl differs on purpose, the test lists both outputs.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, type Mock, vi } from "vitest";
import { standardInput } from "../../src/cli/terminal/streams.js";
import { type RealEtcd, realEtcdDirectory, startRealEtcd } from "../support/real-etcd.js";
import { writeStdin } from "../support/write-stdin.js";
import { litectl } from "./captured.js";

interface Output {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}
/** A command line, split at spaces ('' is an empty argument), with its stdin and environment variables. */
type Vector = string | { readonly line: string; readonly stdin?: string; readonly env?: Record<string, string> };
interface Invocation {
  readonly words: readonly string[];
  readonly stdin: string;
  readonly env: Record<string, string>;
}

function toInvocation(vector: Vector): Invocation {
  const { line, stdin = "", env = {} } = typeof vector === "string" ? { line: vector } : vector;
  return { words: line.split(" ").map((word) => (word === "''" ? "" : word)), stdin, env };
}

/** Gives both etcds the same IDs, which derive from the peer URL. A single-member cluster never uses that URL. */
const sameIdFlags = ["--initial-advertise-peer-urls=http://127.0.0.1:1", "--initial-cluster=m1=http://127.0.0.1:1"];

describe("litectl and etcdctl", () => {
  let etcds: readonly [RealEtcd, RealEtcd];

  beforeAll(async () => {
    etcds = [await startRealEtcd({ flags: sameIdFlags }), await startRealEtcd({ flags: sameIdFlags })];
  });
  afterAll(() => Promise.all(etcds.map((etcd) => etcd.stop())));

  async function both(vector: Vector): Promise<{ etcdctl: Output; litectl: Output }> {
    const line = toInvocation(vector);
    const [theirs, ours] = await Promise.all([
      runEtcdctl(line, etcds[0].endpoint),
      runLitectl(line, etcds[1].endpoint),
    ]);
    return { etcdctl: withoutRepeatedError(normalize(theirs, etcds[0])), litectl: normalize(ours, etcds[1]) };
  }

  /** Runs the lines in order, since each depends on the changes of the earlier ones. */
  async function agreeOn(vectors: readonly Vector[]): Promise<void> {
    for (const vector of vectors) {
      const { etcdctl, litectl: ours } = await both(vector);
      expect.soft(ours, JSON.stringify(vector)).toEqual(etcdctl);
    }
  }

  it("agree on put, get and del in every format", async () => {
    await agreeOn(["put foo bar", "put a/1 x", "put a/2 y", "put -- -k -v", "put é 日本", "put foo bar2", "put k ''"]);
    await agreeOn(
      inEachFormat([
        "get foo",
        "get '' --prefix --limit 2",
        "get '' --from-key --keys-only --hex=false",
        "get nokey",
        "get '' --prefix --count-only",
        "get foo --print-value-only",
        "put a/1 x2 --prev-kv",
        "del a/1 --prev-kv",
        "del nokey",
      ]),
    );
    await agreeOn([
      "get '' --prefix --hex",
      "get foo --hex -w json",
      "get -- -k",
      "get foo -w yaml",
      "get foo -w ''",
      "get foo -w table",
      "get a b",
      "get foo x",
      "get foo --rev 2",
      "get foo --rev 0x2",
      "get foo --rev 9999",
      "get '' --prefix --order descend --sort-by Version",
      "get '' --prefix --sort-by MODIFY --limit 1",
      "get '' --prefix --order descend --limit 2 --keys-only",
      "get foo --consistency s",
      "get ''",
      "put '' v",
      "del ''",
      "put k v --ignore-lease",
      "put nokey --ignore-value",
      "put k v --lease=1",
      "put k v --lease=-1",
      "del foo g --range --prev-kv",
    ]);
  });

  it("reject the same arguments with the same errors", async () => {
    await agreeOn([
      "get",
      "get a b --prefix",
      "get a --prefix --from-key",
      "get a --keys-only --count-only",
      "get a --order up",
      "get a --sort-by SIZE",
      "get a --consistency x",
      "get a --rev",
      "get a --rev ''",
      "get a --rev 08",
      "get a --rev 9223372036854775808",
      "get a --limit 1.5",
      "get a --prefix=maybe",
      "get a --nosuch",
      "get a -xw",
      "get a ---",
      "get a --=b",
      "get a -w",
      "get a --command-timeout 5",
      "get a --command-timeout=1h1d",
      "get a --command-timeout=9223372036854775808ns",
      "get a --command-timeout=0",
      "get a --command-timeout=-1s",
      'get a --endpoints="a',
      "get a --endpoints=HTTP://<EP>",
      "get a --endpoints=127.0.0.1:1,<EP>",
      'get a --endpoints=a:1,b"c',
      "put",
      "put k v --lease=xyz",
      "put k v --lease=ffffffffffffffff",
      "put k v --ignore-value",
      "del a b c",
      "del a b --from-key",
      "gett a",
      "nosuch",
      "ge foo",
      "-wjson ge foo",
      "--hex=true get foo",
      "--endpoints get foo",
      "get foo --hex=t --hex=F",
      "compaction 0x3",
      "compaction -- -1",
      "compaction 99999",
      "lease grant 10s",
      "lease grant 9000000001",
      "lease grant 9223372036854775808",
      "lease revoke 8000000000000000",
      "lease revoke 0x1",
      "lease revoke 1",
      "lease timetolive xyz",
      "lease timetolive 1 --keys",
      "lease timetolive -- -1",
      "lease keep-alive 1",
      "lease keep-alive 1 --once",
      "lock",
      "lock n --ttl x",
      "elect n",
      "elect n p -l",
      "watch --",
      "watch a --",
      "watch a b --prefix",
      { line: "watch x", env: { ETCDCTL_WATCH_KEY: "a" } },
      { line: "watch", env: { ETCDCTL_WATCH_RANGE_END: "b" } },
    ]);
    await agreeOn(inEachFormat(["lease timetolive 1", "lease list", "lease keep-alive 1 --once"]));
  });

  it("read stdin in the same way", async () => {
    const compares = [
      'ver("t") = "0"',
      'c("t")>"0"',
      'mod("t") < "x"',
      'val("\\x74") != `a`',
      'VER("t") = "1"',
      "ver('t') = '1'",
    ];
    const requests = [
      "put t 'a b'",
      'put t "a\\tb" --prev-kv',
      'put t x"y',
      "ge t",
      "get t t2 --prefix",
      "nosuch t",
      "put",
      "del t --prev-kv",
    ];
    await agreeOn([
      { line: "put t", stdin: "a line\n" },
      { line: "put t", stdin: "" },
      { line: "get t -w json" },
      ...compares.map((compare) => ({ line: "txn", stdin: `${compare}\n\nget t\n\nget nokey\n\n` })),
      ...requests.map((request) => ({ line: "txn", stdin: `\n${request}\n\n\n` })),
      ...["", "\n", "\r\n\r\n\r\n", "\nget t"].map((stdin) => ({ line: "txn -i", stdin })),
      ...["simple", "fields", "json", "protobuf"].map((format) => ({
        line: `txn -w ${format}`,
        stdin: 'mod("t") = "0"\n\nput t 1\nput t2 2 --prev-kv\nget t --keys-only\ndel nokey\n\nget t\n\n',
      })),
      ...["nonsense foo\n", "\n", "watch\n", "watch a b --prefix\n", "watch a --\n", "watch --x a\n", "watch a"].map(
        (stdin) => ({ line: "watch -i", stdin }),
      ),
    ]);
  });

  it("use the same environment variables", async () => {
    await agreeOn([
      withEnv({ ETCDCTL_WRITE_OUT: "fields" }, "get t"),
      withEnv({ ETCDCTL_WRITE_OUT: "yaml" }, "get t"),
      withEnv({ ETCDCTL_WRITE_OUT: "" }, "get t"),
      withEnv({ ETCDCTL_HEX: "1" }, "get t"),
      withEnv({ ETCDCTL_HEX: "maybe" }),
      withEnv({ ETCDCTL_COMMAND_TIMEOUT: "abc" }),
      withEnv({ ETCDCTL_PREFIX: "true" }),
      withEnv({ ETCDCTL_CERT: "/nowhere/cert" }),
      withEnv({ ETCDCTL_CACERT: "/nowhere/ca" }),
      withEnv({ ETCDCTL_USER: "u:p" }),
      withEnv({ ETCDCTL_INSECURE_TRANSPORT: "no" }, "get t --command-timeout=300ms"),
      withEnv({ ETCDCTL_WRITE_OUT: "table" }, "lock n -- sh -c true"),
      withEnv({ ETCDCTL_WRITE_OUT: "yaml" }, "get"),
    ]);
  });

  it("print one progress notification per request, even immediately after the watch starts", async () => {
    const lines = ["watch p", "progress", "progress"].map((line) => Buffer.from(line));
    vi.spyOn(standardInput, "line").mockImplementation(async () => {
      const line = lines.shift();
      if (line === undefined) await vi.waitFor(() => expect(progressCount()).toBe(2), { timeout: 20_000 });
      return line;
    });
    const result = await litectl(["watch", "-i"], { ETCDCTL_ENDPOINTS: bare(etcds[1].endpoint) });
    vi.restoreAllMocks();
    expect(result).toMatchObject({ exitCode: 3, stdout: expect.stringMatching(/^(?:progress notify: \d+\n){2}$/) });
  });

  it("differ where 3.7 differs from 3.5, or where litectl differs on purpose", async () => {
    await both("put d 1");
    const expectOutputs = async (vector: Vector, etcdctl: Partial<Output>, ours: Partial<Output>): Promise<void> => {
      await expect.soft(both(vector), JSON.stringify(vector)).resolves.toMatchObject({ etcdctl, litectl: ours });
    };
    const ids = [/"ClusterID" : \d+\n"MemberID" : \d+\n/, /"ClusterID" : [\da-f]+\n"MemberID" : [\da-f]+\n/] as const;
    await expectOutputs(
      "get d -w fields --hex",
      { stdout: expect.stringMatching(ids[0]) },
      { stdout: expect.stringMatching(ids[1]) },
    );
    await expectOutputs(
      "get d -w fields --hex",
      { stdout: expect.stringContaining('"Lease" : 0\n') },
      { stdout: expect.stringContaining('"Lease" : 0000000000000000\n') },
    );
    // 3.5 panics on a lease compare, and every version panics on an unknown operator.
    await expectOutputs(
      { line: "txn", stdin: 'lease("d") = "0"\n\n\n\n' },
      { exitCode: 2, stdout: "" },
      { exitCode: 0, stdout: "SUCCESS\n" },
    );
    await expectOutputs({ line: "txn", stdin: 'ver("d") == "1"\n\n\n\n' }, { exitCode: 2 }, { exitCode: 3 });
    // litectl accepts a last line without a newline.
    await expectOutputs({ line: "txn", stdin: "\n\nget d" }, { exitCode: 3 }, { exitCode: 0, stdout: "SUCCESS\n" });
    // etcdctl writes the key before it finds that it cannot print the response.
    await expectOutputs(
      "put e 1 -w table",
      { exitCode: 4 },
      { exitCode: 4, stderr: "Error: table not supported as output format" },
    );
    await expectOutputs("get e", { stdout: "e\n1\n" }, { stdout: "" });
    await both("del e");
    // In litectl a flag overrides an empty variable; etcdctl 3.5 and 3.7 refuse to run.
    await expectOutputs(
      { line: "get d -w simple", env: { ETCDCTL_WRITE_OUT: "" } },
      { exitCode: 1, stdout: "" },
      { exitCode: 0, stdout: "d\n1\n" },
    );
    await expectOutputs(
      "version",
      { stdout: expect.stringContaining("API version: 3.5\n") },
      { stdout: expect.stringContaining("API version: 3.7\n") },
    );
    await expectOutputs("get d --max-recv-bytes=0", { exitCode: 1 }, { exitCode: 0, stdout: "d\n1\n" });
    await expectOutputs(
      "get d --min-mod-rev=9 --max-mod-rev=3",
      { exitCode: 1 },
      { exitCode: 4, stderr: "Error: getMinModRev(=9) > getMaxModRev(=3)" },
    );
  });
});

function runEtcdctl({ words, stdin, env }: Invocation, endpoint: string): Promise<Output> {
  const options = { env: { PATH: process.env["PATH"], ETCDCTL_ENDPOINTS: bare(endpoint), ...env }, timeout: 20_000 };
  return new Promise((resolve) => {
    const program = join(realEtcdDirectory, "etcdctl");
    const child = execFile(program, withEndpoint(words, options.env), options, (error, stdout, stderr) => {
      resolve({ exitCode: typeof error?.code === "number" ? error.code : error === null ? 0 : -1, stdout, stderr });
    });
    writeStdin(child, stdin);
  });
}

async function runLitectl({ words, stdin, env }: Invocation, endpoint: string): Promise<Output> {
  const variables = { ETCDCTL_ENDPOINTS: bare(endpoint), ...env };
  let rest = Buffer.from(stdin);
  vi.spyOn(standardInput, "line").mockImplementation(() => {
    const end = rest.indexOf("\n");
    if (end === -1) return Promise.resolve(undefined);
    const line = rest.subarray(0, end);
    rest = rest.subarray(end + 1);
    return Promise.resolve(line);
  });
  vi.spyOn(standardInput, "rest").mockImplementation(() => {
    const all = rest;
    rest = Buffer.alloc(0);
    return Promise.resolve(all);
  });
  try {
    return await litectl(withEndpoint(words, variables), variables);
  } finally {
    vi.restoreAllMocks();
  }
}

function inEachFormat(lines: readonly string[]): readonly string[] {
  return ["simple", "fields", "json", "protobuf"].flatMap((format) => lines.map((line) => `${line} -w ${format}`));
}

function withEnv(env: Record<string, string>, line = "get t -w json"): Vector {
  return { line, env };
}

/** Returns the number of progress notifications in the captured stdout. */
function progressCount(): number {
  const { mock } = Reflect.get(process.stdout, "write") as Mock<(text: unknown) => boolean>;
  return mock.calls.filter(([text]) => String(text).startsWith("progress notify: ")).length;
}

function bare(endpoint: string): string {
  return endpoint.replace(/^http:\/\//, "");
}

/** Fills in <EP>, and removes ETCDCTL_ENDPOINTS if --endpoints is given, since the two conflict. */
function withEndpoint(words: readonly string[], variables: Record<string, string | undefined>): string[] {
  const endpoint = variables["ETCDCTL_ENDPOINTS"] ?? "";
  if (words.some((word) => word.startsWith("--endpoints="))) delete variables["ETCDCTL_ENDPOINTS"];
  return words.map((word) => word.replace("<EP>", endpoint));
}

/** Removes output that scripts cannot rely on or that always differs: log lines, usage, addresses and the final newline. */
function normalize({ exitCode, stdout, stderr }: Output, etcd: RealEtcd): Output {
  const anywhere = (text: string): string => text.replaceAll(bare(etcd.endpoint), "<EP>");
  const lines = stderr.split("\n").filter((line) => !/^\{"level":"(?:warn|info)"/.test(line));
  const usage = lines.findIndex((line) => /^(?:Usage:|NAME:)/.test(line));
  const remarks = lines.slice(0, usage === -1 ? lines.length : usage).join("\n");
  return { exitCode, stdout: anywhere(stdout), stderr: anywhere(remarks).trim() };
}

/** 3.5 prints usage errors twice, and the usage on stdout in between. */
function withoutRepeatedError({ exitCode, stdout, stderr }: Output): Output {
  const [, once = stderr] = /^(Error: .*?)(?:\n+\1)?$/su.exec(stderr) ?? [];
  const isHint = once.includes("Run 'etcdctl --help' for usage.\n");
  const hint = "Run 'etcdctl --help' for usage.";
  return {
    exitCode,
    stdout: stderr.startsWith("Error:") ? stdout.replace(/^NAME:\n.*/su, "") : stdout,
    stderr: isHint ? once.slice(0, once.indexOf(hint) + hint.length) : once,
  };
}
