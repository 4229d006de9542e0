/** The check `history-grows` after a restore or recovery. */
import { expect, it } from "vitest";
import { diagnose } from "../../../src/admin/health/diagnosis.js";
import { unknown } from "../../../src/admin/health/types.js";
import { toReport } from "../../../src/cli/commands/doctor.js";
import { cluster, hash, member, metrics, status } from "./fake-facts.js";

it.each([
  ["3.7.0", 3e9, "litecd_skipped_revisions 2999980000", "has 20,000 revisions"],
  ["3.7.0", 3e9, undefined, "not checked (m1, /metrics: no answer)"],
  ["3.7.0", 20_000, undefined, "has 20,000 revisions"],
  ["3.7.0", 3e9, "", "has 3,000,000,000 revisions"],
  ["3.6.5", 3e9, undefined, "has 3,000,000,000 revisions"],
])("counts no skipped revisions of version %s at revision %i with the metrics %j", (version, revision, page, text) => {
  const header = { revision: BigInt(revision), memberId: 1n, clusterId: 7n };
  const facts = { status: status(1, { version, header }), hash: hash(1, -1n) };
  const diagnosis = diagnose(
    cluster([member(1, { ...facts, metrics: page === undefined ? unknown("/metrics: no answer") : metrics(page) })]),
  );
  expect(toReport(diagnosis).text).toContain(text);
  const names = [diagnosis.findings, diagnosis.unseen].map((list) => list.some(({ name }) => name === "history-grows"));
  expect(names).toEqual([text.startsWith("has"), !text.startsWith("has")]);
});
