/** Tests command lines that finish without a server: usage errors, help, version, formats and connection settings. */
import { describe, expect, it } from "vitest";
import { litecdVersion } from "../../src/base/versions.js";
import { litectl } from "./captured.js";
import { config } from "./oclif-config.js";

describe("a usage error", () => {
  it("is printed once on stderr, followed by the usage, and exits with 1", async () => {
    const { exitCode, stdout, stderr } = await litectl(["get", "foo", "--nosuch"]);
    expect([exitCode, stdout]).toEqual([1, ""]);
    expect(stderr.split("\n").slice(0, 2)).toEqual(["Error: unknown flag: --nosuch", "Usage:"]);
  });

  it("for an unknown command points to the help", async () => {
    await expect(litectl(["gett"])).resolves.toEqual({
      exitCode: 1,
      stdout: "",
      stderr:
        'Error: unknown command "gett" for "etcdctl"\n\nDid you mean this?\n\tget\n\n' +
        "Run 'etcdctl --help' for usage.\n",
    });
  });

  it("is also reported for an unknown flag of a group", async () => {
    const { exitCode, stderr } = await litectl(["lease", "--nosuch"]);
    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/^Error: unknown flag: --nosuch\nUsage:\n/);
  });
});

describe("help", () => {
  it("suggests a manual page for a typo", async () => {
    expect((await litectl(["man", "snapshot", "sav"])).stderr).toContain("(did you mean 'snapshot save'?)");
  });

  it("opens with five first commands, and groups those for transfers and for backups", async () => {
    const sections = (await litectl(["--help"])).stdout.split("\n\n");
    const lines = (title: string) =>
      sections
        .find((text) => text.startsWith(title))
        ?.split("\n")
        .slice(1) ?? [];
    const names = (title: string, at = 0) => lines(title).map((line) => line.trim().split(" ")[at]);
    expect(sections[2]).toMatch(/^To get started:/);
    expect(names("To get started", 1)).toEqual(["put", "get", "watch", "doctor", "console"]);
    expect(names("Import and export")).toEqual(["apply", "diff", "export", "import", "make-mirror"]);
    expect(names("Backup")).toEqual(["backup", "snapshot"]);
  });

  it.each([[[]], [["help"]], [["--help"]]])("%j lists all commands", async (argv) => {
    const { exitCode, stdout, stderr } = await litectl(argv);
    expect([exitCode, stderr]).toEqual([0, ""]);
    for (const name of ["get", "txn", "lease", "member", "move-leader", "elect", "role", "version"]) {
      expect(stdout).toMatch(new RegExp(`^  ${name} +\\S`, "m"));
    }
  });

  it.each([
    [["lease"], "keep-alive"],
    [["help", "lease"], "keep-alive"],
    [["get", "--help"], "--print-value-only"],
    [["get", "-h"], "--print-value-only"],
    [["help", "get"], "--print-value-only"],
    [["endpoint", "status", "--help"], "--cluster"],
  ])("%j prints the help of that command or group", async (argv, word) => {
    const { exitCode, stdout } = await litectl(argv);
    expect(exitCode).toBe(0);
    expect(stdout).toContain(word);
  });

  it("is the same for `help COMMAND` and `COMMAND --help`, for every command", async () => {
    // `help --help` lists the commands.
    const paths = config.commands
      .filter(({ id, hidden }) => !hidden && !id.endsWith("help"))
      .map(({ id }) => id.split(":"));
    expect(paths.length).toBeGreaterThan(80);
    for (const path of paths) {
      const viaCommand = await litectl(path[0] === "utl" ? ["utl", "help", ...path.slice(1)] : ["help", ...path]);
      expect([path, viaCommand.exitCode]).toEqual([path, 0]);
      expect(viaCommand).toEqual(await litectl([...path, "--help"]));
    }
  });

  it("reports an unknown topic on stderr, as etcdctl does, and lists all commands", async () => {
    const { stdout: everything } = await litectl(["help"]);
    await expect(litectl(["help", "nosuch", "x"])).resolves.toEqual({
      exitCode: 0,
      stdout: everything,
      stderr: "Unknown help topic [`nosuch` `x`]\n",
    });
  });
});

