/** `clients`, `top` and `doctor` name the client that causes a cluster's load, also without a quorum. */
import { Agent, request } from "node:http";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { settled } from "../support/clients/leader.js";
import { rawClient } from "../support/clients/raw-client.js";
import { Cluster } from "../support/cluster.js";
import { etcdIn, litecd, Member } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

const culprits = ["lister", "poller", "watcher", "leaser", "script"].flatMap((name) => [
  `${name}-grpc`,
  `${name}-json`,
]);
const quietUsers = Array.from({ length: 50 }, (_, n) => `quiet-${n}`);
const tokens = new Map<string, string>();
const as = (user: string) => ({ metadata: { token: tokens.get(user) ?? "" } });
const base64 = (text: string) => Buffer.from(text).toString("base64");

let cluster: Cluster;
let quiet: ReturnType<typeof rawClient>[];

const run = (user: string, ...argv: string[]) =>
  litectl([...argv, "--endpoints", cluster.member(1).endpoint, "--auth-jwt-token", tokens.get(user) ?? ""]);

async function asJson(...argv: string[]) {
  await Promise.all(
    quiet.map((client, at) => client.range({ key: Buffer.from(`quiet/${at}/key`) }, as(`quiet-${at}`))),
  );
  return JSON.parse((await run("root", ...argv, "-w=json")).stdout);
}

const firstClient = (...flags: string[]) => expect.poll(async () => (await asJson("clients", ...flags)).clients[0]);

const firstPrefix = async () => (await asJson("top", "--once", "--interval=100ms")).prefixes[0];

const leaks = async () =>
  (await asJson("doctor")).findings.filter(({ name }: { name: string }) => name.endsWith("-leak"));

const topText = async () => (await run("root", "top", "--once", "--interval=100ms")).stdout;

/** One connection of a culprit, over gRPC or through the JSON gateway. */
interface Connection {
  range(key: string, rangeEnd?: string): Promise<unknown>;
  grant(): Promise<unknown>;
  watch(count: number): void;
  close(): void;
}

function overGrpc(endpoint: string, user: string): Connection {
  const client = rawClient(endpoint);
  const streams: { cancel(): void }[] = [];
  return {
    range: (key, rangeEnd = "") => client.range({ key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) }, as(user)),
    grant: () => client.leaseGrant({ TTL: 600n }, as(user)),
    watch: (count) => {
      const stream = client.watch(as(user));
      streams.push(stream);
      for (let n = 0; n < count; n++)
        stream.send({ requestUnion: { $case: "createRequest", value: { key: Buffer.from("w") } } });
    },
    close: () => {
      for (const stream of streams) stream.cancel();
      client.close();
    },
  };
}

function overJson(endpoint: string, user: string): Connection {
  const agent = new Agent({ keepAlive: true, maxSockets: 20, localAddress: "127.0.0.2" });
  const headers = { authorization: as(user).metadata.token, "user-agent": "culprit/1" };
  const post = (path: string, body: string) =>
    new Promise((resolve, reject) => {
      const sent = request(`http://${endpoint}${path}`, { method: "POST", agent, headers });
      sent.on("error", reject).on("response", (response) => response.resume().on("close", resolve));
      sent.end(body);
    });
  return {
    range: (key, rangeEnd = "") =>
      post("/v3/kv/range", JSON.stringify({ key: base64(key), range_end: base64(rangeEnd) })),
    grant: () => post("/v3/lease/grant", '{"TTL": 600}'),
    watch: (count) => void post("/v3/watch", JSON.stringify({ create_request: { key: base64("w") } }).repeat(count)),
    close: () => agent.destroy(),
  };
}

/** Repeats `work` until the test ends. */
function repeat(work: () => Promise<unknown>): void {
  const ended = new AbortController();
  const running = (async () => {
    while (!ended.signal.aborted) await work();
  })();
  onTestFinished(() => {
    ended.abort();
    return running;
  });
}

