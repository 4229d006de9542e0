/** Tests which findings of the `doctor` checks the console shows, and how urgently. */
import { expect, it } from "vitest";
import { fenceId } from "../../proto/status.js";
import { diagnose } from "../../src/admin/health/diagnosis.js";
import { type MemberFacts, unknown } from "../../src/admin/health/types.js";
import { buildAlerts, buildProxyAlerts } from "../../src/console/host/handlers/alerts.js";
import { cluster, member, metrics, status } from "../admin/health/fake-facts.js";

const down = unknown("down");
const silent = { endpoint: undefined, status: down, read: down, metrics: down };
const stuck = { read: down, status: status(1, { leader: 0n }) };
const nearlyFull = { status: status(1, { dbSize: 90n, dbSizeInUse: 90n, dbSizeQuota: 100n }) };
const alarmed = { status: status(1, { errors: ["memberID:1 alarm:NOSPACE"] }) };
const pending = (name: string) => ({ read: down, metrics: metrics(`litecd_${name}_pending_seconds 5`) });
const target = { name: "prod", endpoints: [] };

it.each<[readonly Partial<MemberFacts>[], Record<string, string>]>([
  [[{}, {}, {}], {}],
  [[{ urls: [{ url: "http://m1:2379", problem: "no route" }] }, { isLearner: true }], {}],
  [[{}, {}, silent], { "member-silent": "warning" }],
  [[{}, nearlyFull, {}], { "space-low": "warning" }],
  [[alarmed, {}, silent], { alarm: "critical", "member-silent": "warning" }],
  [[stuck, silent, silent], { "no-quorum": "critical" }],
  [[stuck], { "no-leader": "critical" }],
  [[stuck, {}, {}], { "no-leader": "warning" }],
  [[pending("disk_write")], { "disk-stalled": "critical" }],
  [[pending("apply")], { "apply-slow": "critical" }],
])("shows findings in doctor's words, as critical only if requests fail: %#", (members, levels) => {
  const facts = cluster(members.map((more, at) => member(at + 1, more)));
  const expected = Object.entries(levels).map(([check, level]) => {
    const { what, meaning, help } =
      diagnose(facts).findings.find(({ name }) => name === check) ?? expect.unreachable(check);
    return { level, what, remedy: `${meaning} ${help}`, commands: ["litectl doctor --context prod"] };
  });
  expect(buildAlerts(facts, target)).toEqual(expected);
});

it("distinguishes the fence of a cutover from corruption behind a proxy", () => {
  const alerts = buildProxyAlerts(
    [1n, fenceId(7)].map((id) => ({ kind: "CORRUPT", id })),
    target,
  );
  expect(alerts.map(({ what }) => what)).toEqual([
    expect.stringContaining("has an active CORRUPT alarm"),
    "The cluster is fenced by a cutover that has not finished",
  ]);
});
