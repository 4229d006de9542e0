/** `backup status`, `doctor`, the console and the shipped alert, in a real Prometheus, give one verdict on the backup. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { BackupState } from "../../proto/gen/litecd/backup.js";
import { LoadSampler } from "../../src/admin/members/load-sampler.js";
import { createClient, EtcdError } from "../../src/client/index.js";
import { BackupMonitor } from "../../src/console/host/handlers/backup-monitor.js";
import { ClusterMonitor } from "../../src/console/host/handlers/cluster-monitor.js";
import { cluster, member as memberFacts } from "../admin/health/fake-facts.js";
import { litectl } from "../cli/captured.js";
import { startProxiedS3 } from "../support/backup/proxied-s3.js";
import { s3Error } from "../support/backup/s3-proxy.js";
import { hasS3Server } from "../support/backup/s3-server.js";
import { freePorts } from "../support/free-ports.js";
import { litecd, Member } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { startBrowser, startConsole } from "./console.js";
import { hasBrowser } from "./fixture.js";

/** Runs the shipped rules, in which a minute lasts 200 ms. Returns a function that counts the results of a query. */
async function startPrometheus(target: string): Promise<(query: string) => Promise<number>> {
  const cwd = mkdtempSync(join(tmpdir(), "litecd-prometheus-"));
  const rules = readFileSync(new URL("../../deploy/monitoring/alerts.yml", import.meta.url), "utf8");
  const scaled = rules.replace(
    /\b(\d+)([sm])\b/g,
    (_, count, unit) => `${Math.ceil((count * 200) / (unit === "s" ? 60 : 1))}ms`,
  );
  writeFileSync(join(cwd, "alerts.yml"), scaled);
  const config = {
    global: { scrape_interval: "1s", evaluation_interval: "500ms" },
    rule_files: ["alerts.yml"],
    scrape_configs: [{ job_name: "litecd", static_configs: [{ targets: [target] }] }],
  };
  writeFileSync(join(cwd, "config.yml"), JSON.stringify(config));
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const flags = [
    "--config.file=config.yml",
    "--storage.tsdb.path=data",
    `--web.listen-address=${address}`,
    "--log.level=error",
  ];
  const child = spawn("prometheus", flags, { cwd, stdio: ["ignore", "ignore", "inherit"] });
  const closed = once(child, "close");
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await closed;
    rmSync(cwd, { recursive: true });
  });
  return async (query) => {
    const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(query)}`);
    return ((await response.json()) as { data: { result: unknown[] } }).data.result.length;
  };
}

const poll = { timeout: 90_000, interval: 250 };
const firing = 'ALERTS{alertname="LitecdBackupUnhealthy",alertstate="firing"}';
const canRun = hasBrowser && hasS3Server() && isInstalled("prometheus");

it.skipIf(!canRun)("shows one verdict everywhere", { timeout: 300_000 }, async () => {
  const { s3, proxy } = await startProxiedS3();
  const flags = [`--backup-url=${s3.url("one")}`, "--backup-interval=50ms", "--backup-snapshot-interval=1s"];
  const member = await Member.create(litecd, [...flags, "--unsafe-no-fsync", "--bcrypt-cost=4"]);
  onTestFinished(() => member.dispose());
  const { endpoint } = member;
  const [count] = await Promise.all([startPrometheus(endpoint), member.start()]);
  const login: string[] = [];
  const run = (words: string) => litectl([...words.split(" "), `--endpoints=${endpoint}`, ...login]);
  const status = async (): Promise<unknown> => JSON.parse((await run("backup status -w=json")).stdout);

  // Logins and consoles add log entries, so the bucket of an idle cluster must disappear before them.
  await expect.poll(() => count(`litecd_backup_healthy == 1 unless on () ${firing}`), poll).toBe(1);
  await expect.poll(status, poll).toMatchObject({ healthy: true, lag_ms: 0, uploading_snapshot: false });
  proxy.startOutage(s3Error(404, "NoSuchBucket"));
  expect(await status()).toMatchObject({ healthy: false });
  await expect.poll(() => count(firing), poll).toBe(1);

  await using client = createClient({ endpoints: endpoint });
  for (const name of ["root", "ada"]) {
    await client.raw.auth.userAdd({ name, password: "secret" });
    await client.raw.auth.roleAdd({ name });
    await client.raw.auth.userGrantRole({ user: name, role: name });
  }
  await client.raw.auth.authEnable({});
  login.push("--user=root:secret");
  await run("role grant-permission ada read key");
  await using browser = await startBrowser();
  const open = async (user: string) => {
    const running = await startConsole(endpoint, [`--user=${user}:secret`]);
    onTestFinished(async () => await running[Symbol.asyncDispose]());
    const page = await browser.newPage();
    await page.goto(`${running.address}/cluster/`);
    return {
      header: page.locator(".health [role=status]"),
      card: page.getByRole("region", { name: "Continuous backup" }),
    };
  };
  const [root, ada] = await Promise.all([open("root"), open("ada")]);

  const expectVerdict = async (verdict: "healthy" | "unhealthy", detail: string): Promise<void> => {
    const faults = verdict === "healthy" ? 0 : 1;
    await expect.poll(() => run("backup status"), poll).toMatchObject({ exitCode: faults });
    await expect.poll(() => count(`litecd_backup_healthy != ${faults}`), poll).toBe(1);
    await expect.poll(() => count(firing), poll).toBe(faults);
    for (const { header, card } of [root, ada]) {
      await expect.poll(() => header.textContent(), poll).toBe(faults ? "Needs attention" : "Healthy");
      await expect.poll(() => card.locator(".badge").textContent(), poll).toBe(verdict);
    }
    await expect.poll(() => root.card.textContent(), poll).toContain(detail);
    expect(await ada.card.textContent()).toBe(`Continuous backup ${verdict}The details need the root role.`);
    const { findings } = JSON.parse((await run("doctor -w=json")).stdout) as { findings: { name: string }[] };
    expect(findings.some(({ name }) => name.startsWith("backup-"))).toBe(faults > 0);
  };

  await expectVerdict("unhealthy", "bucket");
  proxy.endOutage();
  await expectVerdict("healthy", s3.url("one"));

  proxy.inject(s3Error(403, "AccessDenied"), /^(PUT|POST) .*_periodic_/, Infinity);
  await expect.poll(() => run("put key value").then(status), poll).toMatchObject({ healthy: false });
  await expectVerdict("unhealthy", "snapshot");
  proxy.endOutage();
  await expect.poll(() => run("put key value").then(status), poll).toMatchObject({ healthy: true });
  await expectVerdict("healthy", "Restorable");
});

it("reports the members' health while the backup's status is pending", async () => {
  const members = [{ id: 1n, name: "m1", role: "leader", readMs: 1, backup: "healthy" }];
  const measure = async () => ({ members, facts: cluster([memberFacts(1)]), seconds: 0 });
  using _ = vi.spyOn(LoadSampler, "start").mockResolvedValue({ measure } as never);
  const backup = { backupStatus: () => new Promise(() => {}) };
  const client = { raw: { backup }, maintenance: { alarms: async () => [] } };
  using monitor = new ClusterMonitor({ client, endpoints: [] } as never, () => {});
  await expect.poll(() => monitor.health, { timeout: 10_000 }).toMatchObject({ leader: "m1", backup: "checking" });
});

function monitorOf(respond: (check: boolean) => Partial<BackupState>): BackupMonitor {
  const backupStatus = async ({ check }: { check: boolean }) => ({ state: BackupState.create(respond(check)) });
  return new BackupMonitor({ client: { raw: { backup: { backupStatus } } } } as never);
}

it.each([
  ["off", "off", "not configured"],
  ["off", "unhealthy", "unhealthy"],
  ["unhealthy", "healthy", "unhealthy"],
  [undefined, undefined, "unknown"],
] as const)("without root, reports a leader's %s and a follower's %s as %s", async (leader, follower, state) => {
  const monitor = monitorOf(() => {
    throw new EtcdError("permission denied", { code: "PermissionDenied", grpcStatus: 7, outcome: "not-applied" });
  });
  const members = [
    { role: "follower", backup: follower },
    { role: "leader", backup: leader },
  ] as const;
  expect(await monitor.view(members, 1000)).toMatchObject({ state });
});