beforeAll(async () => {
  cluster = await Cluster.start({ program: litecd, size: 3, flags: ["--bcrypt-cost=4", "--unsafe-no-fsync"] });
  await settled(cluster);
  await using client = createClient({ endpoints: cluster.endpoints });
  await Promise.all(Array.from({ length: 40 }, (_, n) => client.put(`big/${n}`, "secret-value".repeat(4000))));
  await client.auth.roles.add("app");
  await client.auth.roles.grant("app", { kind: "readwrite", range: { all: true } });
  const users = ["root", ...culprits, ...quietUsers];
  const add = async (name: string) => {
    await client.auth.users.add(name, { password: "secret-password" });
    await client.auth.users.grant(name, name === "root" ? "root" : "app");
  };
  await Promise.all(users.map(add));
  await client.auth.enable();
  const raw = rawClient(cluster.member(1).endpoint);
  for (const name of users) tokens.set(name, (await raw.authenticate({ name, password: "secret-password" })).token);
  raw.close();
  quiet = quietUsers.map((_, at) => rawClient(cluster.member(1 + (at % 3)).endpoint));
});
afterAll(async () => {
  for (const client of quiet ?? []) client.close();
  await cluster.dispose();
});

describe.each([
  ["grpc", overGrpc, "127.0.0.1"],
  ["json", overJson, "127.0.0.2"],
] as const)("among 50 quiet clients, over %s, the first is", (protocol, connect, address) => {
  function culprit(name: string, member = 2) {
    const user = `${name}-${protocol}`;
    const connection = connect(cluster.member(member).endpoint, user);
    onTestFinished(() => connection.close());
    return { connection, who: { user, address } };
  }

  it("the client that sends large lists, which are also among the slow requests", async () => {
    const { connection, who } = culprit("lister");
    repeat(() => connection.range("big/", "big0"));
    await firstClient().toMatchObject(who);
    const { slow } = await asJson("clients", "--slow");
    expect(slow).toContainEqual(
      expect.objectContaining({ user: who.user, member: "m2", key: "big/", range_end: "big0" }),
    );
  });

  it("the hot key, with the client that reads it", async () => {
    const { connection, who } = culprit("poller");
    for (let n = 0; n < 4; n++) repeat(() => connection.range("/app/flags/dark"));
    await expect.poll(firstPrefix).toMatchObject({ prefix: "/app/flags/", key: "/app/flags/dark", ...who });
    // top leaves out a member that takes more than two seconds to respond.
    await expect.poll(topText).toContain(`/app/flags/dark from ${who.user} at ${address} `);
  });

  it("the client that leaks watches on two members", async () => {
    const [{ who, connection }, other] = [culprit("watcher"), culprit("watcher", 3)];
    connection.watch(700);
    other.connection.watch(500);
    await firstClient("--sort=watches").toMatchObject({
      ...who,
      watches: 1200,
      members: expect.arrayContaining(["m2", "m3"]),
    });
    await firstClient("--sort=watches", "--connections").toMatchObject({
      watches: 700,
      address: expect.stringMatching(/:\d+$/),
    });
  });

  it("the client that leaks leases, even after it has disconnected", async () => {
    const { connection, who } = culprit("leaser");
    const count = protocol === "grpc" ? 100 : 1000;
    await Promise.all(Array.from({ length: count }, () => connection.grant()));
    connection.close();
    await firstClient("--sort=leases").toMatchObject({ ...who, leases: count, connections: 0 });
  });

  it("the client that opens a connection per call", async () => {
    const user = `script-${protocol}`;
    repeat(async () => {
      const connection = connect(cluster.member(3).endpoint, user);
      await connection.range("k").finally(() => connection.close());
    });
    await firstClient("--sort=connects").toMatchObject({ user, address });
    await firstClient().toMatchObject({ user, address });
  });
});

it("doctor names the client that leaks leases, until they are revoked", async () => {
  const what = expect.stringContaining('User "leaser-json" at 127.0.0.2 ("culprit/1") holds 1000 leases');
  expect(await leaks()).toMatchObject([{ name: "lease-leak", what }]);
  const client = rawClient(cluster.member(1).endpoint);
  onTestFinished(client.close);
  const { leases } = await client.leaseLeases({}, as("root"));
  await Promise.all(leases.map(({ ID }) => client.leaseRevoke({ ID }, as("root"))));
  await expect.poll(async () => (await asJson("clients", "--sort=leases")).clients[0].leases).toBe(0);
});

