/** Tests how the console presents the findings of the `doctor` checks. */
import { describe, expect, it } from "vitest";
import { type MemberFacts, unknown } from "../../src/admin/health/types.js";
import { fenceId, movedId } from "../../src/admin/transfer/fence.js";
import { formatShortage } from "../../src/base/files/disk-shortage.js";
import { buildAlerts } from "../../src/console/host/handlers/alerts.js";
import { cluster, member, metrics, status } from "../admin/health/fake-facts.js";

const down = unknown("down");
const silent = { endpoint: undefined, status: down, read: down, metrics: down };
const stuck = { read: down, status: status(1, { leader: 0n }) };
const errors = [formatShortage({ dir: "/data", freeBytes: 1, neededBytes: 2 })];
const paused = { read: down, status: status(1, { errors }), metrics: metrics("litecd_disk_paused 1") };
const sized = (dbSize: bigint, dbSizeInUse = dbSize) => ({
  status: status(1, { dbSize, dbSizeInUse, dbSizeQuota: 100n }),
});
const maintained = { metrics: metrics("litecd_auto_maintenance 1") };

const alertsFor = (members: readonly Partial<MemberFacts>[], alarms: Parameters<typeof buildAlerts>[1] = []) =>
  buildAlerts({ facts: cluster(members.map((more, at) => member(at + 1, more))), revision: 7n }, alarms, {
    name: "prod",
    endpoints: [],
  });

describe("alerts", () => {
  it.each([
    [[{}, {}, {}], []],
    [[{ urls: [{ url: "http://m1:2379", problem: "no route" }] }, { isLearner: true }], []],
    [[{}, {}, {}, {}, silent], ["m5 is unreachable: the other members still have a quorum"]],
    [[{}, silent, silent], ["m2 and m3 are unreachable from the console, but the cluster is available"]],
    [
      [stuck, { ...stuck, isLearner: true }, silent],
      ["Only 1 of 2 members is reachable, but a quorum needs 2: writes are unavailable"],
    ],
    [
      [stuck, paused, silent],
      ["The cluster has no quorum, and m2 paused for lack of disk space: writes are unavailable"],
    ],
    [[stuck, stuck, stuck], ["The cluster has no leader: writes are unavailable"]],
    [[{}, sized(90n), {}], ["m2 uses 90 % of its quota: writes fail at 100 %"]],
    [[{ ...sized(110n, 50n), ...maintained }], []],
    [[{ ...sized(110n, 85n), ...maintained }], ["m1 uses 85 % of its quota: writes wait at 100 %"]],
  ])("state the problem and its consequence: %#", (members, expected) => {
    expect(alertsFor(members).map(({ what }) => what)).toEqual(expected);
  });

  it.each([
    [[{}, {}], "The cluster has two voters"],
    [[{}, paused, {}], "The disk of m2 is nearly full"],
    [[{ metrics: metrics("os_fd_used 9\nos_fd_limit 10") }], "m1 has 9 files open"],
  ])("include the findings for which the console has no wording of its own: %#", (members, text) => {
    const commands = ["litectl doctor --context prod"];
    expect(alertsFor(members)).toMatchObject([{ level: "warning", what: expect.stringContaining(text), commands }]);
  });

  it("report a full store once and first, with the commands to run in order", () => {
    const [first, ...others] = alertsFor([sized(100n), {}, silent], [{ alarm: "NOSPACE", member: "m1" }]);
    expect(first?.commands).toEqual(
      ["tree --sort history", "compaction 7", "defrag --cluster", "alarm disarm"].map(
        (words) => `litectl ${words} --context prod`,
      ),
    );
    expect(others).toMatchObject([{ what: expect.stringContaining("m3 is unreachable") }]);
  });
});

it.each([
  ["disk", "leader", ["although the cluster has a leader", "The disk has stalled on m1"]],
  ["apply", "leader", ["although the cluster has a leader", "Requests take long to apply on m1"]],
  ["apply", "follower", ["The cluster has no leader", "Requests take long to apply on m1"]],
  [undefined, "leader", ["although the cluster has a leader"]],
] as const)("reports reads that time out as an outage, with the bottleneck %s of a %s", (bottleneck, role, texts) => {
  const pages = { disk: "litecd_disk_write_pending_seconds 5", apply: "litecd_apply_pending_seconds 5", none: "" };
  const alerts = alertsFor([
    { ...(role === "leader" ? { read: down } : stuck), metrics: metrics(pages[bottleneck ?? "none"]) },
  ]);
  expect(alerts).toMatchObject(texts.map((text) => ({ what: expect.stringContaining(text) })));
  expect(alerts[0]?.level).toBe("critical");
});

it.each([
  [[fenceId(7)], "The cluster is fenced by a cutover that has not finished"],
  [[fenceId(7), movedId(5n)], "The cluster is fenced, because its data has moved"],
  [[fenceId(7), 1n], "The cluster is fenced by a cutover", "Alarm CORRUPT on"],
])("distinguishes the fence of a cutover from corruption: %#", (ids, ...texts: string[]) => {
  const alarms = ids.map((memberId) => ({ alarm: "CORRUPT", member: "m1", memberId }));
  expect(alertsFor([{}], alarms)).toMatchObject(texts.map((text) => ({ what: expect.stringContaining(text) })));
});
