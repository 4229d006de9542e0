/** The plain HTTP endpoints, tested over a real socket and compared with a real etcd. */
import { once } from "node:events";
import { Agent, request as send } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { afterEach, describe, expect, it } from "vitest";
import { litecdVersion } from "../../../src/base/versions.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { createHttpHandler, type HttpHandlerOptions, redactSecrets } from "../../../src/serving/http/handler.js";
import type { HttpHealth } from "../../../src/serving/http/health-checks.js";
import { createHttpServer, type HttpServer, type HttpServerOptions } from "../../../src/serving/http/server.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { startEtcd } from "../../support/real-etcd.js";

const healthy: HttpHealth = {
  alarms: () => [],
  hasLeader: () => true,
  isLearner: () => false,
  linearizableRead: async () => undefined,
  serializableRead: async () => undefined,
};

const open: (() => Promise<void>)[] = [];

afterEach(async () => {
  for (const close of open.splice(0)) await close();
});

interface Started {
  readonly port: number;
  readonly http: HttpServer;
  readonly options: HttpHandlerOptions;
}

async function start(
  health: Partial<HttpHealth> = {},
  more: Partial<HttpHandlerOptions> = {},
  serverOptions: HttpServerOptions = {},
): Promise<Started> {
  const options: HttpHandlerOptions = {
    health: { ...healthy, ...health },
    metrics: createMetrics(),
    versions: { server: "3.7.0", storage: () => "3.7.0", cluster: () => "3.7.0" },
    access: { corsOrigins: ["*"], hostWhitelist: ["*"] },
    logger: silentLogger,
    paths: "all",
    ...more,
  };
  const http = createHttpServer(createHttpHandler(options), serverOptions);
  const sockets = new Set<Socket>();
  const listener = createServer((socket) => {
    sockets.add(socket);
    http.accept(socket);
  });
  await new Promise<void>((resolve) => void listener.listen(0, "127.0.0.1", resolve));
  open.push(async () => {
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => listener.close(resolve));
  });
  return { port: (listener.address() as { port: number }).port, http, options };
}

interface HttpResult {
  readonly status: number | undefined;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly body: string;
}

interface Options {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly agent?: Agent;
}

function fetchPath(
  port: number,
  path: string,
  { method = "GET", headers = {}, agent }: Options = {},
): Promise<HttpResult> {
  return new Promise((resolve, reject) => {
    const outgoing = send({ host: "127.0.0.1", port, path, method, headers, agent: agent ?? false }, (response) => {
      let body = "";
      response.setEncoding("utf8").on("data", (chunk: string) => (body += chunk));
      response.on("end", () => resolve({ status: response.statusCode, headers: response.headers, body }));
    });
    outgoing.on("error", reject).end();
  });
}

const timedOut = (): Promise<never> => Promise.reject(new Error("etcdserver: request timed out"));

describe("/version", () => {
  it("reports the etcd versions and the litecd version", async () => {
    const { port } = await start();
    const { status, headers, body } = await fetchPath(port, "/version");
    expect(status).toBe(200);
    expect(headers["content-type"]).toBe("application/json");
    expect(JSON.parse(body)).toEqual({
      etcdserver: "3.7.0",
      etcdcluster: "3.7.0",
      storage: "3.7.0",
      litecd: litecdVersion,
      litecdcommit: "unknown",
    });
  });

  it("reports not_decided while there is no cluster version", async () => {
    const { port } = await start(
      {},
      { versions: { server: "3.7.0", storage: () => "3.7.0", cluster: () => undefined } },
    );
    expect((await fetchPath(port, "/version")).body).toContain('"etcdcluster":"not_decided"');
  });
});

