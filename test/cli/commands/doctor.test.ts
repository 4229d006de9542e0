/** Tests `doctor` on healthy and unhealthy clusters of litecd and etcd. */
import { createServer, type ServerResponse } from "node:http";
import { type AddressInfo, connect, createServer as createMute, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { readMetricsPage, readPage } from "../../../src/admin/members/http-pages.js";
import { tryFetch } from "../../../src/admin/members/member-reachability.js";
import { createClient } from "../../../src/client/index.js";
import { TestCa } from "../../support/certificates.js";
import { Cluster, quickTicks } from "../../support/cluster.js";
import { freePort } from "../../support/free-ports.js";
import { litecd, Member } from "../../support/member.js";
import { waitedOutMs } from "../../support/timing.js";
import { litectl } from "../captured.js";
import { serverTargets } from "../servers.js";

interface Finding {
  readonly name: string;
  readonly member?: string;
  readonly what: string;
}

/** Runs `doctor -w json` and returns its exit code and parsed report. */
async function doctor(endpoints: readonly string[], ...flags: readonly string[]) {
  const { exitCode, stdout } = await litectl(["doctor", "-w=json", "--endpoints", endpoints.join(","), ...flags]);
  const { findings, ...rest } = JSON.parse(stdout) as { findings: readonly Finding[]; unseen: readonly unknown[] };
  return { exitCode, names: findings.map(({ name, member }) => [name, member]), findings, ...rest };
}

describe.each(serverTargets)("on $name", ({ program }) => {
  let cluster: Cluster;

  beforeAll(async () => {
    cluster = await Cluster.start({ program, size: 3, flags: [...quickTicks, "--unsafe-no-fsync"] });
  });
  afterAll(() => cluster.dispose());

  it("reports no problems for three healthy members", async () => {
    const { exitCode, stdout, stderr } = await litectl(["doctor", "--endpoints", cluster.endpoints[0] ?? ""]);
    expect({ exitCode, stdout, stderr }).toEqual({
      exitCode: 0,
      stdout: "3 members: no problems found.\n",
      stderr: "",
    });
  });

  it("applies --command-timeout to an endpoint that accepts connections but never responds", async () => {
    const held: Socket[] = [];
    const mute = createMute((socket) => void held.push(socket));
    await new Promise<void>((resolve) => mute.listen(0, "127.0.0.1", resolve));
    try {
      const endpoint = `127.0.0.1:${(mute.address() as AddressInfo).port}`;
      const { exitCode, findings } = await doctor(
        [endpoint, ...cluster.endpoints],
        `--command-timeout=${waitedOutMs}ms`,
      );
      expect([exitCode, findings.map(({ name }) => name)]).toEqual([1, ["endpoint-silent"]]);
      expect(findings[0]?.what).toContain("the server accepts connections but does not respond");
    } finally {
      for (const socket of held) socket.destroy();
      await new Promise((resolve) => mute.close(resolve));
    }
  });

  it("reports an alarm until it is disarmed", async () => {
    await using client = createClient({ endpoints: cluster.endpoints });
    const memberID = (await client.raw.cluster.memberList({})).members.find(({ name }) => name === "m2")?.ID ?? 0n;
    await client.raw.maintenance.alarm({ action: 1, memberID, alarm: 1 });
    const unhealthy = await doctor(cluster.endpoints);
    expect(unhealthy).toMatchObject({ exitCode: 1, names: [["alarm", "m2"]], well: false, members: 3 });
    await client.raw.maintenance.alarm({ action: 2, memberID, alarm: 1 });
    await expect(doctor(cluster.endpoints)).resolves.toMatchObject({ exitCode: 0, findings: [], well: true });
  });

  it("reports a stopped member, then the lost quorum, and exits with 2 when all members are down", async () => {
    await cluster.member(3).stop();
    const one = await doctor(cluster.endpoints);
    expect(one).toMatchObject({ exitCode: 1, names: [["member-silent", "m3"]] });
    expect(one.findings[0]?.what).toMatch(/^m3 is not responding at http:\S+: connection refused/);
    await cluster.member(2).stop();
    const two = await doctor(cluster.endpoints, `--command-timeout=${waitedOutMs}ms`);
    expect(two.names).toEqual([
      ["no-quorum", undefined],
      ["member-silent", "m2"],
      ["member-silent", "m3"],
    ]);
    // etcd does not report the end of its log, so no copy of it can be called the best.
    const name = expect.stringMatching(/^m1 /);
    const isRanked = "recovery" in two && "best" in (two.recovery as object);
    const first = isRanked ? { name, revision: 1 } : { name, why: expect.stringContaining("only committed index") };
    expect(two).toMatchObject({ recovery: { copies: [first, {}, {}] } });
    expect(isRanked).toBe(program.name === litecd.name);
    await cluster.member(1).stop();
    const { exitCode, stdout, stderr } = await litectl(["doctor", "--endpoints", cluster.endpoints.join(",")]);
    expect([exitCode, stdout]).toEqual([2, ""]);
    expect(stderr).toMatch(
      /^Error: failed to get the member list from any endpoint\n127\.0\.0\.1:\d+: connection refused/,
    );
    const json = await litectl(["doctor", "-w=json", "--endpoints", cluster.endpoints.join(",")]);
    const unseen = [{ name: "all", why: expect.stringContaining("failed to get the member list") }];
    expect([json.exitCode, JSON.parse(json.stdout)]).toEqual([2, { well: false, members: 0, findings: [], unseen }]);
  });

  it("reports a lost quorum even though login fails, as do other commands", async () => {
    await using locked = await Cluster.start({
      program,
      size: 2,
      flags: [...quickTicks, "--unsafe-no-fsync", "--bcrypt-cost=4"],
    });
    const at = ["--endpoints", locked.endpoints.join(",")];
    for (const line of ["user add root:pw", "user grant-role root root", "auth enable"]) {
      expect(await litectl([...line.split(" "), ...at])).toMatchObject({ exitCode: 0 });
    }
    const wrong = await litectl(["doctor", ...at, "--user=root:wrong"]);
    expect(wrong).toMatchObject({ exitCode: 2, stderr: expect.stringContaining("authentication failed") });
    expect(await litectl(["user", "add", "ada:pw", ...at, "--user=root:pw"])).toMatchObject({ exitCode: 0 });
    const limited = await doctor(locked.endpoints, "--user=ada:pw");
    expect(limited.names.map(([name]) => name)).not.toContain("check-failed");
    expect(limited.unseen).toContainEqual(
      expect.objectContaining({ why: expect.stringContaining("permission denied") }),
    );
    await locked.member(2).stop();
    const [survivor = ""] = locked.endpoints;
    const metrics = async () => (await readPage({ url: `http://${survivor}`, tls: {} }, "/metrics", 60_000)).text;
    await expect.poll(metrics, { timeout: 60_000 }).toContain("\netcd_server_has_leader 0");
    const login = ["--user=root:pw", "--dial-timeout=500ms"];
    const { exitCode, names, unseen } = await doctor(locked.endpoints, ...login);
    expect([exitCode, names.map(([name]) => name)]).toEqual([1, ["no-quorum", "endpoint-silent"]]);
    expect(unseen).toContainEqual({ name: "alarm", why: "not logged in" });
    const get = await litectl(["get", "k", ...at, ...login]);
    const [error, log = ""] = get.stderr.split("\n");
    expect([get.exitCode, error]).toEqual([2, "Error: context deadline exceeded"]);
    expect(JSON.parse(log)).toMatchObject({ error: expect.stringContaining(`No quorum: ${survivor} has no leader`) });
  });

  it("reports a member whose advertised URL is unreachable, using the endpoint from the command line", async () => {
    await using member = await Member.create(program, [
      `--advertise-client-urls=http://127.0.0.1:${await freePort()}`,
      "--unsafe-no-fsync",
    ]);
    await member.start();
    await expect(doctor([member.endpoint])).resolves.toMatchObject({ exitCode: 1, names: [["url-unreachable", "m1"]] });
  });

  it("checks the server certificates and the client certificate", async () => {
    const ca = await TestCa.create("house CA");
    try {
      const [server, client] = await Promise.all([
        ca.issue({ commonName: "server", validHours: { from: -900, until: 100 } }),
        ca.issue({ commonName: "ada", validHours: { from: -900, until: 50 } }),
      ]);
      const files = [`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`];
      await using member = await Member.create(program, [...files, "--unsafe-no-fsync"], "https");
      await member.start();
      const own = [`--cacert=${ca.caFile}`, `--cert=${client.certFile}`, `--key=${client.keyFile}`];
      const { exitCode, findings } = await doctor([`https://${member.endpoint}`], ...own);
      expect(exitCode).toBe(1);
      expect(findings.map(({ what }) => what.replace(/ on \d{4}-.*/, ""))).toEqual([
        'The certificate "ada" of --cert expires',
        `The certificate "server" at https://${member.endpoint} expires`,
      ]);
    } finally {
      ca.remove();
    }
  });
});

it("reports a transaction whose response exceeded the limit", async () => {
  await using member = await Member.create(litecd, ["--unsafe-no-fsync", "--max-txn-response-bytes=1048576"]);
  await member.start();
  await using client = createClient({ endpoints: member.endpoint });
  await client.put("k", "v".repeat(600_000));
  const read = { request: { $case: "requestRange", value: { key: Buffer.from("k") } } } as const;
  await expect(client.raw.kv.txn({ success: [read, read, read] })).rejects.toThrow("--max-txn-response-bytes");
  expect((await doctor([member.endpoint])).names).toEqual([["request-oversized", "m1"]]);
});

it("reports a front end that starts to reset HTTP requests, but not a port that serves only gRPC", async () => {
  const port = await freePort();
  const endpoint = `127.0.0.1:${port}`;
  await using member = await Member.create(litecd, ["--unsafe-no-fsync", `--advertise-client-urls=http://${endpoint}`]);
  await member.start();
  let isResetting = false;
  const frontEnd = createMute((socket) => {
    socket.on("error", () => {});
    socket.once("data", (first) => {
      if (isResetting && first.toString().startsWith("GET ")) return void socket.resetAndDestroy();
      isResetting ||= first.toString().startsWith("GET /metrics");
      const upstream = connect(Number(member.endpoint.split(":")[1]), "127.0.0.1").on("error", () => socket.destroy());
      upstream.write(first);
      socket.pipe(upstream).pipe(socket);
    });
  });
  onTestFinished(() => void frontEnd.close());
  await new Promise<void>((resolve) => frontEnd.listen(port, "127.0.0.1", resolve));
  expect((await doctor([endpoint])).names).toEqual([["check-failed", "m1"]]);
  expect(await doctor([endpoint])).toMatchObject({
    names: [],
    unseen: expect.arrayContaining([expect.objectContaining({ why: expect.stringContaining("/metrics") })]),
  });
});

it("reports a member with a rolled-back disk from the metrics alone, when there is no quorum to log in", async () => {
  const page = 'etcd_server_has_leader 0\nlitecd_peer_entries_lost{Remote="3",lost_by="peer"} 1\n';
  await using server = createServer((_request, response) => void response.end(page));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { names } = await doctor([url], `--command-timeout=${waitedOutMs}ms`);
  expect(names.map(([name]) => name)).toEqual(["no-quorum", "member-rolled-back"]);
});

it.each(["--user=", "--user=root:secret"])(
  "explains a TLS endpoint that accepts connections but never responds, with %s",
  async (user) => {
    await using mute = createMute((socket) => void socket.on("error", () => {}).resume());
    await new Promise<void>((resolve) => mute.listen(0, "127.0.0.1", resolve));
    const endpoint = `https://127.0.0.1:${(mute.address() as AddressInfo).port}`;
    const { exitCode, stderr } = await litectl([
      "doctor",
      user,
      "--endpoints",
      endpoint,
      `--command-timeout=${waitedOutMs}ms`,
    ]);
    expect(exitCode).toBe(2);
    expect(stderr).toMatch(
      /accepts connections but does not respond.*\n.*Start the missing members.*--force-new-cluster/,
    );
  },
);

describe("readPage", () => {
  it("does not follow redirects", async () => {
    const requested: (string | undefined)[] = [];
    const server = createServer(({ url }, response) => {
      requested.push(url);
      response.writeHead(302, { location: "/elsewhere" }).end();
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    try {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      await expect(readPage({ url, tls: {} }, "/metrics", 5_000)).rejects.toThrow("unexpected HTTP status 302");
      expect(requested).toEqual(["/metrics"]);
    } finally {
      await new Promise((resolve) => server.close(resolve));
    }
  });

  it.each([
    ["404", (response: ServerResponse) => response.writeHead(404).end(), undefined],
    ["a closed connection", (response: ServerResponse) => response.destroy(), undefined],
    [
      "HTTP/2 frames",
      (response: ServerResponse) => response.socket?.end(Buffer.from("000000040000000000", "hex")),
      undefined,
    ],
    ["500", (response: ServerResponse) => response.writeHead(500).end(), true],
  ])("counts %s as a failure only if the port serves the page", async (_, respond, isFailure) => {
    await using server = createServer((_request, response) => void respond(response));
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const page = await tryFetch(readPage({ url, tls: {} }, "/metrics", 60_000));
    expect(page.kind === "unknown" ? page.isFailure : page).toBe(isFailure);
  });

  it.each([
    ["only /metrics", true],
    ["every page", undefined],
  ])("counts a reset of %s as a failure: %s", async (_, isFailure) => {
    await using server = createServer(
      ({ url }, response) =>
        void (isFailure && url !== "/metrics" ? response.writeHead(404).end() : response.destroy()),
    );
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const page = await tryFetch(readMetricsPage({ url, tls: {} }, 60_000));
    expect(page.kind === "unknown" ? page.isFailure : page).toBe(isFailure);
  });

  it("times out on an incomplete response", async () => {
    const server = createServer((_, response) => void response.write("half a page"));
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    try {
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      await expect(readPage({ url, tls: {} }, "/metrics", 100)).rejects.toThrow("timed out after 0.1 s");
    } finally {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    }
  });
});
