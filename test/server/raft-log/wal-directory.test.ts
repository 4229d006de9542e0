/**
 * Tests of --wal-dir, which puts the Raft log on a separate disk: where the log is stored, how it is found, and the errors for a wrong
 * location.
 */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { defragDirectory, hashKvAt } from "../../../src/server/offline/index.js";
import { startServerWith } from "../../../src/server/server.js";
import { configOf } from "../config/parse.js";

let directory: string;
const at = (...names: string[]): string => join(directory, ...names);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-wal-dir-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function onFatal(error: unknown): void {
  throw error;
}

/** Starts a member on `data`, puts each key in `write`, and stops the member. Resolves to all keys in the store. */
async function run(walDir: string | undefined, { data = "data", write = [] as readonly string[] } = {}) {
  const urls = "--listen-client-urls=http://127.0.0.1:0 --advertise-client-urls=http://127.0.0.1:0";
  const wal = walDir === undefined ? "" : `--wal-dir=${at(walDir)}`;
  const config = configOf(`--data-dir=${at(data)} ${urls} --listen-peer-urls=http://127.0.0.1:0 ${wal}`);
  const server = await startServerWith({ config, logger: silentLogger, onFatal }, "inline");
  try {
    await using client = createClient({ endpoints: server.clientUrls });
    for (const key of write) await client.put(key, "v");
    return (await client.list({ all: true })).kvs.map(({ key }) => key);
  } finally {
    await server.close();
  }
}

describe("--wal-dir", () => {
  it("contains only the log, is accessible only to its owner, and is linked from the data directory", async () => {
    expect(await run("wal/deep", { write: ["a"] })).toEqual(["a"]);
    expect(readdirSync(at("wal/deep"))).toEqual(["raft.db"]);
    expect(["wal", "wal/deep", "wal/deep/raft.db"].map((name) => statSync(at(name)).mode & 0o777)).toEqual([
      0o700, 0o700, 0o600,
    ]);
    expect(readdirSync(at("data/member")).toSorted()).toEqual([
      "files.identity",
      "files.stamp",
      "raft.db",
      "raft.sentinel",
      "state-1.db",
    ]);
    // The log is found with the flag, without it, and by the offline commands.
    expect(await run("wal/deep", { write: ["b"] })).toEqual(["a", "b"]);
    expect(await run(undefined)).toEqual(["a", "b"]);
    const before = await hashKvAt(at("data"), 0);
    await defragDirectory(at("data"), { waitMs: 0 });
    expect(await hashKvAt(at("data"), 0)).toEqual(before);
    expect(readdirSync(at("wal/deep"))).toEqual(["raft.db"]);
  });

  it("is rejected if the log is elsewhere, and accepted once the log has been moved there", async () => {
    await run(undefined, { write: ["a"] });
    await expect(run("wal")).rejects.toMatchObject({
      reason: "misplacedLog",
      message: expect.stringMatching(
        /data\/member, not in --wal-dir .*\/wal: stop the member, then move raft.db/,
      ) as string,
    });
    expect(existsSync(at("wal"))).toBe(false);
    mkdirSync(at("wal"));
    renameSync(at("data/member/raft.db"), at("wal/raft.db"));
    expect(await run("wal", { write: ["b"] })).toEqual(["a", "b"]);
    await expect(run("other")).rejects.toThrow(/this member's Raft log is in .*\/wal, not in --wal-dir .*\/other/);
    renameSync(at("wal"), at("other"));
    expect(await run("other")).toEqual(["a", "b"]);
  });

  it("fails the start without creating anything if it is missing, as when its disk is not mounted", async () => {
    await run("wal", { write: ["a"] });
    renameSync(at("wal"), at("unmounted"));
    for (const walDir of ["wal", undefined]) {
      await expect(run(walDir)).rejects.toThrow(
        /log was not found at .*\/wal\/raft.db; check that its disk is mounted/,
      );
    }
    expect(existsSync(at("wal"))).toBe(false);
    renameSync(at("unmounted"), at("wal"));
    expect(await run("wal")).toEqual(["a"]);
  });

  it("is rejected if it belongs to another member", async () => {
    await run("wal", { write: ["a"] });
    await expect(run("wal", { data: "second" })).rejects.toThrow(/wal\/raft.db belongs to another member/);
  });
});