describe("/health", () => {
  it("is true, in a body without a trailing newline", async () => {
    const { port, options } = await start();
    expect(await fetchPath(port, "/health")).toMatchObject({ status: 200, body: '{"health":"true","reason":""}' });
    expect(options.metrics.serverHealthSuccess.samples({})[0]?.value).toBe(1);
  });

  it.each<[string, Partial<HttpHealth>, string, string]>([
    ["an alarm", { alarms: () => ["NOSPACE"] }, "", "ALARM NOSPACE"],
    ["the first of two alarms", { alarms: () => ["CORRUPT", "NOSPACE"] }, "", "ALARM CORRUPT"],
    [
      "an alarm, which takes precedence over a missing leader",
      { alarms: () => ["NOSPACE"], hasLeader: () => false },
      "",
      "ALARM NOSPACE",
    ],
    ["an unknown alarm", { alarms: () => ["FLOOD"] }, "", "ALARM UNKNOWN"],
    [
      "two alarms of which only one is excluded",
      { alarms: () => ["NOSPACE", "CORRUPT"] },
      "?exclude=NOSPACE",
      "ALARM CORRUPT",
    ],
    ["no leader", { hasLeader: () => false }, "", "RAFT NO LEADER"],
    ["a failed linearizable read", { linearizableRead: timedOut }, "", "RANGE ERROR:etcdserver: request timed out"],
    [
      "a failed serializable read",
      { serializableRead: timedOut },
      "?serializable=true",
      "RANGE ERROR:etcdserver: request timed out",
    ],
  ])("is false for %s", async (_what, health, query, reason) => {
    const { port, options } = await start(health);
    const { status, headers, body } = await fetchPath(port, `/health${query}`);
    expect([status, body]).toEqual([503, `${JSON.stringify({ health: "false", reason })}\n`]);
    expect(headers["content-type"]).toBe("text/plain; charset=utf-8");
    expect(options.metrics.serverHealthFailures.samples({})[0]?.value).toBe(1);
  });

  it("ignores excluded alarms", async () => {
    const { port } = await start({ alarms: () => ["NOSPACE", "CORRUPT"] });
    expect((await fetchPath(port, "/health?exclude=NOSPACE&exclude=CORRUPT")).status).toBe(200);
  });

  it("needs no leader for a serializable check", async () => {
    const { port } = await start({ hasLeader: () => false, linearizableRead: timedOut });
    expect((await fetchPath(port, "/health?serializable=true")).status).toBe(200);
  });

  it("cancels its read when the client disconnects", async () => {
    let signal: AbortSignal | undefined;
    const { port } = await start({ linearizableRead: (given) => ((signal = given), new Promise(() => undefined)) });
    const socket = connect({ port });
    socket.on("error", () => undefined).write("GET /health HTTP/1.1\r\nHost: h\r\n\r\n");
    await expect.poll(() => signal).toBeDefined();
    expect(signal?.aborted).toBe(false);
    socket.destroy();
    await expect.poll(() => signal?.aborted).toBe(true);
  });
});

describe("/livez and /readyz", () => {
  it("return ok, and list the checks with ?verbose", async () => {
    const { port } = await start();
    for (const path of ["/livez", "/readyz", "/livez/serializable_read", "/readyz/non_learner"]) {
      expect(await fetchPath(port, path)).toMatchObject({ status: 200, body: "ok\n" });
    }
    expect((await fetchPath(port, "/livez?verbose")).body).toBe("[+]serializable_read ok\nok\n");
    expect((await fetchPath(port, "/readyz?verbose")).body.split("\n").toSorted()).toEqual(
      [
        "",
        "[+]data_corruption ok",
        "[+]linearizable_read ok",
        "[+]non_learner ok",
        "[+]serializable_read ok",
        "ok",
      ].toSorted(),
    );
  });

  it("list every check when one fails, and end with an empty line", async () => {
    const { port } = await start({ linearizableRead: timedOut });
    const { status, headers, body } = await fetchPath(port, "/readyz");
    expect(status).toBe(503);
    expect(body).toContain("[-]linearizable_read failed: etcdserver: request timed out\n");
    expect(body).toContain("[+]serializable_read ok\n");
    expect(body.endsWith("\n\n")).toBe(true);
    expect(headers).toMatchObject({ "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" });
    expect((await fetchPath(port, "/livez")).status).toBe(200);
  });

  it.each<[string, Partial<HttpHealth>, number]>([
    ["a corrupt member", { alarms: () => ["CORRUPT"] }, 503],
    ["a member with a NOSPACE alarm", { alarms: () => ["NOSPACE"] }, 200],
    ["a learner", { isLearner: () => true }, 503],
    ["a member whose serializable read fails", { serializableRead: timedOut }, 503],
  ])("/readyz of %s", async (_what, health, status) => {
    const { port } = await start(health);
    expect((await fetchPath(port, "/readyz")).status).toBe(status);
  });

  it("report a paused member that has disk space again as catching up", async () => {
    const { port } = await start({ disk: () => ({ paused: true }) });
    expect((await fetchPath(port, "/readyz")).body).toContain("linearizable_read failed: the member is catching up");
  });

  it("skip excluded checks and ignore unknown names in exclude", async () => {
    const { port } = await start({ linearizableRead: timedOut });
    expect((await fetchPath(port, "/readyz?exclude=linearizable_read&exclude=nonsense&verbose")).body).not.toContain(
      "linear",
    );
    expect((await fetchPath(port, "/readyz/linearizable_read")).status).toBe(503);
    expect((await fetchPath(port, "/readyz/nonsense")).status).toBe(404);
    expect((await fetchPath(port, "/livez/linearizable_read")).status).toBe(404);
  });

  it("are counted in the metrics", async () => {
    const { port } = await start({ isLearner: () => true });
    await fetchPath(port, "/readyz");
    const text = (await fetchPath(port, "/metrics")).body;
    expect(text).toContain('etcd_server_healthcheck{type="readyz",name="non_learner"} 0\n');
    expect(text).toContain('etcd_server_healthchecks_total{type="readyz",name="non_learner",status="error"} 1\n');
    expect(text).toContain('etcd_server_healthchecks_total{type="readyz",name="data_corruption",status="success"} 1\n');
  });
});

