/** Creates the data directory of a release's first member, empty or from a backup, with the commands that an operator would run. */
import { execFile } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Pass, Waiting } from "./release.js";

export async function createFirstMember(pass: Pass, dataDir: string): Promise<void> {
  const { url, at, revision, timeline, snapshot, reviveCredentials } = pass.release.restore;
  const revival = reviveCredentials ? ["--revive-credentials"] : [];
  const [keysDir, restored] = [join(pass.runDir, "restore"), join(dataDir, "restored.db")];
  try {
    const keys = await fetchKeys(pass, keysDir);
    if (url !== "") {
      const source = toFlags({ at, rev: revision, timeline, identity: keys["identity"], output: restored });
      await run(pass, dataDir, ["litectl", "backup", "restore", ...source, ...revival, "--", url]);
    }
    const flags = toFlags({
      snapshot: url === "" ? snapshot : restored,
      "ca-keys": keys["ca.json"],
    });
    await run(pass, dataDir, ["litecd", "init", "--no-serve", ...flags, ...revival]);
  } finally {
    for (const path of [keysDir, restored]) rmSync(path, { recursive: true, force: true });
  }
}

/** Copies the keys of `restore.secretName` to files, and returns their paths. */
async function fetchKeys({ api, release }: Pass, dir: string): Promise<Readonly<Record<string, string>>> {
  const { secretName } = release.restore;
  if (secretName === "") return {};
  const secret = await api.get("Secret", secretName);
  if (secret === undefined) throw new Waiting(`Secret ${secretName}, which restore.secretName names, does not exist`);
  mkdirSync(dir, { recursive: true });
  const paths = Object.entries(secret.data).map(([key, text]): [string, string] => {
    if (key !== "identity" && key !== "ca.json")
      throw new Error(`Secret ${secretName} has the key ${key}; a restore takes only "identity" and "ca.json"`);
    writeFileSync(join(dir, key), text, { mode: 0o600 });
    return [key, join(dir, key)];
  });
  return Object.fromEntries(paths);
}

function toFlags(values: Readonly<Record<string, string | undefined>>): readonly string[] {
  return Object.entries(values).flatMap(([name, value = ""]) => (value === "" ? [] : [`--${name}=${value}`]));
}

/** The command inherits the member's settings. Its temporary files go to the volume, because the root file system is read-only. */
function run(
  { env, logger, signal }: Pass,
  dataDir: string,
  [program = "", ...args]: readonly string[],
): Promise<void> {
  const command = [program, ...args].join(" ");
  logger.info("running a command", { command });
  return new Promise((resolve, reject) => {
    const options = { env: { ...env, ETCD_DATA_DIR: dataDir, TMPDIR: dataDir }, signal };
    execFile(program, args, options, (error, stdout, stderr) => {
      if (error !== null) return reject(new Error(`${command} failed: ${stderr.trim().slice(-2000) || error.message}`));
      // The output of a restore names the point that was reached.
      if (program === "litectl") logger.info("restored the backup", { result: stdout.split("\n", 1).join() });
      resolve();
    });
  });
}
