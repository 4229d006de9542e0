/** Tests `--from-snapshot` and `--from-backup`: the commands that read, and the copies that are kept between them. */
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { startTestServer } from "../../../src/server/testing/index.js";
import { BackupWriter, startMs } from "../../support/backup/backup-writer.js";
import { litectl } from "../captured.js";
import { onServers } from "./on-servers.js";

let directory: string;
const path = (...names: string[]): string => join(directory, ...names);
const shelf = (): string => path("temp", `litectl-copies-${process.getuid?.()}`);
const containing = (text: string): string => expect.stringContaining(text) as string;
/** No command may need a cluster. */
const offline = (...argv: string[]) =>
  litectl([...argv, `--temp-dir=${path("temp")}`, `--endpoints=unix://${path("no.sock")}`]);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litectl-copy-"));
  mkdirSync(path("temp"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

onServers((server) => {
  async function save(): Promise<string> {
    expect(await server.run("snapshot", "save", path("a.db"))).toMatchObject({ exitCode: 0 });
    return `--from-snapshot=${path("a.db")}`;
  }

  it("gives the same output from a snapshot as from the cluster, and leaves the file as it is", async () => {
    const { client } = server;
    const first = (await client.put("app/a", "one")).header.revision;
    await client.put("app/a", "two".repeat(1000));
    await client.put("app/gone", "x");
    await client.delete("app/gone");
    await client.put("app/leased", "x", { ttl: 600 });
    const from = await save();
    const content = readFileSync(path("a.db"));
    for (const command of [
      "get --prefix app/",
      `get app/a --rev=${first}`,
      "get --prefix app/ --sort-by=MODIFY --order=DESCEND",
      "find ** --value=two",
      "tree --depth=2 --sizes",
      "history app/a",
      "history app/gone",
      "export --prefix=app/ --format=yaml",
    ]) {
      const argv = command.split(" ");
      expect(await offline(...argv, from), command).toMatchObject({
        exitCode: 0,
        stdout: (await server.run(...argv)).stdout,
      });
    }
    expect((await offline("tree", "app/gone", "--sort=history", "-w=json", from)).stdout).toMatch(
      /"keys":0,.*"changes":2/,
    );
    expect((await offline("history", "--prefix", "app/gone", from)).stdout).toMatch(
      /created app\/gone.*\n.*deleted app\/gone/,
    );
    expect((await offline("export", from)).stdout).toMatch(/"key":"app\/leased".*"lease"/);
    expect([readFileSync(path("a.db")).equals(content), readdirSync(directory)]).toEqual([true, ["a.db", "temp"]]);
  });

  it("compares a snapshot with the cluster, and reverts to it", async () => {
    await server.client.put("a", "old");
    const flags = [await save(), `--temp-dir=${path("temp")}`];
    await server.client.compact((await server.client.put("a", "new")).header.revision);
    expect(await server.run("diff", "--values", ...flags)).toMatchObject({
      exitCode: 1,
      stdout: containing("~ a\n  -old\n  +new\n"),
    });
    expect((await server.run("revert", "--prefix", "a", ...flags)).stdout).toMatch(
      /OK, 1 key restored to revision \d+ of the snapshot/,
    );
    expect(await server.pairs()).toEqual(["a=old"]);
  });

  it("notices that a snapshot was replaced, truncated or damaged", async () => {
    for (const value of ["first value", "other value"]) {
      await server.client.put("a", value);
      expect((await offline("get", "a", await save())).stdout).toBe(`a\n${value}\n`);
    }
    const content = readFileSync(path("a.db"));
    const damaged = Buffer.from(content.toString("latin1").replaceAll("other value", "wrong value"), "latin1");
    for (const bytes of [content.subarray(0, 10_000), damaged, Buffer.from("text")]) {
      writeFileSync(path("a.db"), bytes);
      for (const command of ["get", "history"])
        expect(await offline(command, "a", `--from-snapshot=${path("a.db")}`)).toMatchObject({
          exitCode: 1,
          stdout: "",
        });
    }
  });
});

it("reads the snapshot of a cluster with authentication, without a login", async () => {
  await using server = await startTestServer({ auth: true });
  const login = [`--endpoints=${server.endpoint}`, "--user=root:root"];
  await litectl(["put", "a", "1", ...login]);
  await litectl(["snapshot", "save", path("a.db"), ...login]);
  const { stdout } = await offline("export", "--auth", "--times", `--from-snapshot=${path("a.db")}`, "--user=nobody");
  expect(stdout).toContain('"key":"a"');
  expect(stdout).toContain('"user":"root"');
});

const getOnce = (...argv: string[]) =>
  offline("get", "k", "--print-value-only", `--from-backup=${pathToFileURL(path("backup")).href}`, ...argv);
const get = (...argv: string[]) => getOnce("--keep-copy", ...argv);
const at = (ms: number): string => `--at=${new Date(startMs + ms).toISOString()}`;

async function backUp(recipients: readonly string[] = []): Promise<BackupWriter> {
  const writer = await BackupWriter.open({ path: path("backup"), recipients });
  await writer.snapshot("base");
  for (const [index, value] of ["one", "two", "three"].entries()) writer.mark(10_000 * (index + 1)).put("k", value);
  await writer.ship();
  return writer;
}

describe("--from-backup", () => {
  it("reads any sequence of points correctly, and keeps one private copy", async () => {
    using _ = await backUp();
    const points = {
      "--rev=2": "one",
      "--rev=4": "three",
      "--rev=0": "three",
      [at(15_000)]: "one",
      [at(25_000)]: "two",
    };
    for (const first of Object.keys(points)) {
      for (const flag of Object.keys(points).flatMap((second) => [first, second]))
        expect(await get(flag), `${first} ${flag}`).toMatchObject({
          stdout: `${points[flag]}\n`,
          stderr: containing(`rm -r ${shelf()}\n`),
        });
    }
    expect([readdirSync(path("temp")).length, readdirSync(shelf()).length, statSync(shelf()).mode & 0o777]).toEqual([
      1, 1, 0o700,
    ]);
  });

  it("does not download the snapshot again for the same or a later point", async () => {
    using writer = await backUp();
    await get("--rev=2");
    const objects = readdirSync(path("backup"), { recursive: true, encoding: "utf8" }).map((name) =>
      path("backup", name),
    );
    const snapshot =
      objects.filter((name) => statSync(name).isFile()).toSorted((a, b) => statSync(b).size - statSync(a).size)[0] ??
      "";
    writeFileSync(snapshot, readFileSync(snapshot).fill(0));
    for (const [flag, value] of [
      ["--rev=2", "one"],
      [at(25_000), "two"],
      ["--rev=0", "three"],
    ] as const)
      expect((await get(flag)).stdout).toBe(`${value}\n`);
    writer.mark(40_000).put("k", "four");
    await writer.ship();
    expect((await get()).stdout).toBe("four\n");
    expect(await get("--rev=2")).toMatchObject({ exitCode: 1, stderr: containing("damaged") });
  });

  it("keeps and uses no copy without --keep-copy, and removes old or unrequested copies", async () => {
    using _ = await backUp();
    expect((await getOnce()).stderr).not.toContain("kept");
    expect(readdirSync(path("temp"))).toEqual([]);
    await get("--rev=4");
    for (const name of readdirSync(shelf())) writeFileSync(join(shelf(), name, "state-1.db"), "");
    for (const [name, ageSeconds] of [
      ["requested-old", 3700],
      ["requested-recent", 3500],
      ["0123abcd-litecd-copy-1-abcdef", 0],
    ] as const) {
      mkdirSync(join(shelf(), name));
      utimesSync(join(shelf(), name), 0, Date.now() / 1000 - ageSeconds);
    }
    expect((await getOnce("--rev=4")).stdout).toBe("three\n");
    expect(readdirSync(shelf())).toEqual(["requested-recent"]);
  });

  it("reverts to a whole second only if the keys were not written in it", async () => {
    using writer = await backUp();
    await writer.mark(40_300).put("other", "x").mark(50_000).put("k", "five").ship();
    await using server = await startTestServer();
    const from = [`--from-backup=${pathToFileURL(path("backup")).href}`, `--timeline=${writer.options.timeline}`];
    const revert = (seconds: number) =>
      litectl(["revert", "k", `--at=@${startMs / 1000 + seconds}`, ...from, `--endpoints=${server.endpoint}`]);
    expect(await revert(30)).toMatchObject({ exitCode: 1, stderr: containing("--to 3 to leave them out, --to 4") });
    expect(await revert(40)).toMatchObject({ exitCode: 0 });
    expect(await litectl(["get", "k", `--endpoints=${server.endpoint}`])).toMatchObject({ stdout: "k\nthree\n" });
  });

  it("serves a kept copy only with the identity that decrypted it", async () => {
    const identity = await generateIdentity();
    writeFileSync(path("key.txt"), identity);
    using _ = await backUp([await identityToRecipient(identity)]);
    expect(await get("--rev=2", `--identity=${path("key.txt")}`)).toMatchObject({ stdout: "one\n" });
    for (const flag of ["--rev=2", "--rev=3"]) expect(await get(flag)).toMatchObject({ exitCode: 1, stdout: "" });
  });

  it("refuses a folder that other users can read", async () => {
    using _ = await backUp();
    mkdirSync(shelf());
    chmodSync(shelf(), 0o755);
    expect(await get()).toMatchObject({ exitCode: 1, stderr: containing("is not a private folder") });
    expect(await getOnce()).toMatchObject({ exitCode: 0 });
    expect([readdirSync(path("temp")).length, readdirSync(shelf())]).toEqual([1, []]);
  });
});

it.each([
  ["get a --from-snapshot=", "--from-snapshot is empty"],
  ["get a --from-snapshot=a --from-backup=b", "`--from-snapshot` and `--from-backup` cannot be set"],
  ["get a --from-snapshot=a --identity=b", "--identity requires --from-backup"],
  ["get a --from-snapshot=s3://bucket", "a URL needs --from-backup"],
  ["history a --from-snapshot=a --rev=2", "--rev requires --from-backup"],
  ["console --from-snapshot=a --write", "a snapshot or backup can only be read"],
])("rejects %s", async (line, message) => {
  expect(await offline(...line.split(" "))).toMatchObject({ exitCode: 128, stderr: containing(`Error: ${message}`) });
});
