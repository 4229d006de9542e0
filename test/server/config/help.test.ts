/** Tests that the server's help and man page describe only what exists, and list the member's files. */
import { expect, it } from "vitest";
import { litecdDescription } from "../../../scripts/man/texts.js";
import { helpText } from "../../../src/server/config/help.js";
import { logFile, sentinelFile } from "../../../src/server/raft-log/log-store.js";
import { ballastFile } from "../../../src/server/space/ballast.js";

it.each([logFile, sentinelFile, ballastFile])("lists the file %s", (file) => {
  expect(helpText()).toContain(`member/${file}\n`);
});

it("explains only markers that a flag has", () => {
  const markers = [...litecdDescription.matchAll(/marked "(.*?)"/g)].map(([, marker]) => `(${marker})`);
  expect(markers.filter((marker) => !helpText().includes(marker))).toEqual([]);
});
