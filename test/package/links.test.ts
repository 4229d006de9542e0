/** Links named `etcd`, `etcdctl` and `etcdutl` act as those programs, as playbooks that call them by path expect. */
import { execFile } from "node:child_process";
import { mkdirSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { root } from "../docs/pages.js";
import { litectl, Member } from "../support/member.js";

const targets = [
  ["the package's litecd", join(root, "bin/litecd.js")],
  ["the package's litectl", join(root, "bin/litectl.js")],
  ...(litectl.args.length === 0 ? [["the standalone binary", litectl.command]] : []),
];

it.each(targets)("links to %s run kubespray's recovery of a lost quorum", { timeout: 120_000 }, async (_, target) => {
  await using member = await Member.create(litectl, ["--unsafe-no-fsync"]);
  const bin = join(member.directory, "bin");
  mkdirSync(bin);
  for (const name of ["etcd", "etcdctl", "etcdutl"]) symlinkSync(target, join(bin, name));
  const env = { PATH: process.env["PATH"], ETCDCTL_API: "3", ETCDCTL_ENDPOINTS: member.endpoint };
  const run = async (name: string, ...args: string[]) =>
    (await promisify(execFile)(join(bin, name), args, { env })).stdout;
  expect(await run("etcd", "--version")).toContain("etcd Version: 3.7.0");
  expect(await run("etcdutl", "version")).toMatch(/^etcdutl version: 3\.7\.0/);

  member.program = { name: "etcd", command: join(bin, "etcd"), args: [] };
  await member.start();
  await run("etcdctl", "put", "a", "kept");
  const snapshot = join(member.directory, "snapshot.db");
  await run("etcdctl", "snapshot", "save", snapshot);
  await member.end("SIGTERM");
  rmSync(member.dataDir, { recursive: true });
  const flags = {
    "--name": member.name,
    "--initial-cluster": `${member.name}=${member.peerUrl}`,
    "--initial-cluster-token": "k8s_etcd",
    "--initial-advertise-peer-urls": member.peerUrl,
    "--data-dir": member.dataDir,
  };
  await run("etcdutl", "snapshot", "restore", snapshot, ...Object.entries(flags).flat());
  await member.start();
  expect(await run("etcdctl", "get", "a")).toBe("a\nkept\n");
});
