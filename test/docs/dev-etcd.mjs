#!/usr/bin/env node
/**
 * Imitates `litecd --dev N` with etcd as the server. Usage: node dev-etcd.mjs ETCD --dev [N]. Runs the members on free ports and in a
 * temporary directory until Ctrl-C.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const [etcd, , count = "1"] = process.argv.slice(2);
const startedMs = performance.now();
const directory = mkdtempSync(join(tmpdir(), "litecd-dev-etcd-"));

async function freeUrls(number) {
  const servers = Array.from({ length: number }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const urls = servers.map((server) => `http://127.0.0.1:${server.address().port}`);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return urls;
}

async function fetchStatus(url) {
  const request = { method: "POST", body: "{}", signal: AbortSignal.timeout(1_000) };
  const response = await fetch(`${url}/v3/maintenance/status`, request).catch(() => undefined);
  return response?.ok ? response.json() : undefined;
}

const members = [];
const urls = await freeUrls(Number(count) * 2);
while (urls.length > 0) members.push({ name: `m${members.length + 1}`, client: urls.shift(), peer: urls.shift() });
const cluster = members.map(({ name, peer }) => `${name}=${peer}`).join(",");
for (const member of members) {
  const { name, client, peer } = member;
  const clientFlags = [`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`];
  const peerFlags = [
    `--listen-peer-urls=${peer}`,
    `--initial-advertise-peer-urls=${peer}`,
    `--initial-cluster=${cluster}`,
  ];
  const flags = [
    `--name=${name}`,
    `--data-dir=${join(directory, name)}`,
    "--unsafe-no-fsync",
    ...clientFlags,
    ...peerFlags,
  ];
  // Detached, so that Ctrl-C reaches only this script, which then kills the members.
  member.child = spawn(etcd, flags, { stdio: "ignore", detached: true });
}

function killMembers() {
  for (const { child } of members) child.kill("SIGKILL");
}
process.once("exit", killMembers);
process.once("SIGINT", killMembers);
process.once("SIGHUP", killMembers);
const exited = Promise.all(members.map(({ child }) => once(child, "close")));

let leader;
while (leader === undefined && members.every(({ child }) => child.exitCode === null && child.signalCode === null)) {
  const statuses = await Promise.all(members.map(({ client }) => fetchStatus(client)));
  const isReady = statuses.every((status) => status !== undefined && status.leader !== "0");
  if (isReady) leader = members[statuses.findIndex((status) => status.leader === status.header.member_id)];
  else await new Promise((resolve) => setTimeout(resolve, 20));
}
const memberLines = members.map(
  (member) =>
    `  ${member.name}  ${member.client}  (process ${member.child.pid}${members.length > 1 && member === leader ? ", the leader" : ""})`,
);
console.log(`${members.length === 1 ? "One member is" : `${members.length} members are`} ready after ${Math.round(performance.now() - startedMs)} ms:
${memberLines.join("\n")}
export ETCDCTL_ENDPOINTS=${members.map(({ client }) => client).join(",")}
The data is in ${directory} and is deleted on exit. Stop with Ctrl-C.
After exporting ETCDCTL_ENDPOINTS, run 'litectl console' to view the cluster in a browser.`);
await exited;
rmSync(directory, { recursive: true });
