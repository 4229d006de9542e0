#!/usr/bin/env node
/**
 * Installs the etcd versions that tests compare against into the user's cache directory, if they are missing.
 *
 * Sources, in order: LITECD_TEST_ETCD (for 3.5), the PATH, Debian packages, the official release. Packages are unpacked rather than
 * installed, so root is not needed. GitHub workflows skip the Debian packages.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { homedir, userInfo } from "node:os";
import { delimiter, join } from "node:path";

const { env } = process;
const cache = join(env.XDG_CACHE_HOME || join(homedir(), ".cache"), "litecd");
const releases = env.LITECD_ETCD_MIRROR || "https://github.com/etcd-io/etcd/releases/download";
const downloadMsMax = 300_000;

const current = {
  name: "etcd-3.5",
  programs: ["etcd", "etcdctl", "etcdutl"],
  // The tests expect the fixes of recent patch releases.
  versions: /^3\.5\.[3-9]\d\b/,
  release: "v3.5.30",
  suites: ["sid", "testing", "stable"],
  packages: ["etcd-server", "etcd-client"],
};
/** Before 3.4.25, etcd reports watch progress too early. */
const old = {
  name: "etcd-3.4",
  programs: ["etcd"],
  versions: /^3\.4\.(?:1?\d|2[0-4])\b/,
  release: "v3.4.23",
  suites: ["bookworm"],
  packages: ["etcd-server"],
};

try {
  if (!env.LITECD_TEST_ETCD) await install(current);
  else if (!provides(env.LITECD_TEST_ETCD, { ...current, versions: /^3\./ })) {
    throw new Error(
      `LITECD_TEST_ETCD: ${env.LITECD_TEST_ETCD} must contain working etcd, etcdctl and etcdutl binaries`,
    );
  }
  await install(old);
} catch (error) {
  console.error(error.message);
  process.exit(1);
}

async function install(etcd) {
  const target = join(cache, etcd.name);
  if (provides(target, etcd)) return;
  console.error(`Installing ${etcd.name} into ${target}`);
  mkdirSync(cache, { recursive: true });
  const work = mkdtempSync(`${target}.partial-`);
  try {
    const source = await find(etcd, work);
    // Stage and then rename, so that an interrupted run leaves no partial binary.
    const staged = join(work, "programs");
    mkdirSync(staged);
    for (const program of etcd.programs) copyFileSync(join(source, program), join(staged, program));
    rmSync(target, { recursive: true, force: true });
    renameSync(staged, target);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** Returns a directory that contains the binaries. If every source fails, throws an error that lists the reasons. */
async function find(etcd, work) {
  const inPath = (env.PATH ?? "").split(delimiter).find((directory) => directory !== "" && provides(directory, etcd));
  if (inPath !== undefined) return inPath;
  const mirror = env.GITHUB_ACTIONS ? undefined : debianMirror();
  const suites = mirror === undefined ? [] : etcd.suites;
  const sources = [
    ...suites.map((suite) => [`Debian ${suite}`, (into) => unpackDebian(etcd, `${mirror} ${suite}`, into)]),
    [`release ${etcd.release}`, (into) => unpackRelease(etcd, into)],
  ];
  const failures = [];
  for (const [name, unpack] of sources) {
    try {
      const directory = await unpack(mkdtempSync(join(work, "source-")));
      if (provides(directory, etcd)) return directory;
      failures.push(`  ${name}: its etcd has the wrong version or does not run on this machine`);
    } catch (error) {
      failures.push(`  ${name}: ${error.message.trim()}${error.cause ? ` (${error.cause.message})` : ""}`);
    }
  }
  const remedy = `Copy ${etcd.programs.join(", ")} from ${etcd.release} into ${join(cache, etcd.name)}.`;
  throw new Error([`cannot install ${etcd.name}:`, ...failures, remedy].join("\n"));
}

function provides(directory, { programs, versions }) {
  return programs.every((program) => {
    const args = [program === "etcd" ? "--version" : "version"];
    const { stdout } = spawnSync(join(directory, program), args, { encoding: "utf8", env: {}, timeout: 30_000 });
    return versions.test(/version: (\S+)/i.exec(stdout ?? "")?.[1] ?? "");
  });
}

/** Returns the configured Debian mirror, or undefined on other systems. */
function debianMirror() {
  const args = ["indextargets", "--no-release-info", "--format", "$(REPO_URI)"];
  const { stdout } = spawnSync("apt-get", args, { encoding: "utf8" });
  return stdout?.split("\n").find((uri) => /\/debian\/?$/.test(uri));
}

/** Downloads and unpacks the packages. apt verifies signatures, using temporary package lists instead of the system's. */
function unpackDebian({ packages }, mirrorAndSuite, work) {
  for (const name of ["lists/partial", "cache", "parts"]) mkdirSync(join(work, name), { recursive: true });
  writeFileSync(join(work, "sources.list"), `deb ${mirrorAndSuite} main\n`);
  const options = [
    `Dir::Etc::SourceList=${work}/sources.list`,
    `Dir::Etc::SourceParts=${work}/parts`,
    `Dir::State::Lists=${work}/lists`,
    `Dir::Cache=${work}/cache`,
    `APT::Sandbox::User=${userInfo().username}`,
  ].flatMap((option) => ["-o", option]);
  run("apt-get", [...options, "-qq", "--error-on=any", "update"], work);
  run("apt-get", [...options, "-qq", "download", ...packages], work);
  for (const file of readdirSync(work)) if (file.endsWith(".deb")) run("dpkg", ["-x", file, "root"], work);
  return join(work, "root/usr/bin");
}

async function unpackRelease({ release }, work) {
  const name = `etcd-${release}-${process.platform}-${process.arch === "x64" ? "amd64" : process.arch}`;
  const file = `${name}.${process.platform === "linux" ? "tar.gz" : "zip"}`;
  const archive = await download(`${releases}/${release}/${file}`);
  const sums = String(await download(`${releases}/${release}/SHA256SUMS`));
  const sum = createHash("sha256").update(archive).digest("hex");
  if (!sums.includes(`${sum}  ${file}`)) throw new Error(`the checksum of ${file} is not in SHA256SUMS`);
  writeFileSync(join(work, file), archive);
  run("tar", ["-xf", file], work);
  return join(work, name);
}

async function download(url) {
  const response = await fetch(url, { signal: AbortSignal.timeout(downloadMsMax) });
  if (!response.ok) throw new Error(`${url}: HTTP ${response.status}`);
  return Buffer.from(await response.arrayBuffer());
}

function run(program, args, cwd) {
  try {
    execFileSync(program, args, { cwd, stdio: "pipe", timeout: downloadMsMax });
  } catch (error) {
    error.message = `${program} failed: ${String(error.stderr ?? "").trim() || error.code}`;
    throw error;
  }
}
