/** A member's log survives a disk that fills up while the page size of raft.db is being changed. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import type { Entry } from "../../../src/server/raft/types.js";
import { openLogDatabase, openLogStore } from "../../../src/server/raft-log/log-store.js";
import { noSmallDisk, SmallDisk } from "../../support/files/small-disk.js";
import { singleMemberBootstrap as bootstrap } from "../replica/one-member.js";

vi.mock("node:fs", { spy: true });

const empty = { hardState: undefined, truncateFrom: undefined, compact: undefined, install: undefined };
const entries = Array.from({ length: 2000 }, (_, at): Entry => {
  return { index: 2 + at, term: 1, kind: "command", data: Buffer.alloc(250, at) };
});

it.skipIf(noSmallDisk !== undefined)("keeps the page size and all entries if the conversion runs out of space", () => {
  const root = fs.mkdtempSync(join(tmpdir(), "litecd-page-size-"));
  const disk = new SmallDisk(root, 4);
  onTestFinished(() => {
    disk.remove();
    fs.rmSync(root, { recursive: true });
  });
  const options = { dir: join(root, "member"), bootstrap, smallPages: true };
  const first = openLogStore({ ...options, smallPages: false });
  first.append({ ...empty, entries: entries.slice(0, -1) });
  first.close();

  // The check before the conversion still sees an empty disk.
  const before = fs.statfsSync(root);
  disk.fill(200_000);
  vi.mocked(fs.statfsSync).mockReturnValueOnce(Object.assign(structuredClone(before), { bavail: before.blocks }));
  const database = openLogDatabase(options);
  const second = openLogStore(options, database);
  expect(database.pragma("page_size")).toBe(4096);
  second.append({ ...empty, entries: entries.slice(-1) });
  second.close();

  const third = openLogStore(options);
  expect(third.initial.entries).toEqual(entries);
  third.close();
});