describe("version", () => {
  it("prints the etcdctl version with litectl's version as a suffix, and the API version", async () => {
    const { exitCode, stdout } = await litectl(["version"]);
    expect(exitCode).toBe(0);
    expect(stdout).toMatch(/^etcdctl version: 3\.7\.0\+litectl\.\d+\.\d+\.\d+(?:-dev)?\nAPI version: 3\.7\n$/);
  });

  it.each([
    ["--version", "version"],
    ["--hex --version", "version"],
    ["utl --version", "utl version"],
  ])("'%s' prints the lines of '%s', and then the build", async (line, command) => {
    const { stdout } = await litectl(command.split(" "));
    const build = `litecd Version: ${litecdVersion}\nGit SHA: unknown\n`;
    expect(await litectl(line.split(" "))).toEqual({ exitCode: 0, stdout: stdout + build, stderr: "" });
  });

  it.each(["--version get", "get k --version", "member --version"])("refuses '%s'", async (line) => {
    await expect(litectl(line.split(" "))).resolves.toMatchObject({ exitCode: 1, stdout: "" });
  });
});

describe("arguments", () => {
  it.each([
    [["get"], 128, "get command needs one argument as key and an optional argument as range_end"],
    [["compaction"], 128, "compaction command needs 1 argument"],
    [["compaction", "abc"], 1, 'strconv.ParseInt: parsing "abc": invalid syntax'],
    [["lease", "grant"], 128, "lease grant command needs TTL argument"],
    [["lease", "grant", "x"], 128, 'bad TTL (strconv.ParseInt: parsing "x": invalid syntax)'],
    [["lease", "revoke"], 128, "lease revoke command needs 1 argument"],
    [["lease", "timetolive"], 128, "lease timetolive command needs lease ID as argument"],
    [["lease", "keep-alive"], 128, "lease keep-alive command needs lease ID as argument"],
    [["txn", "x"], 128, "txn command does not accept argument"],
    [["alarm", "list", "x"], 128, "alarm list command accepts no arguments"],
    [["alarm", "disarm", "x"], 128, "alarm disarm command accepts no arguments"],
    [["snapshot", "save"], 128, "snapshot save expects one argument <filename>"],
    [["move-leader"], 128, "move-leader command needs 1 argument"],
    [["member", "add"], 128, "member name not provided"],
    [["member", "add", "m2", "HTTP://a:1"], 128, "too many arguments, did you mean --peer-urls=HTTP://a:1"],
    [["member", "list", "--consistency=x"], 4, 'unknown consistency flag "l"'],
    [["lock"], 128, "lock takes a lock name argument and an optional command to execute"],
    [["elect"], 128, "elect takes one election name argument and an optional proposal argument"],
    [["elect", "e"], 128, "no proposal argument but -l not set"],
    [["elect", "e", "p", "-l"], 128, "proposal given but -l is set"],
    [["auth", "enable", "x"], 128, "auth enable command does not accept any arguments"],
    [["user", "add"], 128, "user add command requires user name as its argument"],
    [["user", "add", ":pw"], 128, "empty user name is not allowed"],
    [["user", "grant-role", "u"], 128, "user grant command requires user name and role name as its argument"],
    [["role", "list", "x"], 128, "role list command requires no arguments"],
    [["role", "grant-permission", "r", "admin", "k"], 128, "invalid permission type: admin"],
    [["downgrade", "enable"], 128, "TARGET_VERSION not provided"],
  ])("%j are validated before connecting", async (argv, exitCode, message) => {
    await expect(litectl(argv)).resolves.toEqual({ exitCode, stdout: "", stderr: `Error: ${message}\n` });
  });
});

