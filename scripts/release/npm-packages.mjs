/** Packs the two npm packages. dist/ must be built. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { writeClientPackage } from "./client-package.mjs";

/** Writes the tarballs of `litecd` and `litecd-client` into the folder `out`. */
export async function packForNpm(out) {
  const { files } = JSON.parse(readFileSync("package.json", "utf8"));
  const packed = files.flatMap((name) => (name.startsWith("!") ? [] : name.split("/*")[0]));
  pack(".", ["package.json", ...packed], out);
  await packClient(out);
}

/** Writes the tarball of `litecd-client` into the folder `out`. */
export async function packClient(out) {
  const root = mkdtempSync(join(tmpdir(), "litecd-client-"));
  try {
    await writeClientPackage(root);
    pack(root, ["."], out);
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

function pack(cwd, paths, out) {
  const isWindows = process.platform === "win32";
  // Normalize file modes. npm packs them unchanged, and they depend on the user's umask. The shell expands patterns such as *.md.
  if (!isWindows) execFileSync("sh", ["-c", `chmod -R u=rwX,go=rX ${paths.join(" ")}`], { cwd });
  mkdirSync(out, { recursive: true });
  const env = { ...process.env, npm_config_pack_destination: resolve(out) };
  const stdio = ["ignore", "ignore", "inherit"];
  execFileSync("npm", ["pack", "--ignore-scripts", "--loglevel=error"], { cwd, env, stdio, shell: isWindows });
}
