/** What is particular to a store in a directory: modes, temporary files, missing mounts and a file system that hangs. */
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import type * as Fs from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterEach, describe, expect, it, vi } from "vitest";
import { openStore } from "../../../src/backup/store/open.js";
import type { StoreOptions } from "../../../src/backup/store/types.js";
import { collect, concat, inChunks, mebibyte, scratchDirectory, signal } from "./streams.js";

/** Runs before each call, and may delay it or make it fail. */
const disk = vi.hoisted(() => ({
  before: undefined as ((call: string) => Promise<void> | void) | undefined,
  device: 0,
  isLarge: false,
}));

function observe<A extends unknown[], R>(name: string, call: (...args: A) => Promise<R>): (...args: A) => Promise<R> {
  return async (...args) => {
    await disk.before?.(name);
    return await call(...args);
  };
}

vi.mock("node:fs/promises", async (importOriginal) => {
  const fs = await importOriginal<typeof Fs>();
  const open = async (...args: Parameters<typeof fs.open>): Promise<Fs.FileHandle> => {
    const file = await fs.open(...args);
    const sync = observe("sync", file.sync.bind(file));
    return Object.assign(file, { sync, datasync: observe("datasync", file.datasync.bind(file)) });
  };
  const stat = async (path: string) =>
    Object.assign(await fs.stat(path), { dev: disk.device }, disk.isLarge ? { size: 2 ** 30 } : {});
  return {
    ...fs,
    open: observe("open", open),
    readdir: observe("readdir", fs.readdir),
    rename: observe("rename", fs.rename),
    stat,
  };
});

afterEach(() => {
  disk.isLarge = false;
  disk.before = undefined;
});

const data = Buffer.from("data");

async function setUp(options: Partial<StoreOptions> = {}, path = "store") {
  const root = join(scratchDirectory(), path);
  return { root, store: await openStore(pathToFileURL(root).href, { env: {}, ...options }) };
}

function failOnce(call: string, code: string): void {
  disk.before = (name) => {
    if (name !== call) return;
    disk.before = undefined;
    throw Object.assign(new Error(code), { code, syscall: call });
  };
}

describe("a store in a directory", () => {
  it("creates private files and folders", async () => {
    const { root, store } = await setUp();
    await store.put("a/b", data, signal);
    expect(["", "a", "a/b"].map((name) => statSync(join(root, name)).mode & 0o777)).toEqual([0o700, 0o700, 0o600]);
  });

  it("syncs a large file in steps, and the folder after the rename", async () => {
    const { store } = await setUp();
    await store.put("first", data, signal);
    const calls: string[] = [];
    disk.before = (name) => void calls.push(name);
    await store.put("big", Buffer.alloc(9 * mebibyte), signal);
    expect(calls).toEqual(["open", "datasync", "datasync", "sync", "rename", "open", "sync"]);
  });

  it("neither creates a missing parent of its root nor lists it as empty", async () => {
    const { root, store } = await setUp({}, "mount/store");
    await expect(store.folders("", signal)).rejects.toThrow("mount does not exist");
    await expect(store.put("a", data, signal)).rejects.toMatchObject({
      kind: "refused",
      message: expect.stringMatching(/mount does not exist; create it, or mount its volume$/),
    });
    expect(existsSync(join(root, ".."))).toBe(false);
  });

  it("does not write into the empty mount point of a volume that was unmounted", async () => {
    const { root, store } = await setUp();
    await store.put("a/1", data, signal);
    rmSync(root, { recursive: true });
    disk.device++;
    await expect(store.put("a/2", data, signal)).rejects.toThrow("is no longer mounted");
    // Nor do its objects count as deleted.
    await expect(collect(store.list("a/", { signal }))).rejects.toThrow("is no longer mounted");
    await expect(collect(store.get("a/1", signal))).rejects.toThrow("is no longer mounted");
    // A network volume may return with another device number.
    mkdirSync(join(root, "a"), { recursive: true });
    await store.put("b/2", data, signal);
  });

  it("reports a file in place of its root", async () => {
    const { root, store } = await setUp();
    writeFileSync(root, "");
    await expect(collect(store.list("", { signal }))).rejects.toThrow("not a directory");
  });

  it("retries a temporary error but not a full disk, and leaves no temporary file", async () => {
    const { root, store } = await setUp();
    await store.put("a", data, signal);
    failOnce("sync", "EIO");
    await store.put("b", data, signal);
    failOnce("open", "ESTALE");
    expect(await concat(store.get("b", signal))).toEqual(data);
    failOnce("sync", "ENOSPC");
    await expect(store.upload("c", inChunks(data), { sizeBytesMax: 4, signal })).rejects.toMatchObject({
      kind: "refused",
      message: `cannot write ${store.url}/c: no space left on device`,
    });
    expect(readdirSync(root)).toEqual(["a", "b"]);
  });

  it("hides the temporary files of killed writers, and discards the old ones", async () => {
    const { root, store } = await setUp();
    await store.put("a", data, signal);
    for (const name of [".upload-1000-ab.tmp", ".upload-3000-cd.tmp"]) writeFileSync(join(root, name), "");
    expect(await collect(store.list("", { signal }))).toMatchObject([{ name: "a" }]);
    await store.discardUnfinished("", 2000, signal);
    expect(readdirSync(root)).toEqual([".upload-3000-cd.tmp", "a"]);
  });

  it("lists a large folder without reading it on the main thread", async () => {
    const { root, store } = await setUp();
    const names = Array.from({ length: 130 }, (_, index) => `é\n${1000 + index}`);
    mkdirSync(root);
    for (const name of [...names.toReversed(), ".upload-1-ab.tmp"]) writeFileSync(join(root, name), "");
    disk.isLarge = true;
    failOnce("readdir", "EACCES");
    const list = async (after: string) => (await collect(store.list("", { after, signal }))).map(({ name }) => name);
    expect(await list("")).toEqual(names);
    expect(await list("é\n1127")).toEqual(names.slice(128));
    expect(await list("é\n1129")).toEqual([]);
    rmSync(root, { recursive: true });
    writeFileSync(root, "");
    await expect(list("")).rejects.toMatchObject({
      kind: "refused",
      message: expect.stringContaining("not a directory"),
    });
  });

  it.each(["open", "sync"])("blocks at most two threads while %s hangs, and cleans up afterwards", async (call) => {
    const { root, store } = await setUp({ stallMs: 200, retryMs: 0 });
    mkdirSync(root);
    const hanging: (() => void)[] = [];
    disk.before = (name) => (name === call ? new Promise((resolve) => hanging.push(resolve)) : undefined);
    const controller = new AbortController();
    const aborted = store.put("a", data, controller.signal).catch((error: unknown) => error);
    await expect.poll(() => hanging).toHaveLength(1);
    controller.abort("stop");
    expect(await aborted).toBe("stop");
    const stalled = { kind: "unavailable", message: expect.stringContaining("the file system did not respond") };
    await Promise.all(
      ["b", "c", "d"].map((name) => expect(store.put(name, data, signal)).rejects.toMatchObject(stalled)),
    );
    await expect(store.folders("", signal)).rejects.toMatchObject(stalled);
    expect(hanging).toHaveLength(2);
    disk.before = undefined;
    for (const resume of hanging) resume();
    await expect.poll(() => store.put("e", data, signal).then(() => readdirSync(root))).toEqual(["e"]);
  });
});
