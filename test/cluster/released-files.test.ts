/**
 * One data directory is used in turn by a released version and by the current version. Released versions know nothing of a lagging key
 * index, so they must either find the index complete or refuse the file.
 */
import { execFile } from "node:child_process";
import { copyFile, mkdtemp } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import BetterSqlite3 from "better-sqlite3";
import { beforeAll, describe, expect, it, vi } from "vitest";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { readStoredState, stateFilePath } from "../support/files/state-file.js";
import { litecd, litectl, Member, type Program } from "../support/member.js";
import { buildReleasedVersion, hasReleasedCommits, wholeSecondsCommit } from "./released-version.js";
import { polling, start } from "./rolling-upgrade.js";

const flags = ["--unsafe-no-fsync", "--downgrade-check-time=200ms"];

/** A single member, and the keys that it must have. */
class Store implements AsyncDisposable {
  readonly member: Member;
  readonly #expected = new Map<string, string>();
  #writes = 0;

  constructor(member: Member) {
    this.member = member;
  }

  /** Starts `program`, checks all keys, and then creates, overwrites and deletes some. */
  async run(program: Program, prepare?: (client: EtcdClient) => Promise<void>): Promise<void> {
    this.member.program = program;
    await start(this.member);
    await using client = createClient({ endpoints: this.member.endpoint, timeoutMs: polling.timeout });
    const { kvs } = await client.list({ prefix: "key/" });
    expect(new Map(kvs.map(({ key, value }) => [key, value]))).toEqual(this.#expected);
    await prepare?.(client);
    await this.#change(client);
    if (program === litecd) await vi.waitUntil(() => this.#change(client).then(() => this.isLagging), polling);
  }

  get isLagging(): boolean {
    return readStoredState(this.member).isLagging;
  }

  async stop(): Promise<void> {
    expect(await this.member.end("SIGTERM")).toBe(0);
  }

  async #change(client: EtcdClient): Promise<void> {
    const value = String((this.#writes += 1));
    for (const key of ["key/overwritten", `key/created/${value}`, `key/deleted/${value}`]) {
      await client.put(key, value);
      this.#expected.set(key, value);
    }
    const previous = `key/deleted/${this.#writes - 1}`;
    await client.delete(previous);
    this.#expected.delete(previous);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.member.dispose();
  }
}

function countStagedKeys(member: Member): unknown {
  const database = new BetterSqlite3(stateFilePath(member), { readonly: true });
  try {
    return database.prepare("SELECT count(*) FROM young").pluck().get();
  } finally {
    database.close();
  }
}

async function enableDowngrade({ maintenance }: EtcdClient): Promise<void> {
  await vi.waitFor(async () => {
    // The previous downgrade is still in progress if the released version was stopped before it could complete it.
    if ((await maintenance.status()).downgradeTo === undefined) await maintenance.downgrade.enable("3.6");
  }, polling);
  await vi.waitFor(async () => expect((await maintenance.status()).storageVersion).toBe("3.6.0"), polling);
}

describe.skipIf(!hasReleasedCommits)("A release without a lagging index", { timeout: 300_000 }, () => {
  let released: Program;

  beforeAll(async () => {
    released = await buildReleasedVersion(wholeSecondsCommit);
  }, 300_000);

  /** Runs the current version and kills it. The released version must then refuse to start. */
  async function killAndExpectRefusal(store: Store): Promise<void> {
    const { member } = store;
    await store.run(litecd, enableDowngrade);
    await member.end("SIGKILL");
    expect(store.isLagging).toBe(true);
    member.program = released;
    member.launch();
    // The release opens raft.db first, and refuses its small pages. It must also refuse the state file by itself.
    expect(await member.gone()).toBe(70);
    expect(member.log).toContain("page_size is not 4096");
    const copy = join(await mkdtemp(join(member.directory, "copy-")), "state.db");
    for (const suffix of ["", "-wal"]) await copyFile(stateFilePath(member) + suffix, copy + suffix);
    const releasedCli = released.args.map((file) => join(dirname(file), "litectl.js"));
    const hashing = promisify(execFile)(released.command, [...releasedCli, "utl", "hashkv", copy]);
    await expect(hashing).rejects.toThrow("has schema version 1005");
  }

  it("opens the files after a clean stop, and after a kill only once they are repaired", async () => {
    await using store = new Store(await Member.create(released, flags));
    await store.run(released);
    await store.member.end("SIGKILL");
    await store.run(litecd, enableDowngrade);
    await store.stop();
    await store.run(released);
    await store.stop();

    await killAndExpectRefusal(store);
    const migrate = ["utl", "migrate", "--data-dir", store.member.dataDir, "--target-version", "3.6"];
    await promisify(execFile)(litectl.command, [...litectl.args, ...migrate]);
    await store.run(released);
    await store.stop();

    await killAndExpectRefusal(store);
    await store.run(litecd, enableDowngrade);
    await store.stop();
    await store.run(released);
  });

  it("leaves keys in its staging table, which the current version takes over", async () => {
    await using store = new Store(await Member.create(released, flags));
    // The release stages new keys once the store has 64 MiB.
    await store.run(released, async (client) => {
      for (let n = 0; n < 70; n += 1) await client.put(`ballast/${n}`, "x".repeat(2 ** 20));
    });
    await store.stop();
    await store.run(released);
    await store.stop();
    expect(countStagedKeys(store.member)).toBeGreaterThan(0);
    await store.run(litecd, enableDowngrade);
    await store.stop();
    expect(countStagedKeys(store.member)).toBe(0);
    await store.run(released);
  });
});
