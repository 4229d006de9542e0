/** Warnings when a revision is looked up by time. */
import { expect, it } from "vitest";
import { findRevision } from "../../../src/base/revisions/revision-at.js";
import type { Calls } from "../../../src/client/calls/send-rpc.js";
import { revisionAt } from "../../../src/client/kv/revision-times.js";

const past = { time: new Date(100_250), isWholeSecond: false };
const format = (time: Date): string => `${time.getTime()}`;
const response = { revision: 7n, uncertain: false, earliestSeconds: 1n };
const restoredServer = async () => ({ ...response, orderedRevision: 7n, uncertain: true, backupEndMs: 50_000n });

it("reports where the history of a restored backup ends", async () => {
  expect(await findRevision(restoredServer, past, format)).toMatchObject({
    unordered: undefined,
    missing: expect.stringMatching(/restored from a backup or another copy, whose history ends at 50000$/) as string,
  });
});

it("rejects in the SDK if changes may be missing", async () => {
  const calls = { unary: restoredServer } as unknown as Calls;
  await expect(revisionAt(calls, past.time, {})).rejects.toMatchObject({
    code: "TimeUnknown",
    message: expect.stringContaining("revision 7 is the last one known") as string,
  });
});
