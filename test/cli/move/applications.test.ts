/** Moves a real kube-apiserver and a real Patroni from etcd to litecd and back, behind a TCP forwarder. Neither is restarted. Needs `dist`. */
import { execFileSync, spawn } from "node:child_process";
import { chmodSync, existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { expect, it } from "vitest";
import type { TcpProxy } from "../../../src/server/testing/types.js";
import { type Application, runMovingGuide, type Site } from "../../docs/moving-guide.js";
import { Sandbox } from "../../docs/sandbox.js";
import { Background } from "../../interop/session.js";
import { freePorts } from "../../support/free-ports.js";
import { isInPath } from "../../support/programs.js";
import { Moving } from "./moving.js";

const slowly = { timeout: 120_000, interval: 200 };
const postgres = "/usr/lib/postgresql";

function temporaryDirectory(moving: Moving): string {
  const directory = mkdtempSync(join(tmpdir(), "litecd-moved-"));
  moving.defer(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Follows the guide, and calls `check` while each cluster is in use. */
async function moveThereAndBack(moving: Moving, forwarder: TcpProxy, check: () => Promise<void>): Promise<void> {
  await moving.restoreDestination();
  for (const flags of [[], ["--lift-fence", "--yes"]]) {
    await moving.follow(...flags);
    await check();
    await moving.cutOver();
    moving.switchClients(forwarder);
    await moving.source.cluster.member(1).stop();
    if (flags.length === 0) await moving.source.cluster.member(1).start();
    moving.swap();
  }
  await check();
}

/** Makes the certificates as kubeadm does for an etcd behind a load balancer. */
function runKubeadm({ pki, host }: Site): void {
  const version = execFileSync("kubeadm", ["version", "-o", "short"], { encoding: "utf8" }).trim();
  const config = [
    {
      kind: "InitConfiguration",
      localAPIEndpoint: { advertiseAddress: "192.0.2.1" },
      nodeRegistration: { name: "node", criSocket: "unix:///none" },
    },
    {
      kind: "ClusterConfiguration",
      kubernetesVersion: version,
      certificatesDir: pki,
      etcd: { local: { serverCertSANs: [host] } },
    },
  ].map((document) => JSON.stringify({ apiVersion: "kubeadm.k8s.io/v1beta4", ...document }));
  writeFileSync(join(pki, "kubeadm.yml"), config.join("\n---\n"));
  execFileSync("kubeadm", ["init", "phase", "certs", "all", "--config", join(pki, "kubeadm.yml")], { stdio: "pipe" });
}

/** Starts kube-apiserver, a writer and a watch. Each check compares the acknowledged writes with a list and with the events. */
async function startApiServer({ pki: cwd, host }: Site): ReturnType<Application["start"]> {
  const [port] = await freePorts(1);
  writeFileSync(join(cwd, "tokens.csv"), "test,admin,admin,system:masters\n");
  const flags = [
    `--etcd-servers=https://${host}:2379 --bind-address=127.0.0.1 --secure-port=${port} --advertise-address=192.0.2.1`,
    "--etcd-cafile=etcd/ca.crt --etcd-certfile=apiserver-etcd-client.crt --etcd-keyfile=apiserver-etcd-client.key",
    "--tls-cert-file=apiserver.crt --tls-private-key-file=apiserver.key",
    "--token-auth-file=tokens.csv --service-cluster-ip-range=10.1.0.0/24 --service-account-issuer=test",
    "--service-account-key-file=sa.pub --service-account-signing-key-file=sa.key",
  ];
  const server = new Background(spawn("kube-apiserver", flags.join(" ").split(" "), { cwd }), []);
  const call = (query: string, body?: object) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      const headers = { authorization: "Bearer test", "content-type": "application/json" };
      const path = `/api/v1/namespaces/default/configmaps${query}`;
      request(
        { host: "127.0.0.1", port, path, method: body ? "POST" : "GET", headers, rejectUnauthorized: false },
        resolve,
      )
        .on("error", reject)
        .end(body && JSON.stringify(body));
    });
  const create = (name: string): Promise<boolean> =>
    call("", { metadata: { name } }).then(
      (response) => response.resume().statusCode === 201,
      () => false,
    );
  const stopServer = async (): Promise<void> => void (server.child.kill("SIGKILL") && (await server.exited));
  await expect
    .poll(() => create("first"), slowly)
    .toBe(true)
    .catch(async (error: unknown) => {
      await stopServer();
      throw new Error(server.stderr, { cause: error });
    });

  const events: string[] = [];
  createInterface((await call("?watch=1&timeoutSeconds=400")).on("error", () => {}))
    .on("error", () => {})
    .on("line", (line) => {
      const { type, object } = JSON.parse(line) as { type: string; object: { metadata: { name: string } } };
      events.push(`${type} ${object.metadata.name}`);
    });
  const acknowledged: string[] = [];
  const done = new AbortController();
  const writing = (async () => {
    for (let n = 0; !done.signal.aborted; n++) {
      if (await create(`map-${n}`)) acknowledged.push(`map-${n}`);
      await delay(20);
    }
  })();
  return {
    async check() {
      const count = acknowledged.length;
      await expect.poll(() => acknowledged.length, slowly).toBeGreaterThan(count + 50);
      const written = [...acknowledged];
      const { items } = JSON.parse(await text(await call(""))) as { items: { metadata: { name: string } }[] };
      const names = items.map(({ metadata }) => metadata.name);
      expect(names).toEqual(expect.arrayContaining(written));
      const added = names.map((name) => `ADDED ${name}`).toSorted();
      await expect.poll(() => events.slice(0, added.length).toSorted(), slowly).toEqual(added);
    },
    async [Symbol.asyncDispose]() {
      done.abort();
      await stopServer();
      await writing;
    },
  };
}

it.skipIf(!isInPath("kube-apiserver") || !isInPath("kubeadm"))(
  "kube-apiserver with kubeadm's certificates follows the guide, and loses no object and no event",
  { timeout: 400_000 },
  async () => {
    await using sandbox = await Sandbox.create();
    await runMovingGuide(sandbox, { createCertificates: runKubeadm, start: startApiServer });
  },
);

it.skipIf(!isInPath("patroni") || !existsSync(postgres))(
  "Patroni keeps its primary",
  { timeout: 400_000 },
  async () => {
    await using moving = await Moving.startSource("etcd", "litecd");
    const [forwarder, cwd] = [await moving.forwarder(), temporaryDirectory(moving)];
    chmodSync(cwd, 0o777);
    // PostgreSQL refuses to run as root.
    const [uid, gid] = ["-u", "-g"].map((flag) => Number(execFileSync("id", [flag, "nobody"])));
    const user = process.getuid?.() === 0 ? { uid, gid } : {};
    const login = { username: "postgres", password: "test" };
    const nodes: Background[] = [];
    for (const name of ["first", "second"]) {
      const [api, database] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
      const config = {
        scope: "db",
        name,
        restapi: { listen: api, connect_address: api },
        etcd3: { hosts: new URL(forwarder.endpoint).host, use_proxies: true },
        bootstrap: { dcs: { ttl: 30, loop_wait: 1, retry_timeout: 10 } },
        postgresql: {
          listen: database,
          connect_address: database,
          data_dir: join(cwd, name),
          bin_dir: join(postgres, readdirSync(postgres).at(-1) ?? "", "bin"),
          pgpass: join(cwd, `${name}.pgpass`),
          authentication: { superuser: login, replication: { ...login, username: "replicator" } },
          parameters: { unix_socket_directories: cwd, fsync: "off" },
        },
      };
      writeFileSync(join(cwd, `${name}.yml`), JSON.stringify(config));
      const node = new Background(spawn("patroni", [`${name}.yml`], { cwd, ...user }), []);
      moving.defer(async () => {
        // Patroni stops its PostgreSQL.
        node.child.kill("SIGTERM");
        await node.exited;
      });
      nodes.push(node);
      await expect.poll(() => node.stderr, slowly).toContain(`no action. I am (${name})`);
    }
    const leader = await moving.source.client.get("/service/db/leader");
    const rounds = () => nodes[0]?.stderr.split("the leader with the lock").length ?? 0;
    await moveThereAndBack(moving, forwarder, async () => {
      await expect.poll(rounds, slowly).toBeGreaterThan(rounds() + 3);
    });
    const { value, createRevision, lease } = leader ?? {};
    expect(await moving.source.client.get("/service/db/leader")).toMatchObject({ value, createRevision, lease });
    expect([value, nodes.flatMap(({ stderr }) => stderr.match(/.*(?:demot|promot).*/gi) ?? [])]).toEqual(["first", []]);
  },
);
