/**
 * Tests of the Prometheus alert rules and the Grafana dashboard: alerts fire when they should, and all queries use metrics that a member
 * exports.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { parse } from "yaml";
import { observePeers } from "../../../src/server/member/metrics.js";
import { addBackupMetrics } from "../../../src/serving/metrics/backup.js";
import { addClientMetrics } from "../../../src/serving/metrics/clients.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { renderMetrics } from "../../../src/serving/metrics/prometheus-text.js";
import { rawClient } from "../../support/clients/raw-client.js";
import { litecd, Member } from "../../support/member.js";
import { isInstalled } from "../../support/programs.js";
import { parseScrape, scrape } from "./scrape.js";

const path = (name: string): string => fileURLToPath(new URL(name, import.meta.url));
const rulesPath = path("../../../deploy/monitoring/alerts.yml");
const dashboardPath = path("../../../deploy/monitoring/grafana-dashboard.json");

interface Panel {
  readonly title: string;
  readonly type: string;
  readonly gridPos: { readonly x: number; readonly y: number; readonly w: number; readonly h: number };
  readonly targets?: readonly { readonly expr: string }[];
}

const dashboard = JSON.parse(readFileSync(dashboardPath, "utf8")) as {
  readonly panels: readonly Panel[];
  readonly templating: { readonly list: readonly { name: string; multi?: boolean; includeAll?: boolean }[] };
};
const panelQueries = dashboard.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));

function alerts(): readonly { readonly alert: string; readonly expr: string }[] {
  const { groups } = parse(readFileSync(rulesPath, "utf8")) as {
    groups: { rules: { alert: string; expr: string }[] }[];
  };
  return groups.flatMap(({ rules }) => rules);
}

/** Returns the metric names in a query. */
function metricsIn(query: string): readonly string[] {
  return query.match(/\b(?:etcd|grpc_server|litecd|nodejs|process|os)_[a-z_0-9]+/g) ?? [];
}

describe("alert rules", () => {
  it.skipIf(!isInstalled("promtool"))("pass promtool's checks", () => {
    expect(execFileSync("promtool", ["check", "rules", rulesPath], { encoding: "utf8" })).toContain("SUCCESS");
  });

  it.skipIf(!isInstalled("promtool"))("fire only when they should", () => {
    const rules = path("alerts.test.yml");
    expect(execFileSync("promtool", ["test", "rules", rules], { encoding: "utf8" })).toContain("SUCCESS");
  });

  it("never aggregate over the releases of the Helm chart, which share a job", () => {
    expect(alerts().filter(({ expr }) => /\bby \((?!namespace, service, job)/.test(expr))).toEqual([]);
  });

  it("are all covered by alerts.test.yml", () => {
    const tested = readFileSync(path("alerts.test.yml"), "utf8");
    expect(alerts().filter(({ alert }) => !tested.includes(alert))).toEqual([]);
  });
});

describe("the dashboard", () => {
  it("has panels that do not overlap, each with a query", () => {
    const taken = new Set<string>();
    for (const { gridPos, type, targets, title } of dashboard.panels) {
      if (type !== "row") expect([title, targets?.length ?? 0]).not.toEqual([title, 0]);
      for (let x = gridPos.x; x < gridPos.x + gridPos.w; x += 1) {
        for (let y = gridPos.y; y < gridPos.y + gridPos.h; y += 1) {
          expect([title, taken.has(`${x},${y}`)]).toEqual([title, false]);
          taken.add(`${x},${y}`);
        }
      }
      expect(gridPos.x + gridPos.w).toBeLessThanOrEqual(24);
    }
  });

  it("shows one cluster at a time, although all releases of the Helm chart share a job", () => {
    const multiple = dashboard.templating.list.filter(({ multi, includeAll }) => multi === true || includeAll === true);
    expect(multiple.map(({ name }) => name)).toEqual(["instance"]);
    const selectors = panelQueries.flatMap((query) => query.match(/\{[^}]*\}/g) ?? [query]);
    const cluster = '{job="$job", namespace="$namespace", service="$service"';
    expect(selectors.filter((selector) => !selector.startsWith(cluster))).toEqual([]);
  });

  it.skipIf(!isInstalled("promtool"))("has only valid PromQL queries", () => {
    const directory = mkdtempSync(join(tmpdir(), "litecd-queries-"));
    try {
      const rules = panelQueries.map((expr, at) => ({
        record: `panel:${at}`,
        expr: expr.replaceAll("$__rate_interval", "5m"),
      }));
      const file = join(directory, "rules.json");
      writeFileSync(file, JSON.stringify({ groups: [{ name: "panels", rules }] }));
      expect(execFileSync("promtool", ["check", "rules", file], { encoding: "utf8" })).toContain("SUCCESS");
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});

describe("dashboard and rules", () => {
  let member: Member;

  beforeAll(async () => {
    member = await Member.create(litecd, []);
    await member.start();
  });

  afterAll(() => member?.dispose());

  it("use only metrics that a member exports", async () => {
    const client = rawClient(member.endpoint);
    await client.alarm({ action: 1, memberID: 7n, alarm: 1 });
    client.close();
    const { shapes } = await scrape(member.endpoint);
    // A single member has no peer metrics, so create them separately.
    const metrics = createMetrics();
    observePeers(metrics, 1n).roundTrip(2n, 0.001);
    // A member without TLS has no certificate metrics.
    metrics.certificateExpirySeconds.labels({ use: "peer" }).set(1);
    metrics.certificateLifetimeSeconds.labels({ use: "peer" }).set(1);
    metrics.clientCertificateExpirySeconds.labels({ source: "issued" }).set(1);
    metrics.clientCertificateLifetimeSeconds.labels({ source: "issued" }).set(1);
    metrics.peerCertificateRejected.labels({ Remote: "2", direction: "dial", reason: "host" }).set(1);
    metrics.revocationListUnusable.labels({ use: "client" }).set(1);
    // Only a member with --backup-url has backup metrics.
    expect([...shapes.keys()].filter((name) => name.startsWith("litecd_backup_"))).toEqual([]);
    addBackupMetrics(metrics);
    // Only a member with client limits has this series.
    addClientMetrics(metrics).limited.labels({ limit: "watches", action: "refused", mode: "enforce" }).inc();
    const linked = parseScrape(await renderMetrics(metrics.all())).shapes;
    const used = new Set([...panelQueries, ...alerts().map(({ expr }) => expr)].flatMap(metricsIn));
    const has = (name: string): boolean => shapes.has(name) || linked.has(name);
    const missing = [...used].filter((name) => !has(name) && !has(name.replace(/_(bucket|sum|count)$/, "")));
    expect(missing).toEqual([]);
    expect(used.size).toBeGreaterThan(30);
  });
});
