/**
 * Derives the default quota from the volume claim, because a local-path or NFS volume reports the size of its whole file system. The
 * decision is made once, at the bootstrap, and kept in the record. The quota of an older cluster therefore never drops, even when its
 * volumes are replaced. The templates cannot decide this: Argo CD renders every upgrade as an installation.
 */
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { writeSecretFile } from "../server/managed/files.js";
import { volumeSizePath } from "../server/sqlite/data-directory-files.js";
import type { Stored } from "./api.js";
import { claimName, type Pass } from "./release.js";

/** Restored data above this share of the claim would take over 80% of the quota, at which writes can fail. */
const restoredShareMax = 0.2;

export function hasClaimQuota(dataDir: string): boolean {
  return existsSync(volumeSizePath(dataDir));
}

/** For the first member of a new cluster. A backup of a cluster that has outgrown its claims must still accept writes. */
export async function chooseQuota(pass: Pass, dataDir: string): Promise<void> {
  const member = join(dataDir, "member");
  const states = readdirSync(member).filter((name) => name.startsWith("state-"));
  const dataBytes = states.reduce((sum, name) => sum + statSync(join(member, name)).size, 0);
  const bytes = await claimBytes(pass);
  if (dataBytes <= bytes * restoredShareMax) await writeSecretFile(volumeSizePath(dataDir), `${bytes}\n`);
  else pass.logger.info("the data is too large for a quota from storage.size, so the quota follows the file system");
}

/** For a pod with data. Gives the claim's size to a member that has joined, and follows an expansion of the claim. */
export async function syncQuota(pass: Pass, record: Stored): Promise<void> {
  const path = volumeSizePath(pass.dataDir);
  const before = hasClaimQuota(pass.dataDir) ? readFileSync(path, "utf8") : undefined;
  if (before === undefined && record.data["quota"] !== "claim") return;
  const text = `${await claimBytes(pass)}\n`;
  if (text !== before) await writeSecretFile(path, text);
}

async function claimBytes(pass: Pass): Promise<number> {
  const bytes = (await pass.api.get("PersistentVolumeClaim", claimName(pass)))?.storageBytes;
  if (bytes === undefined) throw new Error(`cannot read the size of PersistentVolumeClaim ${claimName(pass)}`);
  return bytes;
}
