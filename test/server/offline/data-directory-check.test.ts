/**
 * Tests of unusable data directories: an etcd data directory, a file, or a subdirectory of a data directory. The error must say how to
 * proceed, and that advice must work.
 */
import { execFileSync } from "node:child_process";
import { closeSync, mkdirSync, mkdtempSync, openSync, readdirSync, rmSync, writeFileSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { type RunningServer, startServerWith } from "../../../src/server/server.js";
import { BboltPages } from "../../support/files/bbolt-file.js";
import { etcdIn, inShell, litecd, litectl, Member } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { configOf } from "../config/parse.js";

let directory: string;
const at = (...names: string[]): string => join(directory, ...names);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-place-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function onFatal(error: unknown): void {
  throw error;
}

function start(flags: string): Promise<RunningServer> {
  const urls = "--listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0";
  const config = configOf(`${urls} --listen-peer-urls=http://127.0.0.1:0 ${flags}`);
  return startServerWith({ config, logger: silentLogger, onFatal }, "inline");
}

/** Starts a server that must fail without changing any file, and returns the error message. */
async function refusal(flags: string): Promise<string> {
  const before = readdirSync(directory, { recursive: true });
  const error = await start(flags).then(
    async (server) => server.close().then(() => new Error("the server started unexpectedly")),
    (cause: unknown) => cause as Error,
  );
  expect(readdirSync(directory, { recursive: true })).toEqual(before);
  return error.message;
}

/** Creates a minimal etcd data directory. */
function etcdDirectory(name: string): void {
  mkdirSync(at(name, "member", "snap"), { recursive: true });
  mkdirSync(at(name, "member", "wal"));
  const pages = new BboltPages();
  writeFileSync(at(name, "member", "snap", "db"), pages.file(pages.leaf([])));
  writeFileSync(at(name, "member", "wal", "0000000000000000-0000000000000000.wal"), "");
}

describe("an etcd data directory", () => {
  it("is recognized from any of its subdirectories, and is not modified", async () => {
    etcdDirectory("e");
    for (const inside of ["e", "e/member", "e/member/snap"]) {
      const message = await refusal(`--data-dir=${at(inside)} --auto-tls`);
      expect(message).toContain(`${at(inside)} is an etcd data directory`);
      expect(message).toContain(`: litectl snapshot restore ${at("e/member/snap/db")} --skip-hash-check --data-dir `);
    }
    rmSync(at("e", "member", "snap", "db"));
    expect(await refusal(`--data-dir=${at("e")}`)).toMatch(/contains only a WAL: .*`etcdctl snapshot save`/);
  });

  it("is reported with a shell-quoted restore command that has this member's flags", async () => {
    etcdDirectory("e");
    const clusterFlags =
      "--initial-cluster=a=http://h:1,a=http://h:2,b=http://i:1 --initial-advertise-peer-urls=http://h:1,http://h:2";
    const flags = `--name=a ${clusterFlags} --initial-cluster-token=it's --wal-dir=${at("w")}`;
    const message = await refusal(`--data-dir=${at("e")} ${flags}`);
    const directoryFlags = `--data-dir ${at("e.litecd")} --wal-dir ${at("w.litecd")}`;
    const identity =
      "--initial-cluster a=http://h:1,a=http://h:2,b=http://i:1 --initial-advertise-peer-urls http://h:1,http://h:2";
    expect(message).toContain(`${directoryFlags} --name a ${identity} --initial-cluster-token 'it'\\''s'; `);
    expect(message).toMatch(/Repeat for every member, using a copy of the same file\.$/);
  });

  it("is also rejected as --wal-dir", async () => {
    etcdDirectory("e");
    expect(await refusal(`--data-dir=${at("d")} --wal-dir=${at("e/member/wal")}`)).toMatch(/contains an etcd WAL/);
  });

  it("is migrated by running the suggested command verbatim", async () => {
    await using member = await Member.create(etcdIn(realEtcdDirectory));
    await member.start();
    {
      await using client = createClient({ endpoints: member.endpoint });
      await client.put("colour", "blue");
      await client.put("colour", "green");
    }
    await member.end("SIGTERM");
    member.program = litecd;
    member.launch();
    expect(await member.gone()).toBe(1);
    const { error = "" } = JSON.parse(member.log.trim().split("\n").at(-1) ?? "{}") as { error?: string };
    const [, command = "", flags = ""] = /: (litectl .*); then start litecd with (.*)\.$/.exec(error) ?? [];
    execFileSync("sh", ["-c", `litectl() { ${inShell(litectl)} "$@"; }\n${command}`], { stdio: "pipe" });
    await member.start(flags.split(" "));
    await using client = createClient({ endpoints: member.endpoint });
    expect(await client.get("colour")).toMatchObject({ version: 2, modRevision: 3n });
    expect((await client.cluster.members()).map(({ peerUrls }) => peerUrls)).toEqual([[member.peerUrl]]);
  });
});

describe("a file", () => {
  it("is rejected as a directory and as the parent of a directory", async () => {
    writeFileSync(at("f"), "text");
    expect(await refusal(`--data-dir=${at("f")}`)).toBe(
      `--data-dir ${at("f")} cannot be a directory: ${at("f")} is a file`,
    );
    expect(await refusal(`--data-dir=${at("f/x/y")} --auto-tls`)).toMatch(
      /\/f\/x\/y cannot be a directory: .*\/f is a file$/,
    );
    expect(await refusal(`--data-dir=${at("d")} --wal-dir=${at("f")}`)).toMatch(/^--wal-dir .*\/f is a file$/);
  });

  it("is recognized if it is a snapshot, with the command to restore it", async () => {
    const server = await start(`--data-dir=${at("d")}`);
    await using client = createClient({ endpoints: server.clientUrls });
    await client.maintenance.snapshot().save(at("s.db"));
    await server.close();
    const expectedAdvice = (name: string, check = ""): string =>
      `${at(name)} is a snapshot, not a directory. To migrate its keys, run: ` +
      `litectl snapshot restore ${at(name)} ${check}--data-dir ${at(`${name}.litecd`)}`;
    expect(await refusal(`--data-dir=${at("s.db")}`)).toContain(expectedAdvice("s.db"));
    etcdDirectory("e");
    expect(await refusal(`--data-dir=${at("e/member/snap/db")}`)).toContain(
      expectedAdvice("e/member/snap/db", "--skip-hash-check "),
    );
    expect(await refusal(`--data-dir=${at("d/member/raft.db")}`)).toMatch(/raft\.db is a file$/);
  });
});

describe("a litecd data directory", () => {
  it("is not bootstrapped again if --data-dir points inside it", async () => {
    await (await start(`--data-dir=${at("d")}`)).close();
    expect(await refusal(`--data-dir=${at("d/member")}`)).toBe(
      `${at("d/member")} is inside a data directory; use --data-dir ${at("d")}`,
    );
  });

  it.each(["raft.db", "state-1.db"])("whose %s has a newer schema is rejected with advice", async (name) => {
    await (await start(`--data-dir=${at("d")}`)).close();
    const file = openSync(at("d/member", name), "r+");
    // SQLite's user_version, which holds the schema version.
    writeSync(file, Buffer.of(0, 0, 0, 99), 0, 4, 60);
    closeSync(file);
    const message = await start(`--data-dir=${at("d")}`).then(String, (error: Error) => error.message);
    expect(message).toMatch(
      /has schema version 99, but this litecd supports only versions up to \d: upgrade litecd, or /,
    );
  });
});