function broken(): never {
  throw new Error("broken");
}

describe("other paths and methods", () => {
  it.each(["POST", "PUT", "DELETE", "HEAD"])("reject %s on GET-only paths", async (method) => {
    const { port } = await start();
    for (const path of ["/version", "/health", "/livez", "/readyz"]) {
      const { status, headers, body } = await fetchPath(port, path, { method });
      expect([status, headers["allow"]]).toEqual([405, "GET"]);
      expect(body).toBe(method === "HEAD" ? "" : "Method Not Allowed\n");
    }
  });

  it("serve metrics to any method", async () => {
    const { port } = await start();
    const { status, headers, body } = await fetchPath(port, "/metrics", { method: "POST" });
    expect(status).toBe(200);
    expect(headers["content-type"]).toBe("text/plain; version=0.0.4; charset=utf-8");
    expect(body).toContain("# TYPE etcd_server_has_leader gauge\n");
  });

  it("return 404 for unknown paths", async () => {
    const { port } = await start();
    for (const path of ["/", "/nope", "/v3alpha/kv/range", "/version/"]) {
      expect(await fetchPath(port, path)).toMatchObject({ status: 404, body: "404 page not found\n" });
    }
  });

  it("under /debug/pprof/ are disabled by default", async () => {
    const { port } = await start();
    for (const path of ["/debug/pprof/", "/debug/pprof/profile", "/debug/pprof/heap"]) {
      expect([path, (await fetchPath(port, path)).status]).toEqual([path, 404]);
    }
  });

  it("show /debug/vars as JSON, with secrets redacted", async () => {
    const { port } = await start();
    expect(JSON.parse((await fetchPath(port, "/debug/vars")).body)).toMatchObject({ cmdline: process.argv });
    expect(redactSecrets(["--auth-token", "jwt", "--initial-cluster-token=t"])).toEqual(
      "--auth-token *** --initial-cluster-token=t".split(" "),
    );
    expect(redactSecrets(["--discovery-endpoints=http://u:p@a:1,http://b:2"])).toEqual([
      "--discovery-endpoints=http://***@a:1,http://b:2",
    ]);
    const words = ["--name", "a", "--discovery-password=b", "--discovery-user", "root:c", "--debug"];
    const shown = ["--name", "a", "--discovery-password=***", "--discovery-user", "***", "--debug"];
    expect(redactSecrets(words)).toEqual(shown);
  });

  it("return profiles for Chrome's developer tools, one at a time", async () => {
    const { port } = await start({}, { debug: true });
    const first = fetchPath(port, "/debug/pprof/profile?seconds=0.3");
    await expect.poll(async () => (await fetchPath(port, "/debug/pprof/heap?seconds=0.01")).status).toBe(503);
    const cpu = await first;
    expect(cpu.headers["content-disposition"]).toContain(".cpuprofile");
    expect(JSON.parse(cpu.body)).toMatchObject({ nodes: expect.any(Array), samples: expect.any(Array) });
    const heap = await fetchPath(port, "/debug/pprof/heap?seconds=0.05");
    expect(JSON.parse(heap.body)).toMatchObject({ head: { children: expect.any(Array) } });
    expect((await fetchPath(port, "/debug/pprof/profile?seconds=0")).status).toBe(400);
    expect((await fetchPath(port, "/debug/pprof/profile?seconds=301")).status).toBe(400);
    expect((await fetchPath(port, "/debug/pprof/profile", { method: "POST" })).status).toBe(405);
  });

  it("return 500 for an unexpected error and keep serving", async () => {
    const { port } = await start({ alarms: broken });
    expect(await fetchPath(port, "/health")).toMatchObject({ status: 500, body: "Internal Server Error\n" });
    expect((await fetchPath(port, "/version")).status).toBe(200);
  });
});

