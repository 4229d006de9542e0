/** A flipped bit can change the type of a column in a row of the log. */
import { expect, it } from "vitest";
import { checkedEnd, checkedEntries } from "../../../src/server/raft-log/entry-rows.js";
import { entryChecksum } from "../../../src/server/sqlite/checksum.js";

const data = Buffer.from("data");
const row = { idx: 2, term: 1, kind: 1, crc: entryChecksum(2, 1, 1, data), data };
const start = { index: 1, term: 1 };

it.each(Object.keys(row))("reports a column %s of another type as corruption", (column) => {
  expect(checkedEntries([row], start, "raft.db")).toHaveLength(1);
  for (const value of [null, "text", 0.5])
    for (const check of [checkedEntries, checkedEnd])
      expect(() => check([{ ...row, [column]: value }], start, "raft.db")).toThrow("replace this member");
});
