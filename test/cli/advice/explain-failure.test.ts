/** Tests the hints that litectl prints on a terminal for each kind of error, and that errors leave stdout empty. */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer as webServer } from "node:http";
import { type AddressInfo, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { type FailedCommand, findHint, tlsAdvice } from "../../../src/cli/advice/error-hints.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { useStallFreeClock, waitedOutMs } from "../../support/timing.js";
import { type Captured, litectl } from "../captured.js";
import { commands, config } from "../oclif-config.js";

let server: TestServer;
let secure: TestServer;
let clock: Disposable;
let foreignServers: readonly Server[];
/** Values for the `{name}` placeholders in the command lines and expected output below. */
const placeholders = new Map<string, string>([["refused", "127.0.0.1:1"]]);

beforeAll(async () => {
  // The diagnostics give a server one second to respond.
  clock = useStallFreeClock();
  const directory = await mkdtemp(join(tmpdir(), "litectl-explain-"));
  [server, secure] = await Promise.all([startTestServer({ auth: true }), startTestServer({ tls: true })]);
  foreignServers = [
    webServer((_, response) => response.writeHead(404).end("not here")),
    createServer((socket) => socket.on("error", () => {})),
    webServer((_, response) => {
      const timer = setInterval(() => response.write("event\n"), 50);
      response.once("close", () => clearInterval(timer));
    }),
  ];
  const [web, silent, endless] = await Promise.all(foreignServers.map(listen));
  for (const [name, value] of Object.entries({ web, silent, endless, directory, tls: secure.endpoint })) {
    placeholders.set(name, value ?? "");
  }
  await writeFile(join(directory, "text"), "no snapshot");
  for (const line of [
    "user add bob:pw",
    "role add reader",
    "role grant-permission reader read mine",
    "role grant-permission reader read own/ --prefix",
    "user grant-role bob reader",
    "put mine 1",
    "put mine 2",
    "put mine 3",
    "compaction 3",
  ]) {
    expect(await asRoot(line.split(" ")), line).toMatchObject({ exitCode: 0 });
  }
});
afterAll(async () => {
  for (const foreignServer of foreignServers) foreignServer.close();
  await Promise.all([server.close(), secure.close()]);
  await rm(placeholders.get("directory") ?? "", { recursive: true, force: true });
  clock[Symbol.dispose]();
});

function listen(foreignServer: Server): Promise<string> {
  return new Promise((resolve) => {
    foreignServer.listen(0, "127.0.0.1", () => resolve(`127.0.0.1:${(foreignServer.address() as AddressInfo).port}`));
  });
}

function withPlaceholders(text: string): string {
  return text.replaceAll(/\{(\w+)\}/g, (whole, name: string) => placeholders.get(name) ?? whole);
}

function asRoot(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Captured> {
  return litectl(argv.map(withPlaceholders), { ETCDCTL_ENDPOINTS: server.endpoint, ETCDCTL_USER: "root:root", ...env });
}

const terminal = { isTTY: process.stderr.isTTY, TERM: process.env["TERM"] };
function fakeTerminal(): void {
  process.stderr.isTTY = true;
  process.env["TERM"] = "xterm";
}
function restoreTerminal(): void {
  process.stderr.isTTY = terminal.isTTY;
  if (terminal.TERM === undefined) delete process.env["TERM"];
  else process.env["TERM"] = terminal.TERM;
}

/** A command line, the end of etcdctl's error message, and the hint that litectl adds on a terminal. */
type Row = readonly [line: string, words: string, added: string];

const usage: readonly Row[] = [
  ["get k --prefx", "Error: unknown flag: --prefx", "Did you mean --prefix?"],
  [
    "get k --nosuch",
    "Error: unknown flag: --nosuch",
    "Run 'litectl help get' for this command's flags, or 'litectl options'",
  ],
  ["put k -v", "Error: unknown shorthand flag: 'v' in -v", "To pass -v as a key or value, put -- before it."],
  ["lease --endpoint x", "Error: unknown flag: --endpoint", "Did you mean --endpoints?"],
  ["get k --limit", "Error: flag needs an argument: --limit", "Give a value after --limit."],
  ["get k --limit=x", "invalid syntax", "The value must be an integer, such as 10 or 0x0a."],
  ["get k --hex=maybe", "invalid syntax", "The value must be true or false."],
  ["get k --command-timeout=5", 'missing unit in duration "5"', "Add a unit, such as 5s or 5m."],
  ["get k --command-timeout=x", 'invalid duration "x"', "A duration is a number with a unit: 500ms, 5s, 1m30s."],
  ["get k --command-timeout=5x", 'unknown unit "x" in duration "5x"', "A duration is a number with a unit"],
  ["get k --command-timeout=1d", 'unknown unit "d" in duration "1d"', "write 24h instead of 1d"],
  ["get k --limit=99999999999999999999", "value out of range", "The number does not fit in 64 bits."],
  ["console --port=-1", "strconv.ParseUint", "The value must be an integer of 0 or more"],
  ['get k --endpoints=a"b', 'bare " in non-quoted-field', "The value is a comma-separated list."],
  ["get k ---x", "Error: bad flag syntax: ---x", "A flag starts with one or two dashes."],
  ["get --prefix=/a/", "strconv.ParseBool", "the prefix is an argument:\n    litectl get --prefix /a/\n"],
  ["export /a/ --prefix", "flag needs an argument: --prefix", "as its value:\n    litectl export --prefix=/a/\n"],
  ["lease grant 1.5", "Error: bad TTL", "The TTL is a whole number of seconds"],
  ["compaction x", "Error: strconv.ParseInt", "The argument must be a revision number."],
  ["move-leader x", "Error: strconv.ParseUint", "Give a member's hexadecimal ID or its name"],
  ["member add m --peer-urls=10.0.0.1:2380", "cannot contain colon", "A peer URL has a scheme, a host and a port"],
  ["member add m --peer-urls=host", "URL scheme must be", "A peer URL has a scheme, a host and a port"],
  ["downgrade validate x", "wrong downgrade target version format", "Give the version as two numbers"],
  ["get k -w jsno", "Error: unsupported output format", "Did you mean json? --write-out must be simple, fields, json,"],
  ["put k v -w table", "Error: table not supported as output format", "Use -w json, which works with every command"],
  ["get k --order=asc", "Error: bad sort order asc", "Did you mean ASCEND? --order must be ASCEND or DESCEND."],
  ["get k --sort-by=ky", "Error: bad sort target ky", "Did you mean KEY? --sort-by must be CREATE, KEY,"],
  ["get k --consistency=x", 'Error: unknown consistency flag "x"', "--consistency must be l (linearizable"],
  ["member list --consistency=x", 'Error: unknown consistency flag "l"', "--consistency must be l (linearizable"],
  ["check perf --load=small1", "Error: unknown load option small1", "--load must be s, m, l or xl."],
  [
    "role grant-permission r raed k",
    "invalid permission type: raed",
    "Did you mean read? The permission must be read, write or",
  ],
  ["get k --count-only", "--count-only is only for `--write-out=fields`", "Add -w fields"],
  ["lease revoke xyz", "expecting ID in Hex", "Lease IDs are hexadecimal"],
  ["member remove xyz", "expecting ID in Hex", "Give a member's hexadecimal ID or its name"],
  ["get", "as range_end", "For usage, run: litectl help get\n"],
  ["mem rem", "Error: member ID is not provided", "For usage, run: litectl help member remove\n"],
  [
    "get k --user=a",
    "ETCDCTL_USER",
    "--user and ETCDCTL_USER are both set. Remove the flag, or run: unset ETCDCTL_USER",
  ],
  ["ls", 'Error: unknown command "ls"', "Did you mean this?\n\ttree\n"],
  ["status", 'Error: unknown command "status"', "Did you mean this?\n\tendpoint status\n"],
  ["init", 'Error: unknown command "init"', "Did you mean this?\n\tlitecd init\n"],
  ["completion bsh", 'Error: invalid argument "bsh" for "etcdctl completion"', "bash, zsh, fish or powershell"],
  ["ctx use prod", 'Error: unknown command "ctx"', "Did you mean this?\n\tcontext\n"],
  [
    "utl defrag",
    'Error: required flag(s) "data-dir" not set',
    "Run 'litectl help utl defrag' for a description of the flags.",
  ],
];

const serverErrors: readonly Row[] = [
  ["get mine --rev=1", status.Compacted.message, "  The oldest readable revision is 3.\n"],
  ["watch mine --rev=1", "Error: watch is canceled by the server", "  The oldest readable revision is 3.\n"],
  ["revert mine --to=1", status.Compacted.message, "  If you have a backup, add --from-backup URL to read"],
  ["revert mine --at=2020-01-01", "no revision found for ", "  If you have a backup, add --from-backup URL to read"],
  ["get mine --at=2020-01-01", "no revision found for ", "  If you have a backup, add --from-backup URL to read"],
  ["get mine --rev=99", status.FutureRev.message, "  The current revision is 4.\n"],
  ["put other --ignore-lease v", status.KeyNotFound.message, "First put the key without these flags"],
  ["put mine v --lease=1234", status.LeaseNotFound.message, "To list active leases, run: litectl lease list"],
  ["lease grant 9999999999", status.LeaseTTLTooLarge.message, "the maximum is 9000000000"],
  ["user get nosuch", status.UserNotFound.message, "To list the users, run: litectl user list"],
  ["role get nosuch", status.RoleNotFound.message, "List the roles with 'litectl role list'"],
  ["member remove 1234", status.MemberNotFound.message, "To list the members and their IDs, run: litectl member list"],
  ["move-leader 1234", status.BadLeaderTransferee.message, "To check, run: litectl member list"],
  [
    "snapshot status {directory}/nosuch",
    "no such file or directory",
    "{directory}/nosuch does not exist (the working directory is ",
  ],
  ["snapshot status {directory}/text", "Error: invalid database", "To create one, run: litectl snapshot save FILE"],
  [
    "utl snapshot restore {directory}/nosuch",
    "no such file",
    "{directory}/nosuch does not exist (the working directory is ",
  ],
];

/** Like {@link Row}, preceded by the user who runs the command. */
const authErrors: readonly (readonly [user: string, ...Row])[] = [
  [
    "",
    "get mine",
    status.UserEmpty.message,
    "Authentication is enabled. Log in with --user NAME[:PASSWORD] or ETCDCTL_USER.",
  ],
  ["bob:wrong", "get mine", status.AuthFailed.message, 'Wrong user name or password (user "bob"). Check --user'],
  [
    "bob:pw",
    "put mine v",
    status.PermissionDenied.message,
    'User "bob" has no write permission on mine. As root, run: litectl role grant-permission',
  ],
  [
    "bob:pw",
    "get other",
    status.PermissionDenied.message,
    "As root, run: litectl role grant-permission ROLE read other\n",
  ],
  ["bob:pw", "get --prefix web/", status.PermissionDenied.message, "grant-permission ROLE read --prefix web/\n"],
  ["bob:pw", "del --from-key x", status.PermissionDenied.message, "grant-permission ROLE write --from-key x\n"],
  ["bob:pw", "get a z", status.PermissionDenied.message, "grant-permission ROLE read a z\n"],
  ...[
    ["history other", "grant-permission ROLE read other\n"],
    ["tree web/", "grant-permission ROLE read --prefix web/\n"],
    ["find a*b web/", "grant-permission ROLE read --prefix web/a\n"],
    ["export --prefix web/ {directory}/denied", "grant-permission ROLE read --prefix web/\n"],
    ["export --auth --prefix own/ --allow-empty {directory}/denied", "or the root role, which --auth requires"],
    ["diff --rev 3 --prefix web/", "lacks read permission on the compared keys"],
    ["lock job", "grant-permission ROLE readwrite --prefix job/\n"],
    ["elect job me", "grant-permission ROLE readwrite --prefix job/\n"],
    ["put other v --dry-run", "grant-permission ROLE read other\n"],
    ["del other --prev-kv", "grant-permission ROLE readwrite other\n"],
  ].map(([line = "", hint = ""]) => ["bob:pw", line, status.PermissionDenied.message, hint] as const),
  ["bob:pw", "backup status", status.PermissionDenied.message, "require the root role"],
  ["bob:pw", "user list", status.PermissionDenied.message, "Cluster-wide operations require the root role"],
];

const deadlineError = "Error: context deadline exceeded\n";
const unresponsive: readonly (readonly [endpoint: string, added: string])[] = [
  ["{refused}", "{refused}: connection refused (nothing is listening at that address)\n"],
  ["nosuch.invalid:2379", "nosuch.invalid:2379: "],
  ["unix:///nowhere/socket", "unix:///nowhere/socket: no such socket\n"],
  ["{web}", "{web}: the server is not an etcd server\n"],
  ["{endless}", "{endless}: the server is not an etcd server\n"],
  [
    "{silent}",
    "{silent}: the server accepts connections but does not respond; it may be overloaded, or waiting for a quorum",
  ],
  ["{tls}", "uses TLS"],
];

describe("on a terminal", () => {
  beforeEach(fakeTerminal);
  afterEach(restoreTerminal);

  it.each([...usage, ...serverErrors])("prints etcdctl's error and a hint for '%s'", async (line, errorText, hint) => {
    const { exitCode, stdout, stderr } = await asRoot(line.split(" "));
    expect(exitCode).not.toBe(0);
    expect(stdout).toBe("");
    expect(stderr.indexOf(errorText)).toBeGreaterThanOrEqual(0);
    expect(stderr.slice(stderr.indexOf(errorText))).toContain(withPlaceholders(hint));
  });

  it("suggests every command and group for a typo in its name", async () => {
    const paths = config.topics.map(({ name }) => name.split(":"));
    expect(paths.length).toBeGreaterThan(100);
    for (const path of paths) {
      const [name = "", parent] = [path.at(-1), path.slice(0, -1)];
      const { stderr } = await litectl([...parent, `${name.slice(0, 1)}q${name.slice(1)}`]);
      expect(stderr, path.join(" ")).toMatch(new RegExp(`\\t${name}\\n|did you mean 'litectl ${path.join(" ")}'`));
    }
  });

  it.each([
    ["malformed comparison: value(a) = 1", "A compare has a target"],
    ['invalid txn compare request: mod("a") = "x"', "A compare has a target"],
    ["invalid txn request: foo a", "A request is put, get or del"],
    ["invalid syntax", "has an invalid escape"],
  ])("explains '%s' in the input of txn", (text, hint) => {
    expect(findHint(text, { path: ["txn"], args: [], flags: [], user: "", format: "simple" })).toContain(hint);
  });

  it.each(authErrors)("explains the auth error of user '%s' for '%s'", async (user, line, errorText, hint) => {
    const { stdout, stderr } = await asRoot(line.split(" "), { ETCDCTL_USER: user });
    expect([stdout, stderr.includes(`Error: ${errorText}\n`)]).toEqual(["", true]);
    expect(stderr).toContain(hint);
  });

  it.each(unresponsive)("explains why %s does not respond, and names the flag to check", async (endpoint, hint) => {
    const { exitCode, stdout, stderr } = await litectl([
      "get",
      "k",
      `--command-timeout=${waitedOutMs}ms`,
      "--endpoints",
      withPlaceholders(endpoint),
    ]);
    expect([exitCode, stdout]).toEqual([1, ""]);
    // A notice about the wait precedes the error.
    expect(stderr.split(deadlineError)[1]).toContain(withPlaceholders(hint));
    expect(stderr).toMatch(
      /\n {2}(?:Check the server addresses in --endpoints \(or ETCDCTL_ENDPOINTS\)|Add https:\/\/ to the endpoint)/,
    );
  });

  it("reports conflicting endpoint settings without probing any endpoint", async () => {
    for (const flags of ["--context=home", "--endpoints=127.0.0.1:2"]) {
      const { stderr } = await asRoot(["endpoint", "health", flags], { ETCDCTL_ENDPOINTS: "127.0.0.1:3" });
      expect(stderr).toMatch(/conflicts with|are both set/);
      expect(stderr).not.toMatch(/127\.0\.0\.1/);
    }
  });

  it.each([
    [["endpoint", "health"], "Error: unhealthy cluster\n"],
    [["endpoint", "status"], "Failed to get the status of endpoint 127.0.0.1:1 (context deadline exceeded)\n"],
    [["defrag"], "(context deadline exceeded)\n"],
  ])("%j reports which of several endpoints is down", async (command, errorText) => {
    const argv = [...command, `--command-timeout=${waitedOutMs}ms`, "--endpoints", `${server.endpoint},{refused}`];
    const { stderr } = await asRoot(argv, { ETCDCTL_ENDPOINTS: "" });
    expect(stderr).toContain(errorText);
    expect(stderr).toContain(
      "\n  127.0.0.1:1: connection refused (nothing is listening at that address)\n" +
        "  Check the server addresses in --endpoints",
    );
    expect(stderr).not.toContain(`  ${server.endpoint}: `);
  });

  it("shows help and the closest command name for an unknown help topic", async () => {
    const { exitCode, stdout, stderr } = await litectl(["help", "memer"]);
    const hint = `'litectl help' has no command "memer"; did you mean 'litectl help member'?`;
    expect([exitCode, stderr]).toEqual([0, `Unknown help topic [\`memer\`]\n${hint}\n`]);
    expect(stdout).toMatch(/^Usage:$/m);
  });
});

describe("hints for errors that need a failing cluster", () => {
  const circumstances: FailedCommand = { path: ["put"], args: ["k", "v"], flags: [], user: "", format: "simple" };

  it.each([
    [status.NoLeader.message, "To see which are down, run: litectl endpoint health --cluster"],
    [status.NoSpace.message, "litectl compaction REVISION && litectl defrag --cluster && litectl alarm disarm"],
    [status.RequestTooLarge.message, "--max-request-bytes"],
    [
      "rpc error: code = ResourceExhausted desc = trying to send message larger than max (3 vs. 2)",
      "--max-request-bytes",
    ],
    [status.DuplicateKey.message, "only once"],
    [status.AuthNotEnabled.message, "'litectl auth enable'"],
    [status.PermissionDenied.message, "The user identified by the certificate or token has no write permission on k."],
    [status.TimeoutDueToLeaderFail.message, "may still have been applied"],
    [status.MemberNotEnoughStarted.message, "Start the stopped members"],
    ['key "k" already exists at the destination and differs', "--existing overwrite"],
    ["rpc error: code = Unimplemented desc = Received HTTP status code 404", "not an etcd server"],
    ["rpc error: code = Unknown desc = received a non-gRPC response with HTTP status 200", "not an etcd server"],
    ["no leader endpoint given at [a b]", "Include the leader in --endpoints"],
    ["--mark-compacted required if --revision-bump > 0", "Use --bump-revision and --mark-compacted together"],
    ["rpc error: code = Unimplemented desc = unknown method /etcdserverpb.KV/Range", "is a peer port"],
  ])("%s", (text, hint) => {
    expect(findHint(text, circumstances)).toContain(hint);
  });

  it("suggests --skip-hash-check only to a command that has the flag", () => {
    const error = "snapshot missing hash but --skip-hash-check=false";
    expect(findHint(error, circumstances)).toBe("The file is truncated, or is not a snapshot.");
    expect(findHint(error, { ...circumstances, flags: ["skip-hash-check"] })).toContain("Add --skip-hash-check");
  });

  it.each(["my key", "$(id)", "it's", "a\n'b\\", "-x"])(
    "suggests a grant that a shell reads back as the key %j",
    (key) => {
      const hint = findHint(status.PermissionDenied.message, { ...circumstances, args: [key, "v"] }) ?? "";
      const [, words] = /grant-permission ROLE write (.*)/.exec(hint) ?? [];
      const read = execFileSync("bash", ["-c", `printf '%s\\0' ${words}`], { encoding: "utf8" });
      expect(read).toBe(key.startsWith("-") ? `--\0${key}\0` : `${key}\0`);
    },
  );

  it.each(["import", "make-mirror", "lease revoke"])("does not claim that %s requires the root role", (command) => {
    const hint = findHint(status.PermissionDenied.message, { ...circumstances, path: command.split(" ") });
    expect(hint).not.toContain("root role");
  });

  it("does not suspect a peer port if the server lacks only a litecd service", () => {
    const error = "rpc error: code = Unimplemented desc = unknown service litecdpb.Times";
    expect(findHint(error, circumstances)).toBeUndefined();
  });

  it("puts -- before a user name that starts with a dash", () => {
    const hint = findHint(status.PermissionDenied.message, { ...circumstances, user: "-a b:pw" });
    expect(hint).toContain("litectl user get --detail -- '-a b'");
  });

  it("suggests removing the unstarted member if 'member add' is rejected", () => {
    const hint = findHint(status.MemberNotEnoughStarted.message, { ...circumstances, path: ["member", "add"] });
    expect(hint).toContain("'litectl member remove ID'");
  });

  it("suggests another port for a TLS server without HTTP/2", () => {
    expect(tlsAdvice("TLS: the server does not support HTTP/2, so this is not an etcd client port")).toContain(
      "Check the port",
    );
  });

  it("also suggests the client port if the server did not say that it needs a certificate", () => {
    expect(tlsAdvice("TLS: it may require a client certificate")).toMatch(/--cert.*\n.*peer port/);
    expect(tlsAdvice("TLS: the server requires a client certificate")).not.toContain("peer port");
  });

  it("returns no hint for an unknown error", () => {
    expect(findHint("anything else", circumstances)).toBeUndefined();
  });
});

describe("without a terminal", () => {
  it.each([...usage, ...serverErrors].filter(([line]) => !line.includes("compaction")))(
    "prints etcdctl's error and no hint for '%s'",
    async (line, errorText, hint) => {
      const { stdout, stderr } = await asRoot(line.split(" "));
      expect(stdout).toBe("");
      expect(stderr).toContain(errorText);
      expect(stderr).not.toContain(withPlaceholders(hint).trim());
    },
  );

  const groups = new Set(commands.map(({ path }) => path.slice(0, -1).join(" ")));
  it.each([...groups].filter((group) => !["", "utl"].includes(group)))(
    "fails on an unknown subcommand of %s",
    async (group) => {
      const { exitCode, stderr } = await litectl([...group.split(" "), "verfy", "prod"]);
      expect([exitCode, stderr.split("\n")[0]]).toEqual([1, `Error: unknown command "verfy" for "litectl ${group}"`]);
    },
  );

  it("reports an unknown help topic with etcdctl's text", async () => {
    await expect(litectl(["help", "memer"])).resolves.toMatchObject({ stderr: "Unknown help topic [`memer`]\n" });
  });

  it("suggests the closest subcommand", async () => {
    expect((await litectl(["snapshot", "svae", "x.db"])).stderr).toContain("Did you mean this?\n\tsave\n");
  });

  it.each([[["auth", ""]], [["auth", "--", "enable"]]])("fails on %j, which runs no command", async (argv) => {
    expect(await litectl(argv)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("expected a command") });
  });

  it("refuses to grant a permission for an empty key, as from an unset variable", async () => {
    expect(await litectl(["role", "grant-permission", "app", "read", "", "--endpoints=127.0.0.1:1"])).toMatchObject({
      exitCode: 128,
      stderr: expect.stringContaining("add --prefix"),
    });
  });

  // These commands take any number of arguments.
  const variadic = ["cert create", "lock", "queue discard", "queue retry", "utl status"];
  it.each(
    commands.filter(({ path }) => !variadic.includes(path.join(" "))).map((one) => [one.path.join(" "), one] as const),
  )("%s refuses a surplus argument before it connects", async (_, { path, load }) => {
    // A command without arguments or flags lacks the property, although oclif's type has it.
    const { args = {}, flags = {} } = (await load()) as Partial<Awaited<ReturnType<typeof load>>>;
    const required = Object.keys(flags).flatMap((name) => (flags[name]?.required === true ? `--${name}=3.7` : []));
    const words = [...Object.keys(args).map((name) => (name === "permission type" ? "read" : "1")), "surplus"];
    const endpoint = path[0] === "utl" ? [] : ["--endpoints=127.0.0.1:1"];
    const { exitCode, stderr } = await litectl([...path, ...endpoint, ...required, ...words]);
    expect([exitCode, stderr]).toEqual(
      /completion|utl hashkv/.test(path.join(" "))
        ? [1, expect.stringContaining("accepts 1 arg")]
        : [128, expect.any(String)],
    );
  });

  it("refuses to export to a name that looks like a prefix", async () => {
    const { exitCode, stderr } = await litectl(["export", "config/"]);
    expect([exitCode, stderr]).toEqual([128, expect.stringContaining("use --prefix=config/")]);
  });
});

describe("stdout", () => {
  it.each(commands.map(({ path }) => path).map((path) => [path.join(" "), path] as const))(
    "is empty after a usage error in %s",
    async (_, path) => {
      const { exitCode, stdout, stderr } = await litectl([...path, "--no-such-flag"]);
      // These commands use exit code 1 as a result (differences, problems, no match), so errors exit with 2.
      const usesExitCodeAsResult = ["diff", "doctor", "find"].includes(path[0] ?? "");
      expect([exitCode, stdout]).toEqual([usesExitCodeAsResult ? 2 : 1, ""]);
      expect(stderr).toMatch(/^Error: unknown flag: --no-such-flag\nUsage:\n/);
    },
  );

  it.each([
    "put k v",
    "del k",
    "compaction 1",
    "alarm list",
    "alarm disarm",
    "auth status",
    "defrag",
    "endpoint health",
    "endpoint status",
    "endpoint hashkv",
    "lease grant 1",
    "lease revoke 1",
    "member list -w table",
    "member add m --peer-urls=http://127.0.0.1:1",
    "move-leader 1",
    "snapshot save {directory}/new",
  ])("is empty if '%s' gets no response", async (line) => {
    const argv = `${line} --endpoints={refused} --command-timeout=30ms`.split(" ").map(withPlaceholders);
    const { exitCode, stdout, stderr } = await litectl(argv);
    expect([exitCode === 0, stdout]).toEqual([false, ""]);
    expect(stderr).toContain("context deadline exceeded");
  });
});
