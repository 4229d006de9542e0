/** What a person at a terminal is told about a failure, class by class; and that failures put nothing on stdout. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer as webServer } from "node:http";
import { type AddressInfo, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from "vitest";
import { status } from "../../../proto/status.js";
import { advice, type Circumstances } from "../../../src/cli/advice/known-failures.js";
import type { Group, Root } from "../../../src/cli/command-line/command-nodes.js";
import { commandTree } from "../../../src/cli/command-tree.js";
import { startTestServer, type TestServer } from "../../../src/server/testing/index.js";
import { waitedOutMs } from "../../support/timing.js";
import { type Captured, litectl } from "../captured.js";

let server: TestServer;
let secure: TestServer;
let strangers: readonly Server[];
/** What stands for `{name}` in the lines and answers of the tables. */
const places = new Map<string, string>([["refused", "127.0.0.1:1"]]);

beforeAll(async () => {
  const directory = await mkdtemp(join(tmpdir(), "litectl-explain-"));
  [server, secure] = await Promise.all([startTestServer({ auth: true }), startTestServer({ tls: true })]);
  strangers = [
    webServer((_, response) => response.writeHead(404).end("not here")),
    createServer((socket) => socket.on("error", () => {})),
  ];
  const [web, silent] = await Promise.all(strangers.map(listening));
  for (const [name, place] of Object.entries({ web, silent, directory, tls: secure.endpoint })) {
    places.set(name, place ?? "");
  }
  await writeFile(join(directory, "text"), "no snapshot");
  for (const line of [
    "user add bob:pw",
    "role add reader",
    "role grant-permission reader read mine",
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
  for (const stranger of strangers) stranger.close();
  await Promise.all([server.close(), secure.close()]);
  await rm(places.get("directory") ?? "", { recursive: true, force: true });
});

function listening(stranger: Server): Promise<string> {
  return new Promise((resolve) => {
    stranger.listen(0, "127.0.0.1", () => resolve(`127.0.0.1:${(stranger.address() as AddressInfo).port}`));
  });
}

function placed(text: string): string {
  return text.replaceAll(/\{(\w+)\}/g, (whole, name: string) => places.get(name) ?? whole);
}

function asRoot(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Captured> {
  return litectl(argv.map(placed), { ETCDCTL_ENDPOINTS: server.endpoint, ETCDCTL_USER: "root:root", ...env });
}

const terminal = { isTTY: process.stderr.isTTY, TERM: process.env["TERM"] };
function atTerminal(): void {
  process.stderr.isTTY = true;
  process.env["TERM"] = "xterm";
}
function backToNormal(): void {
  process.stderr.isTTY = terminal.isTTY;
  if (terminal.TERM === undefined) delete process.env["TERM"];
  else process.env["TERM"] = terminal.TERM;
}

/** A command line, the end of etcdctl's own message, and what litectl adds at a terminal. */
type Row = readonly [line: string, words: string, added: string];

const usage: readonly Row[] = [
  ["get k --prefx", "Error: unknown flag: --prefx", "Did you mean --prefix?"],
  [
    "get k --nosuch",
    "Error: unknown flag: --nosuch",
    "'litectl help get' lists the command's flags, 'litectl options'",
  ],
  ["put k -v", "Error: unknown shorthand flag: 'v' in -v", "A key or a value like -v goes after --"],
  ["lease --endpoint x", "Error: unknown flag: --endpoint", "Did you mean --endpoints?"],
  ["get k --limit", "Error: flag needs an argument: --limit", "A value has to follow --limit."],
  ["get k --limit=x", "invalid syntax", "It takes a whole number, such as 10 or 0x0a."],
  ["get k --hex=maybe", "invalid syntax", "It is true or false."],
  ["get k --command-timeout=5", 'missing unit in duration "5"', "Durations have a unit: 5s, 5m."],
  ["get k --command-timeout=x", 'invalid duration "x"', "A duration is a number with a unit: 500ms, 5s, 1m30s."],
  ["get k -w jsno", "Error: unsupported output format", "Did you mean json? --write-out is simple, fields, json,"],
  ["put k v -w table", "Error: table not supported as output format", "-w json works with every command"],
  ["get k --order=asc", "Error: bad sort order asc", "Did you mean ASCEND? --order is ASCEND or DESCEND."],
  ["get k --sort-by=ky", "Error: bad sort target ky", "Did you mean KEY? --sort-by is CREATE, KEY,"],
  ["get k --consistency=x", 'Error: unknown consistency flag "x"', "--consistency is l (linearizable"],
  ["member list --consistency=x", 'Error: unknown consistency flag "l"', "--consistency is l (linearizable"],
  ["check perf --load=small1", "Error: unknown load option small1", "--load is s, m, l or xl."],
  [
    "role grant-permission r raed k",
    "invalid permission type: raed",
    "Did you mean read? The permission is read, write or",
  ],
  ["get k --count-only", "--count-only is only for `--write-out=fields`", "Add -w fields"],
  ["lease revoke xyz", "expecting ID in Hex", "Lease ids are hexadecimal"],
  ["member remove xyz", "expecting ID in Hex", "Members go by their ids, which are hexadecimal, or by their names"],
  ["get", "as range_end", "'litectl help get' shows what the command takes."],
  ["mem rem", "Error: member ID is not provided", "'litectl help member remove' shows what the command takes."],
  [
    "get k --user=a",
    "ETCDCTL_USER",
    "--user and ETCDCTL_USER are both set: leave out the flag, or 'unset ETCDCTL_USER'.",
  ],
  ["ls", 'Error: unknown command "ls" for "etcdctl"', "Did you mean this?\n\ttree\n"],
  ["ctx use prod", 'Error: unknown command "ctx" for "etcdctl"', "Did you mean this?\n\tcontext\n"],
  ["utl defrag", 'Error: required flag(s) "data-dir" not set', "'litectl help utl defrag' says what they are for."],
];

const refusals: readonly Row[] = [
  ["get mine --rev=1", status.Compacted.message, "  The oldest revision that can be read is 3.\n"],
  ["watch mine --rev=1", "Error: watch is canceled by the server", "  The oldest revision that can be read is 3.\n"],
  ["get mine --rev=99", status.FutureRev.message, "  The present revision is 4.\n"],
  ["put other --ignore-lease v", status.KeyNotFound.message, "put it without them first"],
  ["put mine v --lease=1234", status.LeaseNotFound.message, "'litectl lease list' shows the living ones."],
  ["lease grant 9999999999", status.LeaseTTLTooLarge.message, "9000000000 at most"],
  ["user get nosuch", status.UserNotFound.message, "'litectl user list' shows who there is."],
  ["role get nosuch", status.RoleNotFound.message, "'litectl role list' shows which there are"],
  ["member remove 1234", status.MemberNotFound.message, "'litectl member list' shows the members and their ids."],
  ["move-leader 1234", status.BadLeaderTransferee.message, "'litectl member list'"],
  ["snapshot status {directory}/nosuch", "no such file or directory", "There is no {directory}/nosuch, seen from "],
  ["snapshot status {directory}/text", "Error: invalid database", "'litectl snapshot save FILE' makes one."],
  ["utl snapshot restore {directory}/nosuch", "no such file", "There is no {directory}/nosuch, seen from "],
];

/** As {@link Row}, for a line with the user that comes first. */
const strangersAndUsers: readonly (readonly [user: string, ...Row])[] = [
  [
    "",
    "get mine",
    status.UserEmpty.message,
    "Authentication is on: log in with --user NAME[:PASSWORD], or ETCDCTL_USER.",
  ],
  ["bob:wrong", "get mine", status.AuthFailed.message, 'The name or the password is wrong (user "bob"); --user'],
  [
    "bob:pw",
    "put mine v",
    status.PermissionDenied.message,
    'User "bob" may not write that: \'litectl role grant-permission',
  ],
  ["bob:pw", "get other", status.PermissionDenied.message, "grant-permission ROLE read other', by root, lets a role."],
  ["bob:pw", "user list", status.PermissionDenied.message, "what concerns the whole cluster needs the role root"],
];

const deadlineError = "Error: context deadline exceeded\n";
const unanswered: readonly (readonly [endpoint: string, added: string])[] = [
  ["{refused}", "{refused}: the connection was refused, so nothing listens there\n"],
  ["nosuch.invalid:2379", "nosuch.invalid:2379: "],
  ["unix:///nowhere/socket", "unix:///nowhere/socket: there is no such socket\n"],
  ["{web}", "{web}: what answers there is no etcd\n"],
  ["{silent}", "{silent}: it takes connections but does not answer\n"],
  ["{tls}", "speaks TLS"],
];

describe("a person at a terminal", () => {
  beforeEach(atTerminal);
  afterEach(backToNormal);

  it.each([...usage, ...refusals])(
    "is told about '%s' in etcdctl's words, and what to do",
    async (line, words, added) => {
      const { exitCode, stdout, stderr } = await asRoot(line.split(" "));
      expect(exitCode).not.toBe(0);
      expect(stdout).toBe("");
      expect(stderr.indexOf(words)).toBeGreaterThanOrEqual(0);
      expect(stderr.slice(stderr.indexOf(words))).toContain(placed(added));
    },
  );

  it.each(strangersAndUsers)("who is '%s' is told who may not do what: '%s'", async (user, line, words, added) => {
    const { stdout, stderr } = await asRoot(line.split(" "), { ETCDCTL_USER: user });
    expect([stdout, stderr.includes(`Error: ${words}\n`)]).toEqual(["", true]);
    expect(stderr).toContain(added);
  });

  it.each(unanswered)("is told why %s does not answer, and which flag names it", async (endpoint, added) => {
    const { exitCode, stdout, stderr } = await litectl([
      "get",
      "k",
      `--command-timeout=${waitedOutMs}ms`,
      "--endpoints",
      placed(endpoint),
    ]);
    expect([exitCode, stdout]).toEqual([1, ""]);
    // A note about the wait comes before the error.
    expect(stderr.split(deadlineError)[1]).toContain(placed(added));
    expect(stderr).toMatch(
      /\n {2}(?:--endpoints \(or ETCDCTL_ENDPOINTS\) says which|Write https:\/\/ before the endpoint)/,
    );
  });

  it("is told of a contradiction, and nobody is asked whom neither side names", async () => {
    for (const flags of ["--context=home", "--endpoints=127.0.0.1:2"]) {
      const { stderr } = await asRoot(["endpoint", "health", flags], { ETCDCTL_ENDPOINTS: "127.0.0.1:3" });
      expect(stderr).toMatch(/two places|are both set/);
      expect(stderr).not.toMatch(/127\.0\.0\.1/);
    }
  });

  it.each([
    [["endpoint", "health"], "Error: unhealthy cluster\n"],
    [["endpoint", "status"], "Failed to get the status of endpoint 127.0.0.1:1 (context deadline exceeded)\n"],
    [["defrag"], "(context deadline exceeded)\n"],
  ])("is told by %j which of several endpoints is down", async (command, words) => {
    const argv = [...command, `--command-timeout=${waitedOutMs}ms`, "--endpoints", `${server.endpoint},{refused}`];
    const { stderr } = await asRoot(argv, { ETCDCTL_ENDPOINTS: "" });
    expect(stderr).toContain(words);
    expect(stderr).toContain("\n  127.0.0.1:1: the connection was refused, so nothing listens there\n  --endpoints");
    expect(stderr).not.toContain(`  ${server.endpoint}: `);
  });

  it.each([
    ["member lst", `'litectl member' has no "lst"; did you mean 'litectl member list'?\n`],
    [
      "help memer",
      `Unknown help topic [\`memer\`]\n'litectl help' has no "memer"; did you mean 'litectl help member'?\n`,
    ],
    ["help lease grnat", `'litectl lease' has no "grnat"; did you mean 'litectl lease grant'?\n`],
    ["utl snapshot statsu", `'litectl utl snapshot' has no "statsu"; did you mean 'litectl utl snapshot status'?\n`],
    ["lease xyzzy", `'litectl lease' has no "xyzzy"\n`],
  ])("who asks for '%s' is shown the help and the nearest name", async (line, remark) => {
    const { exitCode, stdout, stderr } = await litectl(line.split(" "));
    expect([exitCode, stderr]).toEqual([0, remark]);
    expect(stdout).toMatch(/^Usage:$/m);
  });
});

describe("what needs a cluster in trouble to happen", () => {
  const circumstances: Circumstances = { path: ["put"], args: ["k", "v"], flags: [], user: "", format: "simple" };

  it.each([
    [status.NoLeader.message, "'litectl endpoint health --cluster' shows who is missing"],
    [status.NoSpace.message, "litectl compaction REVISION && litectl defrag --cluster && litectl alarm disarm"],
    [status.RequestTooLarge.message, "--max-request-bytes"],
    [
      "rpc error: code = ResourceExhausted desc = trying to send message larger than max (3 vs. 2)",
      "--max-request-bytes",
    ],
    [status.DuplicateKey.message, "only once"],
    [status.AuthNotEnabled.message, "'litectl auth enable'"],
    [status.PermissionDenied.message, "The user of the certificate or the token may not write that"],
    [status.TimeoutDueToLeaderFail.message, "may have been done all the same"],
    [status.MemberNotEnoughStarted.message, "start the stopped members"],
    ['key "k" is at the destination already and differs', "--existing overwrite"],
    ["rpc error: code = Unimplemented desc = Received HTTP status code 404", "no etcd"],
    ["no leader endpoint given at [a b]", "Name the leader, too"],
    ["snapshot missing hash but --skip-hash-check=false", "add --skip-hash-check"],
  ])("%s", (text, added) => {
    expect(advice(text, circumstances)).toContain(added);
  });

  it("a refused 'member add' does not advise to add a member", () => {
    const added = advice(status.MemberNotEnoughStarted.message, { ...circumstances, path: ["member", "add"] });
    expect(added).toContain("'litectl member remove ID'");
  });

  it("has no advice where there is none to give", () => {
    expect(advice("anything else", circumstances)).toBeUndefined();
  });
});

describe("a script", () => {
  it.each([...usage, ...refusals].filter(([line]) => !line.includes("compaction")))(
    "finds on stderr what etcdctl says of '%s', and no advice",
    async (line, words, added) => {
      const { stdout, stderr } = await asRoot(line.split(" "));
      expect(stdout).toBe("");
      expect(stderr).toContain(words);
      expect(stderr).not.toContain(placed(added).trim());
    },
  );

  it("is not let on after a mistyped command that etcdctl has not", async () => {
    const { exitCode, stderr } = await litectl(["context", "switch", "prod"]);
    expect([exitCode, stderr.split("\n")[0]]).toEqual([1, 'Error: unknown command "switch" for "litectl context"']);
  });

  it("is told of an unknown help topic on stderr, and of an unknown subcommand nothing", async () => {
    await expect(litectl(["help", "memer"])).resolves.toMatchObject({ stderr: "Unknown help topic [`memer`]\n" });
    await expect(litectl(["member", "lst"])).resolves.toMatchObject({ exitCode: 0, stderr: "" });
  });
});

function commands(group: Root | Group = commandTree, path: readonly string[] = []): (readonly string[])[] {
  return Object.entries(group.children).flatMap(([name, node]) => {
    if (node.kind === "command") return [[...path, name]];
    return node.kind === "help" ? [] : commands(node, [...path, name]);
  });
}

describe("stdout", () => {
  it.each(commands().map((path) => [path.join(" "), path] as const))(
    "of %s is empty when the line is wrong",
    async (_, path) => {
      const { exitCode, stdout, stderr } = await litectl([...path, "--no-such-flag"]);
      // With these, 1 is an answer: there are differences, or something is wrong with the cluster.
      const answersByCode = ["diff", "doctor", "find"].includes(path[0] ?? "");
      expect([exitCode, stdout]).toEqual([answersByCode ? 2 : 1, ""]);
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
  ])("of '%s' is empty when nobody answers", async (line) => {
    const argv = `${line} --endpoints={refused} --command-timeout=30ms`.split(" ").map(placed);
    const { exitCode, stdout, stderr } = await litectl(argv);
    expect([exitCode === 0, stdout]).toEqual([false, ""]);
    expect(stderr).toContain("context deadline exceeded");
  });
});
