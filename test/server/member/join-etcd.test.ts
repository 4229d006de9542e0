/** A member that is configured to join a real etcd cluster. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import { findBootstrapHint } from "../../../src/server/config/bootstrap-checks.js";
import { startServer } from "../../../src/server/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { freePorts } from "../../support/free-ports.js";
import { startRealEtcd } from "../../support/real-etcd.js";
import { configOf } from "../config/parse.js";

let dataDir: string;

beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), "litecd-join-"));
});
afterEach(() => rmSync(dataDir, { recursive: true, force: true }));

function onFatal(error: unknown): never {
  throw error;
}

/** Tries to join the member at a peer URL, and returns the error message. */
async function joinFailure(peerUrl: string, ...more: readonly string[]): Promise<string> {
  const [client, peer] = await freePorts(2);
  const own = `${new URL(peerUrl).protocol}//127.0.0.1:${peer}`;
  const flags = [
    `--name=new --data-dir=${dataDir} --initial-cluster-state=existing --initial-cluster=old=${peerUrl},new=${own}`,
    `--listen-client-urls=http://127.0.0.1:${client} --advertise-client-urls=http://127.0.0.1:${client}`,
    `--listen-peer-urls=${own} --initial-advertise-peer-urls=${own}`,
  ];
  return startServer({ config: configOf([...flags, ...more].join(" ")), logger: silentLogger, onFatal }).then(
    (server) => server.close().then(() => "joined"),
    (error: Error) => error.message,
  );
}

it.each([
  { scheme: "http", tls: [] },
  { scheme: "https", tls: ["--peer-auto-tls"] },
])("reports that litecd and etcd members cannot be mixed, over $scheme", async ({ scheme, tls }) => {
  const [port] = await freePorts(1);
  const url = `${scheme}://127.0.0.1:${port}`;
  const flags = [`--listen-peer-urls=${url}`, `--initial-advertise-peer-urls=${url}`, `--initial-cluster=m1=${url}`];
  await using etcd = await startRealEtcd({
    flags: [...flags, "--heartbeat-interval=10", "--election-timeout=100", ...tls],
  });
  const message = await joinFailure(url, ...tls);
  expect(message).toMatch(
    /^the member at \S+ runs etcd 3\.\d+\.\d+: litecd and etcd members cannot be in the same cluster$/,
  );
  expect(findBootstrapHint(message)).toContain("moving.md");
  expect((await etcd.etcdctl(["endpoint", "health"])).code).toBe(0);
});

it("does not mistake a litecd client port or a closed port for etcd", async () => {
  await using server = await startTestServer();
  const [closed] = await freePorts(1);
  for (const url of [server.endpoints[0] ?? "", `http://127.0.0.1:${closed}`]) {
    expect(await joinFailure(url)).toMatch(/^cannot fetch cluster info/);
  }
});