describe("metrics URLs", () => {
  it("serve only metrics and health checks, for any host and without CORS headers", async () => {
    const access = { corsOrigins: ["*"], hostWhitelist: ["only.example"] };
    const { port } = await start({}, { paths: "metrics", access });
    for (const path of ["/metrics", "/health", "/livez", "/readyz"])
      expect((await fetchPath(port, path)).status).toBe(200);
    for (const path of ["/version", "/debug/vars", "/v3/kv/range"]) {
      expect(await fetchPath(port, path)).toMatchObject({ status: 404, body: "404 page not found\n" });
    }
    expect((await fetchPath(port, "/health")).headers["access-control-allow-origin"]).toBeUndefined();
  });
});

describe("access", () => {
  const cors = {
    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
    "access-control-allow-headers": "accept, content-type, authorization",
  };

  it.each([[["*"]], [["http://a.example", "*"]]])("is open to every origin for %j", async (corsOrigins) => {
    const { port } = await start({}, { access: { corsOrigins, hostWhitelist: [] } });
    const expected = { ...cors, "access-control-allow-origin": "*" };
    expect((await fetchPath(port, "/version")).headers).toMatchObject(expected);
    expect((await fetchPath(port, "/nope")).headers).toMatchObject(expected);
    expect(await fetchPath(port, "/version", { method: "OPTIONS" })).toMatchObject({
      status: 200,
      body: "",
      headers: expected,
    });
  });

  it("is open only to the listed origins", async () => {
    const { port } = await start({}, { access: { corsOrigins: ["http://a.example"], hostWhitelist: ["*"] } });
    const allowed = await fetchPath(port, "/version", { headers: { Origin: "http://a.example" } });
    expect(allowed.headers).toMatchObject({ ...cors, "access-control-allow-origin": "http://a.example" });
    for (const headers of [{ Origin: "http://b.example" }, {}]) {
      const other = await fetchPath(port, "/version", { headers });
      expect(other.status).toBe("Origin" in headers ? 403 : 200);
      expect(other.headers["access-control-allow-origin"]).toBeUndefined();
    }
  });

  it.each([
    ["127.0.0.1:2379", "http://127.0.0.1:2379", 200],
    ["[::1]:2379", "ws://[::1]:2379", 200],
    ["localhost:2379", "http://localhost:2379", 200],
    ["own.example:2379", "http://own.example:2379", 200],
    ["alias.example:2379", undefined, 200],
    ["localhost:2379", "http://localhost:3000", 403],
    ["127.0.0.1:2379", "null", 403],
    ["127.0.0.1:2379", "", 403],
    ["rebound.example:2379", "http://rebound.example:2379", 403],
    ["localhost.rebound.example", "http://localhost.rebound.example", 403],
    ["*:2379", "http://*:2379", 403],
  ])("without --cors, to the host %s from the origin %s returns %d", async (Host, Origin, expected) => {
    const access = { corsOrigins: [], hostWhitelist: ["*"], ownUrls: ["http://own.example:2379"] };
    const headers = Origin === undefined ? { Host } : { Host, Origin };
    for (const paths of ["all", "metrics"] as const) {
      const reply = await fetchPath((await start({}, { access, paths })).port, "/health", { headers });
      expect([reply.status, reply.headers["access-control-allow-origin"]]).toEqual([expected, undefined]);
    }
  });

  it.each([
    ["a.example", 200],
    ["a.example:2379", 200],
    ["[::1]:2379", 200],
    ["b.example", 421],
    ["a.example.evil", 421],
  ])("with the host name %s returns %d", async (host, expected) => {
    const access = { corsOrigins: ["*"], hostWhitelist: ["a.example", "::1"] };
    const { port } = await start({}, { access });
    expect((await fetchPath(port, "/version", { headers: { Host: host } })).status).toBe(expected);
  });
});

