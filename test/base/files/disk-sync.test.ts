/** With Bun on macOS every sync is followed by F_FULLFSYNC. The runtime's FFI is replaced, so that this runs on any system. */
import { mkdtempSync, rmSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";

let file: FileHandle;
beforeEach(async () => {
  const folder = mkdtempSync(join(tmpdir(), "litecd-sync-"));
  file = await open(join(folder, "file"), "w");
  return async () => {
    await file.close();
    rmSync(folder, { recursive: true });
  };
});

function override(target: object, name: string, value: unknown): void {
  const before = Object.getOwnPropertyDescriptor(target, name);
  Object.defineProperty(target, name, { value, configurable: true });
  onTestFinished(() => {
    if (before === undefined) Reflect.deleteProperty(target, name);
    else Object.defineProperty(target, name, before);
  });
}

/** Reloads the module on a fake runtime whose fcntl fails with each of `errors` and then succeeds. */
async function load(platform: string, bun: string | undefined, errors: number[] = []) {
  vi.resetModules();
  const module = await import("../../../src/base/files/disk-sync.js");
  let errno = 0;
  const fcntl = vi.fn<(descriptor: number, command: number) => number>(() => {
    errno = errors.shift() ?? 0;
    return errno === 0 ? 0 : -1;
  });
  const ffi = { dlopen: () => ({ symbols: { fcntl, __error: () => 1 } }), read: { i32: () => errno } };
  override(process, "platform", platform);
  override(process.versions, "bun", bun);
  override(process, "getBuiltinModule", () => ffi);
  return { module, fcntl };
}

type Module = Awaited<ReturnType<typeof load>>["module"];

const syncs: Readonly<Record<string, (module: Module) => Promise<void>>> = {
  syncDescriptor: async (module) => module.syncDescriptor(file.fd),
  syncData: async (module) => module.syncData(file.fd),
  syncDataAsync: (module) => promisify(module.syncDataAsync)(file.fd),
  syncHandle: (module) => module.syncHandle(file),
};

describe.each(Object.entries(syncs))("%s", (_, sync) => {
  it("issues F_FULLFSYNC with Bun on macOS, and retries if it is interrupted", async () => {
    const { module, fcntl } = await load("darwin", "1.5.0", [constants.errno.EINTR]);
    await sync(module);
    expect(fcntl.mock.calls).toEqual([
      [file.fd, 51],
      [file.fd, 51],
    ]);
  });

  it("fails if the drive's cache cannot be flushed", async () => {
    const { module } = await load("darwin", "1.5.0", [constants.errno.EIO]);
    await expect(sync(module)).rejects.toMatchObject({ code: "EIO", syscall: "fcntl" });
  });

  it("succeeds on a file system without F_FULLFSYNC", async () => {
    const { module } = await load("darwin", "1.5.0", [constants.errno.ENOTSUP]);
    await expect(sync(module)).resolves.toBeUndefined();
  });

  it.each([
    ["darwin", undefined],
    ["linux", "1.5.0"],
  ])("leaves the flush to the runtime on %s with Bun %s", async (platform, bun) => {
    const { module, fcntl } = await load(platform, bun);
    await sync(module);
    expect(fcntl).not.toHaveBeenCalled();
  });
});
