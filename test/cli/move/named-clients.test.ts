/** A cutover to a cluster with an adopted CA refuses to lock out a named client. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { opensslCa, opensslPair } from "../../support/files/openssl-ca.js";
import { ManagedCluster } from "../../support/managed.js";
import { ended, Moving } from "./moving.js";

/** Creates the destination from a snapshot of the source. Only its first member has the name etcd.example.com. */
async function adopt(moving: Moving, cluster: ManagedCluster, names: readonly string[], login: readonly string[] = []) {
  const { directory } = cluster;
  const issuer = opensslCa(directory, "ca");
  const snapshot = join(directory, "old.db");
  await moving.succeed(["snapshot", "save", snapshot, ...login]);
  const adoption = [`--adopt-ca-cert=${issuer.certFile}`, `--adopt-ca-key=${issuer.keyFile}`, ...names];
  const first = await cluster.allocate();
  await cluster.init(first, [`--snapshot=${snapshot}`, "--keep-revisions", "--tls-san=etcd.example.com", ...adoption]);
  const access = (["ca", "cert", "key"] as const).map((name) => {
    writeFileSync(join(directory, name), cluster.admin[name]);
    return `--dest-${name === "ca" ? "cacert" : name}=${join(directory, name)}`;
  });
  const client = (name: string, host = "etcd.example.com"): string[] => {
    const { certFile, keyFile } = opensslPair(directory, name, { issuer });
    return [
      `--client-cacert=${issuer.certFile}`,
      `--client-cert=${certFile}`,
      `--client-key=${keyFile}`,
      `--client-host=${host}`,
    ];
  };
  const dryRun = async (...flags: string[]): Promise<string> => {
    const argv = [
      "make-mirror",
      "--keep-revisions",
      "--cut-over",
      "--dry-run",
      "--command-timeout=2s",
      first.clientUrl,
    ];
    const { exit, stderr } = await ended(moving.litectl([...argv, ...access, ...login, ...flags]));
    return `${exit} ${stderr}`;
  };
  return { client, dryRun };
}

it("tries a client of a source without authentication on every member", { timeout: 120_000 }, async () => {
  await using moving = await Moving.startSource("etcd 3.4", "litecd");
  await using cluster = await ManagedCluster.empty();
  const { client, dryRun } = await adopt(moving, cluster, ["--adopt-root=api", "--adopt-user=web"]);
  const api = client("api");
  expect(await dryRun(...api.slice(1))).toMatch(/^128 .*give all of --client-cacert/);
  expect(await dryRun()).toMatch(/^1 .*name a client that keeps its full access with --client-cert/);
  expect(await dryRun("--skip-auth")).toMatch(/^1 .*would lock out "web", which has no role at the destination/);
  const { auth } = cluster.connect();
  await auth.roles.add("web");
  await auth.users.add("web", { password: "secret" });
  await auth.users.grant("web", "web");
  expect(await dryRun(...api)).toMatch(
    /^0 The client "api" can connect to every member as etcd.example.com, with full access/,
  );
  expect(await dryRun(...client("web"))).toMatch(/^1 .*"web" would lose its access .*permission denied/);
  expect(await dryRun(...client("root"))).toMatch(/^1 .*"root" cannot connect to .*closed the connection/);
  const second = await cluster.allocate();
  await cluster.join(second).logged();
  expect(await dryRun(...api)).toContain(
    `cannot connect to ${second.clientUrl}: TLS: the server's certificate is not valid for etcd.example.com`,
  );
});

it("does not copy users that would lock out an adopted name", { timeout: 120_000 }, async () => {
  await using moving = await Moving.startSource("litecd", "litecd");
  const { auth } = moving.source.client;
  for (const name of ["root", "web"]) {
    await auth.roles.add(name);
    await auth.users.add(name, { password: "secret" });
    await auth.users.grant(name, name);
  }
  await auth.enable();
  await using cluster = await ManagedCluster.empty();
  const { client, dryRun } = await adopt(
    moving,
    cluster,
    ["--adopt-root=api", "--adopt-user=web"],
    ["--user=root:secret"],
  );
  expect(await dryRun()).toMatch(/^1 .*would lock out "api", which has no role at the source/);
  await cluster.connect().auth.users.delete("api");
  expect(await dryRun(...client("web"))).toMatch(
    /^0 The client "web" can connect to every member as etcd.example.com\./,
  );
});