describe("a slow client", () => {
  const shortLimit = { headerMsMax: 300 };

  it("is disconnected if its request headers take too long, even if it keeps sending bytes", async () => {
    const { port } = await start({}, {}, shortLimit);
    const silent = connect(port, "127.0.0.1");
    const dripping = connect(port, "127.0.0.1");
    const second = connect(port, "127.0.0.1");
    second.write("GET /version HTTP/1.1\r\nHost: x\r\n\r\n");
    await once(second, "data");
    let received = "";
    for (const socket of [dripping, second]) {
      socket.on("data", (chunk: Buffer) => (received += chunk.toString()));
      socket.write("GET /version HTTP/1.1\r\nX-Long: ");
    }
    const drip = setInterval(() => [dripping, second].forEach((socket) => socket.write("x")), 20);
    const ends = [silent, dripping, second].map((socket) => {
      socket.on("error", () => undefined);
      return new Promise((resolve) => void socket.resume().once("close", resolve));
    });
    await Promise.all(ends);
    clearInterval(drip);
    expect(received).toBe("");
  });

  it("timeout does not apply while the server is preparing the response", async () => {
    let finish: (() => void) | undefined;
    const linearizableRead = (): Promise<void> => new Promise((resolve) => (finish = resolve));
    const { port } = await start({ linearizableRead }, {}, shortLimit);
    const response = fetchPath(port, "/health");
    const begunMs = performance.now();
    await expect.poll(() => performance.now() - begunMs).toBeGreaterThan(200);
    await expect.poll(() => finish).toBeDefined();
    finish?.();
    expect((await response).status).toBe(200);
  });
});

describe("closing", () => {
  it("closes idle connections immediately, and busy connections after their response", async () => {
    let finish: (() => void) | undefined;
    const linearizableRead = (): Promise<void> => new Promise((resolve) => (finish = resolve));
    const { port, http } = await start({ linearizableRead });
    const agent = new Agent({ keepAlive: true });
    await fetchPath(port, "/version", { agent });
    const [idle] = Object.values(agent.freeSockets).flatMap((sockets) => sockets ?? []);
    const busy = fetchPath(port, "/health");
    await expect.poll(() => finish).toBeDefined();
    if (idle === undefined) throw new Error("expected the agent to keep an idle connection");
    const gone = once(idle, "close");
    http.close();
    await gone;
    finish?.();
    const response = await busy;
    expect([response.status, response.headers["connection"]]).toEqual([200, "close"]);
    agent.destroy();
  });

  it("accepts no new connections", async () => {
    const { port, http } = await start();
    http.close();
    await expect(fetchPath(port, "/version")).rejects.toThrow();
  });
});

async function versionKeys(port: number): Promise<string[]> {
  return Object.keys(JSON.parse((await fetchPath(port, "/version")).body) as object);
}

describe("compared with a real etcd", () => {
  it("gives the same statuses, bodies and headers", async () => {
    await using etcd = await startEtcd();
    const theirPort = Number(etcd.endpoint.split(":").at(-1));
    const { port } = await start();
    const gets: readonly [path: string, options: Options][] = [
      "/health",
      "/health?serializable=true",
      "/livez",
      "/livez?verbose",
      "/livez/serializable_read",
      "/livez?exclude=serializable_read&verbose",
      "/readyz",
      "/readyz/x",
      "/nope",
      "/",
    ].map((path): [string, Options] => [path, {}]);
    const methods = ["POST", "HEAD", "OPTIONS", "PUT"].flatMap((method) =>
      ["/version", "/health", "/livez", "/nope"].map((path): [string, Options] => [path, { method }]),
    );
    const compared = ["content-type", "allow", "x-content-type-options", "content-length"];
    const shape = ({ status, headers, body }: HttpResult) => {
      const relevant = Object.entries(headers).filter(
        ([name]) => compared.includes(name) || name.startsWith("access-"),
      );
      return { status, body, headers: Object.fromEntries(relevant) };
    };
    for (const [path, options] of [...gets, ...methods]) {
      const [ours, theirs] = [await fetchPath(port, path, options), await fetchPath(theirPort, path, options)];
      expect({ path, options, ...shape(ours) }).toEqual({ path, options, ...shape(theirs) });
    }
  });

  it("has etcd's keys in /version, plus storage and those of litecd", async () => {
    await using etcd = await startEtcd();
    const { port } = await start();
    const theirs = await versionKeys(Number(etcd.endpoint.split(":").at(-1)));
    expect(theirs).toEqual(["etcdserver", "etcdcluster"]);
    expect(await versionKeys(port)).toEqual([...theirs, "storage", "litecd", "litecdcommit"]); // etcd has storage since 3.6
  });
});
