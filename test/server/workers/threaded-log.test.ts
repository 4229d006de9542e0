/** A long log reaches the main thread in pieces. Needs `dist`. */
import { expect, it, onTestFinished, vi } from "vitest";
import type { Entry } from "../../../src/server/raft/types.js";
import { unpackOwnEntries } from "../../../src/server/workers/packed-batches.js";
import { append, batch, close, newDirectory, openDurable, puts } from "./runner-fixture.js";

vi.mock("../../../src/server/workers/packed-batches.js", { spy: true });

const mebibyte = 1024 * 1024;
const comparable = ({ data, ...others }: Entry) => ({ ...others, data: Buffer.from(data).toString("base64") });

it("loads a long log completely, at most 4 MiB at a time", async () => {
  const directory = newDirectory();
  onTestFinished(() => directory.remove());
  const options = { mode: "threaded", dir: directory.dir, onFatal: vi.fn() } as const;
  const entries = puts(2, 10, mebibyte);
  const first = await openDurable(options);
  await append(first, batch(entries));
  await close(first);
  vi.mocked(unpackOwnEntries).mockClear();
  const second = await openDurable(options);
  onTestFinished(() => close(second));
  expect(second.initial.entries.map(comparable)).toEqual(entries.map(comparable));
  expect(vi.mocked(unpackOwnEntries).mock.results.map(({ value }) => value.length)).toEqual([3, 3, 3, 1]);
});
