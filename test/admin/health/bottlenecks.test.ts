/** The metrics of a stalled disk or of slow requests reach the console's samples and the findings of `doctor`. */
import { expect, it, vi } from "vitest";
import { Member } from "../../../proto/gen/etcd/rpc.js";
import { ClientLoadResponse } from "../../../proto/gen/litecd/clients.js";
import type { ConnectedCluster } from "../../../src/admin/connected-cluster.js";
import { diagnose } from "../../../src/admin/health/diagnosis.js";
import { findWithoutLogin } from "../../../src/admin/health/diagnosis-without-login.js";
import { readMetricsPage, readPage } from "../../../src/admin/members/http-pages.js";
import { LoadSampler } from "../../../src/admin/members/load-sampler.js";
import { surveyMembers, timeRead } from "../../../src/admin/members/member-reachability.js";
import * as facts from "./fake-facts.js";

vi.mock("../../../src/admin/members/http-pages.js", { spy: true });
vi.mock("../../../src/admin/members/member-reachability.js", { spy: true });

const cluster = {
  client: { raw: { clients: { clientLoad: () => Promise.resolve(ClientLoadResponse.create()) } } },
  at: () => ({}),
  endpoints: ["m1"],
  web: () => ({ url: "http://127.0.0.1:1" }),
  deadline: () => ({ timeoutMs: 1 }),
} as unknown as ConnectedCluster;

it.each([
  ["litecd_recent_long_applies 1", [], ["critical writes-fail"]],
  ["litecd_recent_long_applies 2", ["apply-slow"], ["critical writes-fail", "warning apply-slow"]],
  ["litecd_apply_pending_seconds 3", ["apply-slow"], ["critical apply-slow"]],
  ["litecd_disk_write_pending_seconds 3", ["disk-stalled"], ["critical disk-stalled"]],
])("reports %s", async (metric, sampled, findings) => {
  for (const read of [readPage, readMetricsPage])
    vi.mocked(read).mockResolvedValue({ text: `etcd_server_has_leader 1\n${metric}\n` } as never);
  const members = [
    { member: Member.create({ ID: 1n }), urls: [], endpoint: "m1", status: { kind: "unknown", why: "denied" } },
  ];
  vi.mocked(surveyMembers).mockResolvedValue({ members, clusters: [], unreachableEndpoints: [] } as never);
  vi.mocked(timeRead).mockResolvedValue(1);
  const sampler = await LoadSampler.start(cluster, { problem: undefined, take: () => [] });
  expect(diagnose((await sampler.measure()).facts).findings.map(({ name }) => name)).toEqual(sampled);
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
