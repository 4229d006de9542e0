/** Directories and ports of a development cluster. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import type { DevConfig } from "../../../src/server/config/config.js";
import { createLayout } from "../../../src/server/dev/layout.js";

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-layout-"));
});

afterEach(() => rmSync(directory, { recursive: true, force: true }));

function config(more: Partial<DevConfig> = {}): DevConfig {
  return { memberCount: 3, portBase: 0, dataDir: join(directory, "kept"), memberFlags: [], ...more };
}

const free = async (): Promise<boolean> => false;

it("gives each member its own ports and a data directory under a temporary directory", async () => {
  const layout = await createLayout(config({ dataDir: undefined }));
  try {
    const { members } = layout;
    expect(layout.persistent).toBe(false);
    expect(existsSync(layout.directory)).toBe(true);
    expect(new Set(members.flatMap(({ clientUrl, peerUrl }) => [clientUrl, peerUrl])).size).toBe(6);
    expect(members.map(({ name, dataDir }) => [name, dataDir])).toEqual(
      ["m1", "m2", "m3"].map((name) => [name, join(layout.directory, name)]),
    );
  } finally {
    rmSync(layout.directory, { recursive: true, force: true });
  }
});

it("assigns consecutive ports starting at --dev-port", async () => {
  const { members } = await createLayout(config({ memberCount: 2, portBase: 4000 }), free);
  expect(members.map(({ clientUrl, peerUrl }) => [clientUrl, peerUrl])).toEqual([
    ["http://127.0.0.1:4000", "http://127.0.0.1:4001"],
    ["http://127.0.0.1:4002", "http://127.0.0.1:4003"],
  ]);
});

it("reuses the saved ports of a persistent data directory", async () => {
  const first = await createLayout(config());
  expect(await createLayout(config())).toEqual(first);
});

it("rejects ports that are in use, suggests the right flag, and leaves no files", async () => {
  const other = createServer();
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  const { port } = other.address() as AddressInfo;
  try {
    await expect(createLayout(config({ memberCount: 1, portBase: port }))).rejects.toThrow(
      `port ${port} is in use (this cluster may already be running): stop the program that uses the port, or choose other ports with --dev-port`,
    );
    expect(readdirSync(join(directory, "kept"))).toEqual([]);
    await createLayout(config({ memberCount: 1, portBase: port }), free);
    await expect(createLayout(config({ memberCount: 1 }))).rejects.toThrow(/use another directory with --data-dir$/);
  } finally {
    other.close();
  }
});

it("rejects a directory that holds a different cluster or an invalid dev.json", async () => {
  await createLayout(config({ portBase: 4000 }), free);
  await expect(createLayout(config({ memberCount: 5 }))).rejects.toThrow(/\b3\b.*--dev\b.*\b5\b/);
  await expect(createLayout(config({ portBase: 5000 }))).rejects.toThrow(/4000.*--dev-port.*5000/);
  writeFileSync(join(directory, "kept", "dev.json"), "{}");
  await expect(createLayout(config())).rejects.toThrow("dev.json");
});

it("rejects a file, and rejects a single member's data directory without changing it", async () => {
  writeFileSync(join(directory, "file"), "");
  for (const path of ["file", "file/x"]) {
    await expect(createLayout(config({ dataDir: join(directory, path) }))).rejects.toThrow(
      /part of the path is a file$/,
    );
  }
  mkdirSync(join(directory, "one", "member"), { recursive: true });
  await expect(createLayout(config({ dataDir: join(directory, "one") }))).rejects.toThrow(
    /the data directory of a regular member/,
  );
  expect(readdirSync(join(directory, "one"))).toEqual(["member"]);
});