it("no view shows a value, a password or a token, or lets a client control the terminal", async () => {
  const endpoints = cluster.member(1).endpoint;
  const client = createClient({ endpoints, auth: { token: tokens.get("quiet-0") ?? "" } });
  onTestFinished(() => client.close());
  await client.put("\u001b[2J\nforged/", "secret-value".repeat(100_000));
  repeat(() => client.put("\u001b[2J\nforged/", "secret-value").then(() => delay(20)));
  const views = [["clients"], ["clients", "--slow"], ["top", "--once", "--interval=100ms"]];
  await expect.poll(async () => (await run("root", "clients", "--slow")).stdout).toContain("\\x1b[2J\\x0aforged/");
  for (const view of views.flatMap((one) => [one, [...one, "-w=json"], [...one, "-w=table"]])) {
    const { stdout, exitCode } = await run("root", ...view);
    expect(exitCode).toBe(0);
    for (const text of ["secret-", "\u001b", "\nforged", ...tokens.values()]) expect(stdout).not.toContain(text);
  }
});

it("a user other than root sees no clients, and the same top as on etcd", async () => {
  const { exitCode, stderr } = await run("quiet-0", "clients");
  expect([exitCode, stderr]).toEqual([
    1,
    "Error: cannot list the clients: only a user with the root role may see the clients\n",
  ]);
  const top = JSON.parse((await run("quiet-0", "top", "--once", "--interval=100ms", "-w=json")).stdout);
  expect([top.keys, top.clients, top.prefixes]).toEqual([[], undefined, undefined]);
});

it("the last member lists its clients without a quorum, and the others as missing", async () => {
  await Promise.all([2, 3].map((number) => cluster.member(number).stop()));
  await expect.poll(async () => (await quiet[0]?.status({}, as("root")))?.leader).toBe(0n);
  const { clients, missing } = JSON.parse((await run("root", "clients", "-w=json")).stdout);
  expect(clients).toContainEqual(expect.objectContaining({ user: "quiet-0", members: ["m1"] }));
  expect(missing).toMatchObject([{ member: "m2" }, { member: "m3" }]);
});

it("a call that a limit delays ends with a hint, and a proxy's watches are marked as a proxy's", async () => {
  await using member = await Member.create(litecd, ["--max-client-write-rate=1"]);
  await member.start();
  const direct = (...argv: string[]) => litectl([...argv, "--endpoints", member.endpoint]);
  await direct("put", "k", "v".repeat(1000));
  // On a slow machine, the call or the request for the hint can time out before it reaches the member.
  const delayedPut = async () => (await direct("put", "k", "v", "--command-timeout=1s")).stderr;
  await expect.poll(delayedPut).toContain("The member limits its clients");
  await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${member.endpoint}`]);
  const connection = overGrpc(proxy.endpoint, "nobody");
  onTestFinished(() => connection.close());
  connection.watch(1);
  const first = async () => JSON.parse((await direct("clients", "--sort=watches", "-w=json")).stdout).clients[0];
  await expect.poll(first).toMatchObject({ watches: 1, user_agent: expect.stringContaining("(gRPC proxy)") });
});

it("on etcd, clients says that it is not available, and top counts writes", async () => {
  await using member = await Member.create(etcdIn(realEtcdDirectory));
  await member.start();
  const { exitCode, stderr } = await litectl(["clients", "--endpoints", member.endpoint]);
  expect([exitCode, stderr]).toEqual([1, expect.stringContaining("the server is etcd")]);
  const { stdout } = await litectl(["top", "--once", "--interval=100ms", "--endpoints", member.endpoint]);
  expect(stdout).toMatch(/QUOTA\nm1 .*\n\nNo keys were written.\n+$/);
});

it.each([
  [["now"], "takes no arguments"],
  [["--sort=size"], 'invalid --sort "size"'],
  [["--limit=0"], "--limit must be from 1 to 1000"],
  [["--slow", "--connections"], "--slow cannot be used with"],
])("clients %j is refused", async (flags, message) => {
  expect(await run("root", "clients", ...flags)).toMatchObject({
    exitCode: 128,
    stderr: expect.stringContaining(message),
  });
});
