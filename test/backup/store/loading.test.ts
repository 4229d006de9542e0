/** The built server loads the backup packages only when its flags need them. Needs `dist`. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { expect, it, onTestFinished } from "vitest";
import { hasS3Server, startS3Server } from "../../support/backup/s3-server.js";
import { freePorts } from "../../support/free-ports.js";
import { scratchDirectory } from "./streams.js";

const litecd = fileURLToPath(new URL("../../../bin/litecd.js", import.meta.url));

/** Runs a member until `isDone`, and returns the backup packages in V8's coverage reports. */
async function loadedPackages(variables: Record<string, string>, isDone: () => Promise<boolean>): Promise<string[]> {
  const directory = scratchDirectory();
  const coverage = join(directory, "coverage");
  const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  const flags = [`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`, `--listen-peer-urls=${peer}`];
  const env = { ...variables, NODE_V8_COVERAGE: coverage };
  const child = spawn(process.execPath, [litecd, ...flags], {
    cwd: directory,
    env,
    stdio: ["ignore", "ignore", "pipe"],
  });
  const closed = once(child, "close");
  onTestFinished(() => void child.kill("SIGKILL"));
  let log = "";
  child.stderr.on("data", (chunk) => (log += chunk));
  await expect.poll(() => log).toContain("ready to serve client requests");
  await expect.poll(isDone).toBe(true);
  child.kill("SIGTERM");
  await closed;
  const reports = readdirSync(coverage).map((file) => readFileSync(join(coverage, file), "utf8"));
  const packages = ["age-encryption", "aws4fetch"].filter((name) =>
    reports.some((text) => text.includes(`node_modules/${name}/`)),
  );
  // AWS's packages are bundled, so their functions identify them.
  const bundled = ["parseKnownFiles", "fromIni"].filter((name) => reports.some((text) => text.includes(`"${name}"`)));
  return [...packages, ...bundled];
}

it("loads no backup package without --backup-url", async () => {
  expect(await loadedPackages({}, () => Promise.resolve(true))).toEqual([]);
});

it.runIf(hasS3Server())("loads all but AWS's providers for an encrypted backup to S3 with keys", async () => {
  const s3 = await startS3Server();
  onTestFinished(() => s3.stop());
  const recipient = await identityToRecipient(await generateX25519Identity());
  const env = { ...s3.env, ETCD_BACKUP_URL: s3.url("loading"), ETCD_BACKUP_RECIPIENT: recipient };
  const isShipped = async (): Promise<boolean> => (await (await s3.request("GET", "")).text()).includes(".db.gz.age");
  expect(await loadedPackages(env, isShipped)).toEqual(["age-encryption", "aws4fetch", "parseKnownFiles"]);
});
