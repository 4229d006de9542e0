/** Large deleted files are freed in steps, and files that are still in use are not truncated. Needs `dist`. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import { snapshotFilesIn } from "../../../src/server/replica/snapshots/snapshot-files.js";
import type { StateImage } from "../../../src/server/workers/runner-interfaces.js";
import { appendAndApply, close, newDirectory, openDurable, puts, report } from "./runner-fixture.js";

vi.mock("node:fs", { spy: true });

const mebibyte = 1024 * 1024;
let dir: string;

beforeEach(() => {
  const directory = newDirectory();
  ({ dir } = directory);
  fs.mkdirSync(dir);
  return () => directory.remove();
});
afterEach(() => void vi.clearAllMocks());

/** The sizes to which files were truncated, in whole MiB. */
function truncations(): number[] {
  return vi.mocked(fs.ftruncate).mock.calls.map(([, bytes]) => Math.floor(Number(bytes) / mebibyte));
}

function createCopy(): string {
  const path = join(dir, "state-2.db");
  fs.writeFileSync(path, Buffer.alloc(4 * mebibyte));
  return path;
}

it("frees a removed copy 1 MiB at a time", async () => {
  createCopy();
  const files = snapshotFilesIn(dir, silentLogger);
  files.remove("state-2.db");
  await vi.waitFor(() => expect(truncations()).toEqual([3, 2, 1]));
  await files.settled();
  expect(fs.readdirSync(dir)).toEqual([]);
});

it("frees the rest at once when the member stops", async () => {
  createCopy();
  const files = snapshotFilesIn(dir, silentLogger);
  files.remove("state-2.db");
  await files.settled();
  expect([truncations(), fs.readdirSync(dir)]).toEqual([[], []]);
});

it("does not truncate a file that has another hard link", async () => {
  fs.linkSync(createCopy(), join(dir, "link"));
  const files = snapshotFilesIn(dir, silentLogger);
  files.remove("state-2.db");
  await vi.waitFor(() => expect(fs.fstatSync).toHaveBeenCalled());
  await files.settled();
  expect([fs.readdirSync(dir), fs.statSync(join(dir, "link")).size]).toEqual([["link"], 4 * mebibyte]);
});

it("frees a replaced state file in steps, but only after its last snapshot has been read", async () => {
  const onFatal = vi.fn();
  const durable = await openDurable({ mode: "threaded", dir, onFatal });
  onTestFinished(() => close(durable));
  const { state, log } = durable;
  await appendAndApply(durable, puts(2, 9, mebibyte));
  // Releasing a read point moves the WAL's pages to the state file.
  await (await report<StateImage | undefined>((done) => state.holdReadPoint(done)))?.close();
  const image = await report<StateImage | undefined>((done) => state.holdReadPoint(done));
  await report((done) => state.exportTo(join(dir, "state-2.db"), done));
  await report<void>((done) => log.switchStateFile("state-2.db", done));
  await report<void>((done) => state.open("state-2.db", done));
  // The helper thread responds in order, so it has left the old file by now.
  await report((done) => state.hashAll(done));
  await image?.read(new Uint8Array(image.sizeBytes), 0);
  expect(truncations()).toEqual([]);
  await image?.close();
  await vi.waitFor(() => expect(truncations()).toEqual([8, 7, 6, 5, 4, 3, 2, 1, 0]));
  expect(onFatal).not.toHaveBeenCalled();
});

it.runIf(process.platform === "linux")("does not truncate a state file that another process reads", async () => {
  const durable = await openDurable({ mode: "threaded", dir, onFatal: vi.fn() });
  onTestFinished(() => close(durable));
  const { state, log } = durable;
  await appendAndApply(durable, puts(2, 9, mebibyte));
  await (await report<StateImage | undefined>((done) => state.holdReadPoint(done)))?.close();
  const script = `
    const database = require("better-sqlite3")(process.argv[1], { readonly: true });
    database.exec("BEGIN; SELECT * FROM meta");
    process.on("message", () => process.send(database.prepare("SELECT kv FROM rev").all().length));
    process.send("ready");`;
  const reader = spawn(process.execPath, ["-e", script, join(dir, state.file)], {
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  onTestFinished(() => void reader.kill());
  await once(reader, "message");
  await report((done) => state.exportTo(join(dir, "state-2.db"), done));
  await report<void>((done) => log.switchStateFile("state-2.db", done));
  vi.mocked(fs.close).mockClear();
  await report<void>((done) => state.open("state-2.db", done));
  await vi.waitFor(() => expect(fs.close).toHaveBeenCalledTimes(2), 10_000);
  expect(truncations()).toEqual([]);
  reader.send("read");
  expect((await once(reader, "message"))[0]).toBe(9);
});
