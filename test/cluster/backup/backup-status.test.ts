/** The status of continuous backup on real members: at a follower, through the gRPC proxy and the JSON gateway, and with authentication. */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { litectl } from "../../cli/captured.js";
import { scrape } from "../../server/metrics/scrape.js";
import { settled } from "../../support/clients/leader.js";
import { Cluster } from "../../support/cluster.js";
import { litecd } from "../../support/member.js";
import { ProxyProcess } from "../../support/proxy-process.js";

interface Status {
  readonly timeline: string;
  readonly problems: readonly { readonly message: string }[];
}

async function json<Report>(words: string, endpoint: string): Promise<Report & { readonly exitCode: number }> {
  const { exitCode, stdout, stderr } = await litectl([...words.split(" "), "-w=json", `--endpoints=${endpoint}`]);
  return { exitCode, ...JSON.parse(stdout || JSON.stringify({ stderr })) };
}

it("reports the leader's backup to root at any endpoint, and notices a deleted object", {
  timeout: 120_000,
}, async () => {
  const directory = mkdtempSync(join(tmpdir(), "litecd-backup-status-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const url = `file://${directory}`;
  const flags = [`--backup-url=${url}`, "--backup-interval=50ms", "--unsafe-no-fsync", "--bcrypt-cost=4"];
  await using cluster = await Cluster.start({ program: litecd, size: 2, flags });
  const leader = await settled(cluster);
  const { endpoint } = cluster.member(leader === cluster.member(1) ? 2 : 1);
  await using client = createClient({ endpoints: [endpoint] });
  const status = (at = endpoint) => json<Status>("backup status", at);
  const poll = { timeout: 30_000 };

  await expect.poll(status, poll).toMatchObject({ exitCode: 0 });
  await client.put("key", "value");
  const healthy = { exitCode: 0, url, encrypted: false, safe_revision: 2, lag_ms: 0, problems: [] };
  await expect.poll(status, poll).toMatchObject(healthy);
  await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${endpoint}`]);
  expect(await status(proxy.endpoint)).toMatchObject(healthy);
  const response = await fetch(`http://${endpoint}/v3/backup/status`, { method: "POST", body: '{"check":true}' });
  expect(await response.json()).toMatchObject({
    state: { url, safe_revision: "2", configured_members: { length: 2 } },
  });
  const safeSeconds = async () => (await scrape(endpoint)).value("litecd_backup_safe_timestamp_seconds");
  await expect.poll(safeSeconds, poll).toBeGreaterThan(Date.now() / 1000 - 3600);

  const log = join(directory, "v1", (await status()).timeline, "log");
  rmSync(join(log, readdirSync(log).toSorted().at(-1) ?? ""));
  expect((await status()).problems).toMatchObject([{ message: expect.stringContaining("missing") }]);
  await expect.poll(status, poll).toMatchObject({ ...healthy, problems: [{ resolved: true }] });

  // The test writes of `doctor` must not count as the newest write.
  const { safe_time } = await json<{ safe_time: string }>("backup status", endpoint);
  expect(await json("doctor", endpoint)).toMatchObject({ backup: { safe_time } });

  for (const name of ["root", "ada"]) await client.raw.auth.userAdd({ name, password: "secret" });
  await client.raw.auth.userGrantRole({ user: "root", role: "root" });
  await client.raw.auth.authEnable({});
  expect(await json("backup status --user=ada:secret", endpoint)).toEqual({
    exitCode: 1,
    stderr: expect.stringContaining("permission denied"),
  });
  expect(await json("backup status", proxy.endpoint)).toMatchObject({ exitCode: 1, stderr: expect.any(String) });
  expect(await json("backup status --user=root:secret", proxy.endpoint)).toMatchObject({ exitCode: 0, url });
  const diagnosis = await json<{ findings: { name: string }[] }>("doctor --user=root:secret", endpoint);
  expect(diagnosis).toMatchObject({ backup: { safe_revision: 2 } });
  expect(diagnosis.findings.filter(({ name }) => name.startsWith("backup-"))).toEqual([]);
});