describe("the output format", () => {
  it.each([
    [["get", "k", "-w", "yaml"], "unsupported output format"],
    [["put", "k", "v", "-w", "table"], "table not supported as output format"],
    [["endpoint", "status", "-w", "protobuf"], "protobuf not supported as output format"],
    [["member", "remove", "1", "-w", "fields"], "fields not supported as output format"],
  ])("of %j is rejected before a request is sent", async (argv, message) => {
    await expect(litectl(argv)).resolves.toEqual({ exitCode: 4, stdout: "", stderr: `Error: ${message}\n` });
  });

  it.each([
    [["get", "k", "--count-only"], "--count-only is only for `--write-out=fields`"],
    [["get", "k", "--print-value-only", "-w", "json"], "print-value-only is only for `--write-out=simple`"],
  ])("conflicts with the flags of %j", async (argv, message) => {
    await expect(litectl(argv)).resolves.toEqual({ exitCode: 128, stdout: "", stderr: `Error: ${message}\n` });
  });
});

describe("the environment", () => {
  it("is a fatal error if a variable and its flag are both set", async () => {
    const { exitCode, stdout, stderr } = await litectl(["get", "k", "-w", "json"], { ETCDCTL_WRITE_OUT: "json" });
    expect([exitCode, stdout]).toEqual([1, ""]);
    expect(JSON.parse(stderr)).toMatchObject({ level: "fatal", "environment-variable": "ETCDCTL_WRITE_OUT" });
  });

  it("is not read if the arguments are invalid", async () => {
    const env = { ETCDCTL_WRITE_OUT: "nosuch", ETCDCTL_NOSUCH: "x" };
    await expect(litectl(["get"], env)).resolves.toMatchObject({
      exitCode: 128,
      stderr: expect.stringMatching(/^Error: get command/),
    });
  });

  it("causes a warning for a mistyped variable, without printing its value", async () => {
    const { stderr } = await litectl(["get", "k", "-w", "table"], { ETCDCTL_PASSWRD: "secret" });
    expect(stderr).not.toContain("secret");
    expect(JSON.parse(stderr.split("\n")[0] ?? "")).toMatchObject({
      level: "warn",
      msg: "unrecognized environment variable",
      "environment-variable": "ETCDCTL_PASSWRD",
    });
  });
});

describe("the connection", () => {
  it.each([
    [["--cert="], "empty string is passed to --cert option"],
    [["--cacert", ""], "empty string is passed to --cacert option"],
    [["--cert", "/nowhere/a.crt"], "KeyFile and CertFile must both be present[key: , cert: /nowhere/a.crt]"],
    [["--cacert", "/nowhere/ca.crt"], "open /nowhere/ca.crt: no such file or directory"],
  ])("is rejected with %j", async (flags, message) => {
    await expect(litectl(["get", "k", ...flags])).resolves.toEqual({
      exitCode: 128,
      stdout: "",
      stderr: `Error: ${message}\n`,
    });
  });

  it("needs an endpoint, except for commands that iterate over the endpoints", async () => {
    await expect(litectl(["get", "k", "--endpoints="])).resolves.toMatchObject({
      exitCode: 2,
      stderr: "Error: etcdclient: no available endpoints\n",
    });
    await expect(litectl(["endpoint", "health", "--endpoints="])).resolves.toEqual({
      exitCode: 0,
      stdout: "",
      stderr: "",
    });
  });

  it("must have exactly one endpoint for a snapshot", async () => {
    await expect(litectl(["snapshot", "save", "f", "--endpoints=a:1,b:2"])).resolves.toEqual({
      exitCode: 5,
      stdout: "",
      stderr: "Error: snapshot must be requested to one selected node, not multiple [a:1 b:2]\n",
    });
  });

  it("fails with a deadline error if it is refused, followed by a log line with the cause", async () => {
    const argv = ["get", "k", "--endpoints=127.0.0.1:1", "--command-timeout=100ms"];
    const { exitCode, stdout, stderr } = await litectl(argv);
    const [error, log = ""] = stderr.split("\n");
    expect([exitCode, stdout, error]).toEqual([1, "", "Error: context deadline exceeded"]);
    expect(JSON.parse(log)).toMatchObject({ level: "warn", error: expect.stringContaining("127.0.0.1:1") });
  });

  it("fails immediately if the timeout is zero", async () => {
    const argv = ["get", "k", "--endpoints=127.0.0.1:1", "--command-timeout=0"];
    await expect(litectl(argv)).resolves.toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(/^Error: context deadline exceeded\n/),
    });
  });
});
