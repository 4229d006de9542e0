/** The event loop of a member never waits for the disk. Here an fsync takes an hour, so any such wait hangs the test. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { Code } from "../../../../proto/status.js";
import { rawClient } from "../../../support/clients/raw-client.js";
import { litecd, Member } from "../../../support/member.js";
import { isInstalled } from "../../../support/programs.js";
import { compiler, SlowDisk } from "../../../support/slow-disk.js";
import { hourMs } from "../../../support/timing.js";

const canPreload = process.platform === "linux" && isInstalled(compiler);
const key = Buffer.from("k");

describe.skipIf(!canPreload)("a member", () => {
  let disk: SlowDisk;
  beforeAll(async () => {
    disk = await SlowDisk.create();
  });
  afterAll(() => disk.dispose());

  async function startBlocked(threads: "all" | "main") {
    const member = await Member.create(disk.wrap(litecd), ["--snapshot-count=100", "--snapshot-catchup-entries=5"]);
    const client = rawClient(member.endpoint);
    onTestFinished(async () => {
      client.close();
      await member.end("SIGKILL");
      await member[Symbol.asyncDispose]();
    });
    await member.start();
    await client.put({ key });
    await disk.delay(member.pid!, hourMs, threads);
    return client;
  }

  it("serves serializable reads while a write waits for fsync", async () => {
    const client = await startBlocked("all");
    await expect(client.put({ key }, { timeoutMs: 500 })).rejects.toMatchObject({ code: Code.DEADLINE_EXCEEDED });
    expect((await client.range({ key, serializable: true })).kvs).toMatchObject([{ version: 1n }]);
  });

  it("does not fsync on the main thread for writes, snapshots or defragmentation", async () => {
    const client = await startBlocked("main");
    const write = () => Promise.all(Array.from({ length: 200 }, () => client.put({ key })));
    await write();
    const [snapshot] = await Promise.all([client.snapshot().ended(30_000), write()]);
    expect(snapshot.code).toBe(Code.OK);
    await Promise.all([client.defragment(), write()]);
    expect((await client.range({ key })).kvs).toMatchObject([{ version: 601n }]);
  });
});
