/** Tests historical reads and reverts: `--at`, `--rev`, `diff` against an earlier revision, and `revert --prefix`. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, it, onTestFinished } from "vitest";
import { KeyValue } from "../../../proto/gen/etcd/kv.js";
import { fetchEventTimestamps } from "../../../src/cli/output/change-lines.js";
import { timeBetweenWrites } from "../../support/clients/time-between-writes.js";
import { onServers } from "./on-servers.js";

const emptyPair = KeyValue.create();

async function temporaryFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "litectl-past-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  return folder;
}

onServers((server) => {
  const { run, output, jsonLines, pairs } = server;
  const hasTimestamps = () =>
    server.client.revisionAt(new Date()).then(
      () => true,
      () => false,
    );
  /** The store's revision before the changes. */
  let then: string;
  beforeEach(async () => {
    await server.client.put("app/image", "a:1");
    await server.client.put("app/replicas", "7");
    then = `${(await server.client.put("other", "x")).header.revision}`;
    await server.client.put("app/replicas", "99");
    await server.client.delete("app/image");
    await server.client.put("app/new", "y");
  });

  it("diff --rev compares an earlier revision with the current one, key by key", async () => {
    const result = await run("diff", "--rev", then, "--prefix", "app/");
    expect(result).toEqual({
      exitCode: 1,
      stdout: "- app/image\n+ app/new\n~ app/replicas\n3 keys compared: 0 identical, 1 missing, 1 surplus, 1 changed\n",
      stderr: "",
    });
  });

  it("revert and make-mirror refuse a time if their keys were written in its second", async ({ skip }) => {
    if (!(await hasTimestamps())) skip();
    const { revision } = (await server.client.delete("app/new")).header;
    const time = (await server.client.moments("app/new", [revision])).get(revision)?.time ?? new Date(0);
    const at = `--at=@${Math.floor(time.getTime() / 1000)}`;
    const choice = (flag: string) => ({
      exitCode: 1,
      stderr: expect.stringMatching(`, ${flag} ${revision} to include them`) as string,
    });
    expect(await run("revert", "app/new", at)).toMatchObject(choice("--to"));
    expect(await run("revert", "--prefix", "other", "app/", at)).toMatchObject(choice("--to"));
    expect(
      await run("make-mirror", "--dry-run", "--prefix=app/", "--dest-prefix=copy/", at, server.endpoint),
    ).toMatchObject(choice("--rev"));
  });

  it("tree and find read at --rev", async () => {
    expect(await output("tree", "app/", "--rev", then)).toBe("1  app/image\n1  app/replicas\n");
    expect(await output("find", "app/*", "--rev", then)).toBe("app/image\napp/replicas\n");
  });

  it("revert --prefix supports --dry-run, restores the keys, and deletes newer keys only with --delete-new", async () => {
    expect(await output("revert", "--prefix", "app/", "--to", then, "--dry-run", "--values")).toBe(
      "app/image\n+a:1\napp/new: kept, because it was created after the target revision (use --delete-new to delete it)\n" +
        `app/replicas\n-99\n+7\nDry run: 2 keys restored to revision ${then}, and 0 keys deleted\n`,
    );
    expect(await pairs()).toEqual(["app/new=y", "app/replicas=99", "other=x"]);
    expect(await jsonLines("revert", "--prefix", "app/", "--to", then)).toMatchObject([
      { key: "app/new", outcome: "kept" },
      { key: "app/image", outcome: "written" },
      { key: "app/replicas", outcome: "written" },
    ]);
    expect(await pairs()).toEqual(["app/image=a:1", "app/new=y", "app/replicas=7", "other=x"]);
    const [image, replicas] = await Promise.all([server.revisionOf("app/image"), server.revisionOf("app/replicas")]);
    expect(image).toBe(replicas);
    expect(await output("revert", "--prefix", "app/", "--to", then, "--delete-new", "--values")).toBe(
      `app/new\n-y\nOK, 0 keys restored to revision ${then}, and 1 key deleted\n`,
    );
    expect(await output("revert", "--prefix", "app/", "--to", then)).toBe("No change\n");
  });

  it("revert --prefix uses batches if the keys do not fit in one transaction", async () => {
    const names = Array.from({ length: 150 }, (_, at) => `many/${String(at).padStart(3, "0")}`);
    for (const name of names) await server.client.put(name, "old");
    const full = (await server.client.get("many/149"))?.modRevision ?? 0n;
    await server.client.delete({ prefix: "many/" });
    const result = await output("revert", "--prefix", "many/", "--to", `${full}`);
    expect(result).toMatch(
      /\nOK, 150 keys restored to revision \d+, and 0 keys deleted, in 2 transactions \(not atomic\)\n$/,
    );
    const { kvs } = await server.client.list({ prefix: "many/" });
    expect([kvs.length, new Set(kvs.map(({ modRevision }) => modRevision)).size]).toEqual([150, 2]);
  });

  it("--at finds the revision for a time, or explains why it cannot", async () => {
    const at = (await timeBetweenWrites()).toISOString();
    await server.client.put("app/replicas", "100");
    const get = await run("get", "app/replicas", "--at", at);
    if (await hasTimestamps()) {
      expect(get).toEqual({ exitCode: 0, stdout: "app/replicas\n99\n", stderr: "" });
      await output("revert", "app/replicas", "--at", at);
      expect((await server.client.get("app/replicas"))?.value).toBe("99");
      const early = await run("get", "app/replicas", "--at", "2020-01-01");
      expect(early).toMatchObject({ exitCode: 1, stdout: "" });
      expect(early.stderr).toMatch(
        /^Error: no revision found for 1 January 2020 00:00:00: the earliest available time is /,
      );
    } else {
      const why = "this server does not record revision timestamps (only litecd does): use --rev instead of --at";
      expect(get).toEqual({ exitCode: 1, stdout: "", stderr: `Error: ${why}\n` });
    }
  });

  it("watch events get the server's timestamp, or else the arrival time if they are newer than the watch", async () => {
    const made = async (key: string) => {
      const { revision } = (await server.client.put(key, "z")).header;
      return {
        type: 0 as const,
        kv: { ...emptyPair, key: Buffer.from(key), modRevision: revision },
        prevKv: undefined,
      };
    };
    const events = [await made("app/old"), await made("app/now")];
    const beganAt = events[0]?.kv.modRevision ?? 0n;
    const watched = { key: Buffer.from("app/"), rangeEnd: Buffer.from("app0"), beganAt, options: {} };
    const timestamps = await fetchEventTimestamps(server.client, events, watched);
    const time = expect.any(Date) as Date;
    expect(timestamps).toEqual((await hasTimestamps()) ? [{ time }, { time }] : [{}, { time, seen: true }]);
  });

  it("export --times includes timestamps, and the file can be imported", async () => {
    const plain = await output("export", "--prefix", "app/");
    expect(plain).toMatch(/^\{"format":"litectl-export","format_version":1,/);
    expect(plain).not.toContain("mod_time");
    const dated = await run("export", "--prefix", "app/", "--times");
    if (!(await hasTimestamps())) {
      expect(dated).toMatchObject({
        exitCode: 1,
        stderr: expect.stringContaining("does not record revision timestamps") as string,
      });
      return;
    }
    expect(dated.stdout).toMatch(/"key":"app\/new",.*"mod_time":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"\}/);
    const path = join(await temporaryFolder(), "dated.jsonl");
    await writeFile(path, dated.stdout);
    await server.client.delete({ prefix: "app/" });
    expect(await output("import", path)).toContain("2 keys");
  });

  it("rejects conflicting, invalid or missing --at, --rev and --to values", async () => {
    const both = "`--at` and `--rev` cannot be set at the same time, choose one";
    expect(await run("get", "k", "--at", "10m", "--rev", "3")).toMatchObject({
      exitCode: 128,
      stderr: `Error: ${both}\n`,
    });
    expect(await run("tree", "--at", "soon")).toMatchObject({
      exitCode: 128,
      stderr: expect.stringMatching(/^Error: invalid time "soon" for --at: /) as string,
    });
    expect(await run("get", "k", "--at", "")).toMatchObject({ exitCode: 128, stdout: "" });
    expect(await run("revert", "k")).toMatchObject({
      exitCode: 128,
      stderr: expect.stringMatching(/'revert' needs --to with a revision of 1 or more, or --at with a time/) as string,
    });
    expect(await run("revert", "k", "--to", "2", "--delete-new")).toMatchObject({ exitCode: 128 });
  });
});
