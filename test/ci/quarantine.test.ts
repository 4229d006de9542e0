/** Checks the limits of the quarantine list, and that no other tests are retried. */
import { readFileSync } from "node:fs";
import { beforeAll, describe, expect, it } from "vitest";
import { allowRetries, quarantine } from "../quarantine.js";
import { nightlyOnly, suites } from "../suites.js";

const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), "utf8");
/** Consensus, storage, backup and conformance tests. A rare failure in these is exactly the kind of bug that they exist to find. */
const critical = /^test\/(?:server|cluster|crash|chaos|sim|check|conformance|end-to-end|cli\/utl)\/|snapshot|backup/;

it("the quarantine list has at most five tests, each existing, non-critical and with a reason", () => {
  expect(quarantine.length).toBeLessThanOrEqual(5);
  for (const { file, test, reason } of quarantine) {
    expect(read(file)).toContain(test);
    expect(`${file} ${test}`).not.toMatch(critical);
    expect(reason).not.toBe("");
  }
});

it("only the quarantine list makes vitest retry", () => {
  const tests = [...suites, ...nightlyOnly].flatMap(({ files }) => files);
  const files = [...tests, "vitest.config.ts", "package.json", ".ci/run", ".ci/nightly"];
  expect(files.filter((file) => /\bretry: (?:\d|\{ count)|-{2}retry[= ]\d/.test(read(file)))).toEqual([]);
});

describe("a test that fails once", () => {
  let attempts = 0;
  // oxlint-disable-next-line no-empty-pattern -- vitest requires a destructured context
  beforeAll(({}, suite) =>
    allowRetries(suite, [{ file: "test/ci/quarantine.test.ts", test: "passes if it is listed", reason: "" }]),
  );

  it("passes if it is listed", () => expect((attempts += 1)).toBe(2));
  it.fails("fails otherwise", ({ task }) => expect(task.retry).toBe(1));
});
