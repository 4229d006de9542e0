/** Tests `make-mirror` between two servers: the copied keys, their grouping into revisions, and how the command exits. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import { Mirror } from "../../../src/cli/transfer/mirror.js";
import { createClient, type EtcdClient, op } from "../../../src/client/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { type Background, Session } from "../../interop/session.js";
import { Member, litectl as program } from "../../support/member.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";
import { toClusterCalls } from "../transfer/cluster-calls.js";

const callMsMax = 60_000;

describe("invalid arguments", () => {
  it.each([
    [["make-mirror"], "make-mirror takes one destination argument"],
    [["make-mirror", "a", "b"], "make-mirror takes one destination argument"],
    [
      ["make-mirror", "a", "--dest-prefix=x", "--no-dest-prefix"],
      "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
    ],
    [
      ["make-mirror", "a", "--leases", "--dry-run"],
      "--dry-run only compares keys: remove --auth, --leases and --until",
    ],
    [
      ["make-mirror", "a", "--leases", "--dest-prefix=x"],
      "--auth and --leases cannot be used with a different destination prefix",
    ],
    [
      ["make-mirror", "a", "--until=end", "--leases=false"],
      "--until cannot be used with --leases=false, which would make locks and expiring keys permanent",
    ],
    [
      ["make-mirror", "a", "--prefix=p/", "--until=end"],
      "the --until key must start with --prefix, because the mirror watches only that prefix",
    ],
    [
      ["make-mirror", "a", "--prefix=p/", "--dest-prefix=q"],
      'a key "p/x" would become "qx": end both prefixes with "/"',
    ],
    [["make-mirror", "a", "--dest-key=/nowhere"], "KeyFile and CertFile must both be present[key: /nowhere, cert: ]"],
    [["make-mirror", "a", "--dest-cacert=/nowhere"], "open /nowhere: no such file or directory"],
  ])("%j are rejected", async (argv, message) => {
    await expect(litectl(argv)).resolves.toEqual({ exitCode: 128, stdout: "", stderr: `Error: ${message}\n` });
  });

  it("include a negative --max-txn-ops", async () => {
    const { exitCode, stderr } = await litectl(["make-mirror", "a", "--max-txn-ops=-1"]);
    expect(exitCode).toBe(1);
    expect(stderr.split("\n")[0]).toBe(
      'Error: invalid argument "-1" for "--max-txn-ops" flag: strconv.ParseUint: parsing "-1": invalid syntax',
    );
  });
});

describe.each(serverTargets)("between two $name servers", ({ program: server }) => {
  let members: readonly [Member, Member];
  let source: EtcdClient;
  let copy: EtcdClient;
  let tool: Session;

  beforeAll(async () => {
    members = [await Member.create(server), await Member.create(server)];
    await Promise.all(members.map((member) => member.start()));
    source = createClient({ endpoints: members[0].endpoint });
    copy = createClient({ endpoints: members[1].endpoint });
  });

  beforeEach(() => {
    tool = new Session(program, { endpoint: members[0].endpoint, directory: members[0].directory });
  });
  afterEach(() => tool.close());

  afterAll(async () => {
    await Promise.all([source.close(), copy.close()]);
    await Promise.all(members.map((member) => member.dispose()));
  });

  function start(...flags: readonly string[]): Background {
    return tool.start(["make-mirror", members[1].endpoint, ...flags]);
  }

  /** Resolves to the key-value pair once the destination has `key` with `value`. */
  async function arrived(key: string, value: string) {
    await using watch = copy.watch(key, { from: 1n });
    for await (const { events } of watch) {
      for (const event of events) if (event.type === "put" && event.kv.value === value) return event.kv;
    }
    throw new Error(`${key} never became ${value}`);
  }

  it("copies existing keys in one transaction, then each revision in its own", async () => {
    await source.put("base/1", "a");
    await source.put("base/2", "b");
    await source.put("other", "c");
    const mirror = start("--prefix=base/");
    const second = await arrived("base/2", "b");
    const first = await arrived("base/1", "a");
    expect(second.modRevision).toBe(first.modRevision);
    await source.txn({
      then: [op.put("base/3", "d"), op.delete("base/1"), op.put("base/4", "e"), op.put("away", "f")],
    });
    const [third, fourth] = [await arrived("base/3", "d"), await arrived("base/4", "e")];
    expect(third.modRevision).toBe(fourth.modRevision);
    await tool.end(mirror, "SIGINT");
    expect(tool.transcript).toMatchObject([{ stdout: "", errors: [], exit: "SIGINT" }]);
    const keys = (await copy.list({ all: true })).kvs.map(({ key }) => key);
    expect(keys).toEqual(["base/2", "base/3", "base/4"]);
  });

  it("splits a revision that exceeds --max-txn-ops", async () => {
    start("--prefix=split/", "--dest-prefix=halves/", "--max-txn-ops=2");
    const names = ["1", "2", "3", "4", "5"];
    await source.put("split/0", "ready");
    await arrived("halves/0", "ready");
    await source.txn({ then: names.map((name) => op.put(`split/${name}`, "x")) });
    const revisions: bigint[] = [];
    for (const name of names) revisions.push((await arrived(`halves/${name}`, "x")).modRevision);
    const start0 = revisions[0] ?? 0n;
    expect(revisions.map((revision) => revision - start0)).toEqual([0n, 0n, 1n, 1n, 2n]);
  });

  it("splits a revision that exceeds the request size limit because of a longer destination prefix", async () => {
    start("--prefix=full/", `--dest-prefix=${"longer".repeat(1_000)}/`);
    await source.put("full/0", "ready");
    await arrived(`${"longer".repeat(1_000)}/0`, "ready");
    const value = "x".repeat(785_000);
    await source.txn({ then: [op.put("full/1", value), op.put("full/2", value)] });
    await arrived(`${"longer".repeat(1_000)}/2`, value);
  });

  it("keeps the prefix with --rev, and copies nothing older", async () => {
    await source.put("rev/old", "1");
    const { header } = await source.put("rev/new", "2");
    await source.put("rev/newer", "3");
    start("--prefix=rev/", `--rev=${header.revision}`);
    await arrived("rev/newer", "3");
    const keys = (await copy.list({ prefix: "rev/" })).kvs.map(({ key }) => key);
    expect(keys).toEqual(["rev/new", "rev/newer"]);
  });

  it("strips the prefix", async () => {
    await source.put("strip/me", "1");
    start("--prefix=strip/", "--no-dest-prefix");
    await arrived("me", "1");
  });

  it("compares both sides and changes nothing with --dry-run", async () => {
    const { header } = await source.put("try/old", "1");
    for (const key of ["try/new", "try/other", "try/gone"]) await source.put(key, "1");
    await source.delete("try/gone");
    for (const [key, value] of Object.entries({ old: "1", other: "2", gone: "1", mine: "1" })) {
      await copy.put(`tried/${key}`, value);
    }
    const before = (await copy.list({ all: true })).header.revision;
    const there = members[1].endpoint;
    const dryRun = async (...flags: string[]): Promise<string> => {
      const command = ["make-mirror", there, "--endpoints", members[0].endpoint, "--dry-run"];
      const { exitCode, stdout, stderr } = await litectl([...command, ...flags]);
      expect([exitCode, stderr]).toEqual([0, ""]);
      return stdout;
    };
    const move = ["--prefix=try/", "--dest-prefix=tried/"];
    expect(await dryRun(...move)).toBe(
      `Would write 3 keys to ${there} (replaced: 1; unchanged: 1)\nWould delete 0 keys from ${there}\n`,
    );
    const counts = '"written":2,"replaced":1,"unchanged":0,"deleted":1,"dry_run":true';
    const since = await dryRun(...move, `--rev=${header.revision + 1n}`, "-w", "json");
    expect(since).toBe(`{"endpoints":["${there}"],${counts}}\n`);
    expect(await dryRun(...move, "--rev=99999")).toContain("Would write 0 keys");
    expect((await copy.list({ all: true })).header.revision).toBe(before);
  });

  it("fails if the start revision is compacted", async () => {
    const { header } = await source.put("compact/1", "x");
    await source.compact(header.revision);
    const mirror = start("--rev=2");
    await tool.end(mirror);
    expect(tool.transcript).toMatchObject([
      { stdout: "", errors: ["Error: etcdserver: mvcc: required revision has been compacted"], exit: 1 },
    ]);
  });

  it("waits while the destination is down, and misses no changes", async () => {
    await source.put("away/1", "before");
    start("--prefix=away/");
    await arrived("away/1", "before");
    await members[1].stop();
    await source.put("away/2", "meanwhile");
    await source.delete("away/1");
    await source.put("away/3", "last");
    await members[1].start();
    await arrived("away/3", "last");
    const keys = (await copy.list({ prefix: "away/" })).kvs.map(({ key }) => key);
    expect(keys).toEqual(["away/2", "away/3"]);
  });

  it("refuses to copy keys onto themselves, even through another address, and leaves no lease behind", async () => {
    const { header } = await source.put("self/1", "x");
    const itself = members[0].endpoint.replace("127.0.0.1", "localhost");
    for (const more of [[], ["--dest-prefix=self/copy/"]]) {
      const result = await litectl([
        "make-mirror",
        itself,
        "--endpoints",
        members[0].endpoint,
        "--prefix=self/",
        ...more,
      ]);
      expect(result).toMatchObject({
        exitCode: 128,
        stderr: expect.stringContaining("is the source cluster") as string,
      });
    }
    expect([(await source.list("self/1")).header.revision, await source.leases.list()]).toEqual([header.revision, []]);
  });

  it("warns if the --until key already exists", async () => {
    await source.put("until/end", "earlier");
    await source.put("until/1", "x");
    const ended = litectl([
      "make-mirror",
      members[1].endpoint,
      "--endpoints",
      members[0].endpoint,
      "--prefix=until/",
      "--until=until/end",
    ]);
    await arrived("until/1", "x");
    await source.put("until/end", "now");
    expect(await ended).toMatchObject({
      exitCode: 0,
      stderr: expect.stringContaining('"until/end" already exists') as string,
    });
  });

  it("with --until, exits after copying the leases, users and roles, and prints a summary", async () => {
    const { id } = await source.leases.grant(600, { keepAlive: false });
    await source.put("all/held", "x", { lease: id });
    await source.auth.roles.add("reader");
    const flags = ["--prefix=all/", "--until=all/end", "--leases", "--auth", "--endpoints", members[0].endpoint];
    const ended = litectl(["make-mirror", members[1].endpoint, ...flags]);
    expect(await arrived("all/held", "x")).toMatchObject({ lease: id });
    await source.auth.users.add("ada", { password: "secret" });
    await source.auth.users.grant("ada", "reader");
    const { revision } = (await source.put("all/end", "")).header;
    const { exitCode, stdout, stderr } = await ended;
    expect([exitCode, stdout + stderr]).toEqual([
      0,
      `Mirrored the keys up to revision ${revision}, 1 lease, 1 user and 1 role\n` +
        `Passwords were not copied. Set the passwords of "ada" at the destination before you run 'auth enable' there.\n`,
    ]);
    expect(await copy.auth.users.get("ada")).toMatchObject({ roles: ["reader"] });
  });

  it("with --until, never makes a key with a lease permanent", async () => {
    const { id } = await source.leases.grant(600, { keepAlive: false });
    await source.put("ttl/held", "x", { lease: id });
    const argv = [
      "make-mirror",
      members[1].endpoint,
      "--prefix=ttl/",
      "--until=ttl/end",
      "--endpoints",
      members[0].endpoint,
    ];
    expect(await litectl([...argv, "--dest-prefix=renamed/"])).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining('"ttl/held" has a lease'),
    });
    expect(await copy.get("renamed/held")).toBeUndefined();
    const ended = litectl(argv);
    expect(await arrived("ttl/held", "x")).toMatchObject({ lease: id });
    await source.put("ttl/end", "");
    expect(await ended).toMatchObject({ exitCode: 0 });
  });

  it("exits with the destination's error", async () => {
    await source.put("whole", "x");
    const mirror = start("--prefix=whole", "--no-dest-prefix");
    await tool.end(mirror);
    expect(tool.transcript).toMatchObject([
      { stdout: "", errors: ["Error: etcdserver: key is not provided"], exit: 1 },
    ]);
  });
});

