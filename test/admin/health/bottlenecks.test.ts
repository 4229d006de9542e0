/** The metrics of a stalled disk or of slow requests reach the console's samples and the findings of `doctor`. */
import { expect, it, vi } from "vitest";
import { Member } from "../../../proto/gen/etcd/rpc.js";
import type { ConnectedCluster } from "../../../src/admin/connected-cluster.js";
import { diagnose } from "../../../src/admin/health/diagnosis.js";
import { findWithoutLogin } from "../../../src/admin/health/diagnosis-without-login.js";
import { readPage } from "../../../src/admin/members/http-pages.js";
import { LoadSampler } from "../../../src/admin/members/load-sampler.js";
import { surveyMembers, timeRead } from "../../../src/admin/members/member-reachability.js";
import * as facts from "./fake-facts.js";

vi.mock("../../../src/admin/members/http-pages.js", { spy: true });
vi.mock("../../../src/admin/members/member-reachability.js", { spy: true });

const cluster = {
  endpoints: ["m1"],
  web: () => ({}),
  deadline: () => ({ timeoutMs: 1 }),
} as unknown as ConnectedCluster;

it.each([
  ["litecd_recent_long_applies 1", undefined, ["critical writes-fail"]],
  ["litecd_recent_long_applies 2", "apply", ["critical writes-fail", "warning apply-slow"]],
  ["litecd_apply_pending_seconds 3", "apply", ["critical apply-slow"]],
  ["litecd_disk_write_pending_seconds 3", "disk", ["critical disk-stalled"]],
])("reports %s", async (metric, bottleneck, findings) => {
  vi.mocked(readPage).mockResolvedValue({ text: `etcd_server_has_leader 1\n${metric}\n` } as never);
  const members = [{ member: Member.create({ ID: 1n }), endpoint: "m1", status: { kind: "unknown", why: "denied" } }];
  vi.mocked(surveyMembers).mockResolvedValue({ members } as never);
  vi.mocked(timeRead).mockResolvedValue(1);
  const sampler = await LoadSampler.start(cluster, { problem: undefined, take: () => [] });
  expect((await sampler.measure()).members).toMatchObject([{ bottleneck }]);
  expect((await findWithoutLogin(cluster, true))?.findings.map(({ level, name }) => `${level} ${name}`)).toEqual(
    findings,
  );
});

it.each([
  ["litecd_recent_long_applies 2", "MTU"],
  ["litecd_apply_pending_seconds 3", "apply-slow"],
])("with %s and quick reads, advises on a failed write: %s", (metric, advice) => {
  const members = [1, 2, 3].map((n) => facts.member(n, { metrics: facts.metrics(metric) }));
  const { findings } = diagnose(facts.cluster(members, { writes: facts.failed("request timed out") }));
  expect(findings.find(({ name }) => name === "writes-fail")?.help).toContain(advice);
});
