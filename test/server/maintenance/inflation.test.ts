/** The check of a member's space before a downgrade. test/cluster/compression has the inflation itself. */
import { expect, it } from "vitest";
import { Inflation } from "../../../src/server/maintenance/inflation.js";

const gigabyte = 1e9;

/** The store has 1 GB in use and 1 GB of free pages, and the member keeps 1.25 GB of its disk free. */
function obstacle(savedGigabytes: number, freeGigabytes: number) {
  const reader = {
    savedBytes: () => savedGigabytes * gigabyte,
    size: () => ({ inUseBytes: gigabyte, allocatedBytes: 2 * gigabyte }),
  };
  const diskSpace = () => Promise.resolve({ freeBytes: freeGigabytes * gigabyte, totalBytes: 20 * gigabyte });
  const options = { state: { reader }, diskSpace, quotaBytes: () => Number.POSITIVE_INFINITY };
  return new Inflation(options as ConstructorParameters<typeof Inflation>[0]).obstacle();
}

it("refuses a downgrade if the inflated values may not fit on the disk", async () => {
  expect(await obstacle(3, 4)).toBe("needs 6.3 GB of free disk space, but has 4.0 GB");
});

it("counts the free pages of the file as space", async () => {
  expect(await obstacle(3, 6.3)).toBeUndefined();
});

it("needs no space if no value is compressed", async () => {
  expect(await obstacle(0, 0)).toBeUndefined();
});