describe("an unresponsive destination", () => {
  it("gets a write again if the connection is lost, both for existing keys and for changes", async () => {
    await using server = await startTestServer();
    await using source = createClient({ endpoints: server.endpoint });
    const { header } = await source.put("lost/1", "x");
    await using stub = await startGrpcStub({ response: null });
    const calls = (method: string): number => stub.headers.filter((one) => one[":path"]?.endsWith(`/${method}`)).length;
    const prefix = Buffer.from("lost/");
    for (const since of [undefined, header.revision]) {
      const before = calls("Txn");
      const writer = createClient({ endpoints: stub.endpoint });
      const mirror = new Mirror(
        { source: toClusterCalls(source), destination: toClusterCalls(writer) },
        { prefix, destPrefix: prefix, since, opsMax: 128 },
      );
      const failed = expect(mirror.run()).rejects.toMatchObject({ code: "ClientClosed" });
      await vi.waitFor(() => expect(calls("Txn")).toBe(before + 1), callMsMax);
      stub.cut();
      await vi.waitFor(() => expect(calls("Txn")).toBe(before + 2), callMsMax);
      await writer.close();
      await failed;
    }
  });

  it("is named in the error after the dial timeout", async () => {
    await using server = await startTestServer();
    const { exitCode, stdout, stderr } = await litectl([
      "make-mirror",
      "127.0.0.1:1",
      `--endpoints=${server.endpoint}`,
      "--dial-timeout=2s",
    ]);
    const [error, log = ""] = stderr.split("\n");
    expect([exitCode, stdout, error]).toEqual([1, "", "Error: context deadline exceeded"]);
    expect(JSON.parse(log)).toMatchObject({ error: expect.stringContaining("127.0.0.1:1") });
  });
});
