/** A build with changes since the last release must not report that release's version. */
import { expect, it } from "vitest";
import { checkVersion } from "../../scripts/release/version.mjs";
import { root } from "../docs/pages.js";

it("the version agrees with the changelog, in every file that has it", () => {
  expect(checkVersion(root)).toBeUndefined();
});
