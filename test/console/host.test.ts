/** The console's HTTP API: access control, its responses, and that it cannot write without --write. */

import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { load } from "js-yaml";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { campaign, lock } from "../../src/client/concurrency/index.js";
import { bytes, createClient, type EtcdClient } from "../../src/client/index.js";
import { find, listLevel } from "../../src/console/host/handlers/browse.js";
import { ChangeFeed } from "../../src/console/host/handlers/change-feed.js";
import type { RequestContext } from "../../src/console/host/request-context.js";
import type { KeyView } from "../../src/console/messages.js";
import { configMap } from "../admin/values/sample-values.js";
import { onTerminal } from "../cli/on-terminal.js";
import { litectl, Member, onNode, residentLitecd } from "../support/member.js";
import { putAll, type RunningConsole, startConsole } from "./console.js";

const under = (name: string) => [{ kind: "prefix", name }];

let member: Member;
let client: EtcdClient;
let readOnly: RunningConsole;
let writable: RunningConsole;
beforeAll(async () => {
  member = await Member.create(residentLitecd);
  await member.start();
  client = createClient({ endpoints: member.endpoint });
  await client.put("app/name", "shop");
  [readOnly, writable] = await Promise.all([startConsole(member.endpoint), startConsole(member.endpoint, ["--write"])]);
});
afterAll(async () => {
  await Promise.all([readOnly, writable].map((running) => running?.[Symbol.asyncDispose]()));
  await client.close();
  await member.dispose();
});

interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
}

interface Sending {
  readonly headers?: Record<string, string>;
  readonly body?: string;
  readonly agent?: Agent;
}

/** Uses node:http, because fetch would override some of these headers. */
function send(to: RunningConsole, path: string, options: Sending = {}) {
  return new Promise<Reply>((resolve, reject) => {
    const { headers = {}, body, agent } = options;
    const sent = request(
      `${to.origin}${path}`,
      { method: body === undefined ? "GET" : "POST", headers, agent },
      (response) => {
        const parts: Buffer[] = [];
        response.on("data", (part: Buffer) => parts.push(part));
        response.on("end", () => {
          resolve({
            status: response.statusCode ?? 0,
            headers: response.headers,
            text: Buffer.concat(parts).toString(),
          });
        });
      },
    );
    sent.on("error", reject);
    sent.end(body);
  });
}

async function callApi(to: RunningConsole, route: string, payload: object, headers: Record<string, string> = {}) {
  const all = { "x-litectl-secret": to.secret, ...headers };
  const { status, text } = await send(to, `/${route}`, { headers: all, body: JSON.stringify(payload) });
  return { status, result: JSON.parse(text) as Record<string, unknown> };
}

describe("an API request", () => {
  it("from the page succeeds", async () => {
    const { status, result } = await callApi(readOnly, "key", { key: "app/name" });
    expect(status).toBe(200);
    expect(result).toMatchObject({ kv: { key: "app/name", value: { raw: "shop", about: "text, 4 B" }, version: 1 } });
  });

  it.each([
    ["without the secret", { "x-litectl-secret": "" }],
    ["with a wrong secret", { "x-litectl-secret": "A".repeat(32) }],
    ["from another origin", { origin: "http://127.0.0.1:1" }],
    ["from another site", { "sec-fetch-site": "cross-site" }],
    ["with a different Host header", { host: "shop.example" }],
  ])("%s is rejected with 403", async (_, headers) => {
    const { status, result } = await callApi(readOnly, "key", { key: "app/name" }, headers);
    expect(status).toBe(403);
    expect(Object.keys(result)).toEqual(["error"]);
  });

  it("with an unknown route, invalid JSON or an invalid pattern returns an error", async () => {
    expect(await callApi(readOnly, "toString", {})).toMatchObject({ status: 404 });
    const headers = { "x-litectl-secret": readOnly.secret };
    expect(await send(readOnly, "/key", { headers, body: "{" })).toMatchObject({ status: 400 });
    expect((await callApi(readOnly, "search", { text: "[" })).result["error"]).toContain("[ without a closing ]");
  });
});

describe("a value", () => {
  it("that is long and not JSON is quickly classified as text", async () => {
    await client.put("log", '{"level":"info"}\n'.repeat(20_000));
    const { result } = await callApi(readOnly, "key", { key: "log" });
    expect(result).toMatchObject({ kv: { value: { syntax: "text", about: "text, 340 kB" } } });
  });

  it("is recognized as YAML, but not just because it contains a colon", async () => {
    await client.put("yaml", "port: 80\nhosts:\n  - shop\n");
    await client.put("address", "10.1.0.7:2379");
    expect((await callApi(readOnly, "key", { key: "yaml" })).result).toMatchObject({
      kv: { value: { syntax: "YAML" } },
    });
    expect((await callApi(readOnly, "key", { key: "address" })).result).toMatchObject({
      kv: { value: { syntax: "text" } },
    });
  });

  it("from Kubernetes is shown decoded and cannot be edited", async () => {
    await client.as(bytes).put("registry/configmaps/shop/web-1", configMap);
    const { result } = await callApi(readOnly, "key", { key: "registry/configmaps/shop/web-1" });
    const { value } = result["kv"] as KeyView;
    expect(value.about).toMatch(/^binary, \d+ B, Kubernetes ConfigMap shop\/web-1$/);
    expect(value).toMatchObject({ syntax: "YAML" });
    expect(value.raw).toBeUndefined();
    expect(load(value.text)).toMatchObject({
      kind: "ConfigMap",
      data: { port: "80" },
      metadata: { labels: { app: "web" } },
    });
  });

  it("written before a compaction is shown with the change that created it", async () => {
    const { header: first } = await client.put("kept", "one");
    const { header } = await client.put("other", "");
    await client.compact(header.revision);
    const change = { key: "kept", revision: Number(first.revision) };
    expect((await callApi(readOnly, "history", change)).result).toMatchObject({
      changes: [{ revision: change.revision }],
    });
    expect((await callApi(readOnly, "change", change)).result).toMatchObject({ value: { raw: "one" }, others: [] });
  });
});

async function lines(): Promise<unknown> {
  return (await callApi(readOnly, "leases", {})).result["lines"];
}

it("lists the holder of a lock and the leader of an election before the waiters", async () => {
  await using other = createClient({ endpoints: member.endpoint });
  const abort = new AbortController();
  const { signal } = abort;
  await using held = await lock(client, "jobs/nightly");
  await using leadership = await campaign(client, "leader", "m1");
  const waiting = [lock(other, "jobs/nightly", { signal }), campaign(other, "leader", "m2", { signal })];
  const settled = Promise.allSettled(waiting);
  await expect.poll(lines).toMatchObject([
    { name: "jobs/nightly", claims: [{ key: held.key }, { value: expect.stringContaining(`pid ${process.pid}`) }] },
    { name: "leader", claims: [{ key: leadership.key, value: "m1" }, { value: "m2" }] },
  ]);
  abort.abort();
  await settled;
});

it("counts all readable keys of a partly readable branch, even at the end of a page", async () => {
  for (const key of ["parts", "parts/a", "parts/b", "parts/c"]) await client.put(key, "");
  const readable = ["parts", "parts/a", "parts/c"].map((key) => ({ start: key, end: `${key}\0` }));
  const context = { scope: { readable, separator: "/" }, client, options: {} } as unknown as RequestContext;
  // Make every branch exceed the time limit of a response.
  let ms = performance.now();
  using _ = vi.spyOn(performance, "now").mockImplementation(() => (ms += 100));
  const { branches } = await listLevel(context, { prefix: "" });
  expect(branches).toMatchObject([{ name: "parts" }, { name: "parts/", keys: 2 }]);
});

it("returns a selected key together with its neighbour, however slow the console is", async () => {
  for (const key of ["slow/a", "slow/b", "slow/c", "slow/d"]) await client.put(key, "");
  const scope = { readable: [{ start: "\0", end: undefined }], separator: "/" };
  const context = { scope, client, options: {} } as unknown as RequestContext;
  let ms = performance.now();
  using _ = vi.spyOn(performance, "now").mockImplementation(() => (ms += 100));
  expect(await listLevel(context, { prefix: "slow/", from: "slow/b", isAwaited: true })).toMatchObject({
    branches: [{ name: "slow/b" }, { name: "slow/c" }],
    next: "slow/c\0",
  });
});

it("searches thousands of keys per request, however slow the console is", async () => {
  await using own = await Member.create(residentLitecd);
  await own.start();
  await putAll(
    own.endpoint,
    Array.from({ length: 6_000 }, (_, at) => `many/${at}`),
  );
  await using ownClient = createClient({ endpoints: own.endpoint, timeoutMs: 3_600_000 });
  const scope = { readable: [{ start: "\0", end: undefined }], separator: "/" };
  const context = { scope, client: ownClient, options: {} } as unknown as RequestContext;
  let ms = performance.now();
  using _ = vi.spyOn(performance, "now").mockImplementation(() => (ms += 100));
  const { looked, next } = await find(context, { words: ["absent"], among: "names" });
  expect(looked).toBeGreaterThanOrEqual(4_000);
  expect(next).toBeDefined();
});

it("sends no changes to a user without read permissions", async () => {
  await using feed = new ChangeFeed(client, []);
  const { until } = await feed.since({ since: undefined, below: "" });
  const { until: later } = await feed.since({ since: until, below: "" });
  expect(await feed.since({ since: later, below: "" })).toMatchObject({ until: later, events: [] });
});

it.each([
  ["a minute are fetched", 2, { isWhole: true, events: [{ key: "slept" }] }],
  ["an hour are reported as missing", 60, { isWhole: false, events: [] }],
])("changes made while the feed was idle for %s", async (_what, minutes, expected) => {
  await using feed = new ChangeFeed(client, [{ start: "s", end: "t" }]);
  const countEvents = async (): Promise<number> => {
    await client.put("seen", "");
    return (await feed.since({ since: 0, below: "" })).events.length;
  };
  await expect.poll(countEvents).toBeGreaterThan(0);
  const { header } = await client.put("seen", "last");
  await expect
    .poll(async () => (await feed.since({ since: 0, below: "" })).events.at(-1)?.revision)
    .toBe(Number(header.revision));
  const { until } = await feed.since({ since: undefined, below: "" });
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  feed.start();
  vi.advanceTimersByTime(60_000);
  vi.useRealTimers();
  await client.put("slept", "");
  using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + minutes * 60_000);
  expect(await feed.since({ since: until, below: "" })).toMatchObject(expected);
});

it("reports an unreachable cluster, and resumes the change feed when it returns with different data", async () => {
  await using one = await Member.create(residentLitecd);
  await one.start();
  await using before = createClient({ endpoints: one.endpoint });
  for (const key of ["a", "b", "c"]) await before.put(key, "");
  await using running = await startConsole(one.endpoint, ["--command-timeout", "1s"]);
  const members = async (): Promise<unknown> => (await callApi(running, "cluster", { since: 0 })).result["members"];
  await expect.poll(members).toMatchObject([{ role: "leader" }]);
  await one.stop();
  const late = { status: 502, result: { error: "the request to the cluster timed out" } };
  await Promise.all([
    expect(callApi(running, "snapshot", {})).resolves.toEqual(late),
    expect.poll(members, { timeout: 10_000 }).toMatchObject([{ role: "silent" }]),
  ]);
  rmSync(one.dataDir, { recursive: true });
  await one.start();
  await using after = createClient({ endpoints: one.endpoint });
  const news = async (): Promise<unknown> => {
    await after.put("new", "");
    return (await callApi(running, "news", { since: 0, below: "new" })).result["events"];
  };
  await expect.poll(news, { timeout: 10_000 }).toContainEqual(expect.objectContaining({ key: "new" }));
});

describe("the page", () => {
  it("cannot load or run anything from another origin, or be embedded", async () => {
    const { headers, text } = await send(readOnly, "/");
    expect(headers["content-security-policy"]).toMatch(
      /^default-src 'none'; script-src 'self'; .*frame-ancestors 'none'$/,
    );
    expect(headers).toMatchObject({ "cache-control": "no-store", "referrer-policy": "no-referrer" });
    expect(text).not.toContain("NONCE");
    expect(await send(readOnly, "/", { headers: { host: "shop.example" } })).toMatchObject({ status: 403 });
    expect(await send(readOnly, "/main.js", { headers: { "sec-fetch-site": "cross-site" } })).toMatchObject({
      status: 403,
    });
    expect(await send(readOnly, "/../package.json")).toMatchObject({ status: 404 });
  });

  it("is at most 400 KB, compressed", () => {
    const folder = new URL("../../dist/console/", import.meta.url);
    const files = readdirSync(folder).map((name) => gzipSync(readFileSync(new URL(name, folder))).length);
    expect(files.length).toBeGreaterThan(3);
    expect(files.reduce((sum, size) => sum + size, 0)).toBeLessThan(400_000);
  });
});

describe("writing", () => {
  const put = { key: "app/name", value: "store", ifRevision: 0 };

  it("is unavailable without --write", async () => {
    for (const route of ["put", "count", "delete", "revert", "undo", "relocate", "import", "revoke"]) {
      expect((await callApi(readOnly, route, { ...put, revision: 99 })).status).toBe(404);
    }
    expect((await client.get("app/name"))?.value).toBe("shop");
  });

  it("reports a conflict instead of overwriting another client's value", async () => {
    const before = await client.put("edited", "one");
    await client.put("edited", "two");
    const payload = { key: "edited", value: "mine", ifRevision: Number(before.header.revision) };
    const { result } = await callApi(writable, "put", payload);
    expect(result).toMatchObject({ kind: "conflict", theirs: { value: { raw: "two" } } });
    expect((await client.get("edited"))?.value).toBe("two");
  });

  it("preserves a key's lease, or grants a new one if a TTL is given", async () => {
    await using lease = await client.leases.grant(60);
    const { header } = await client.put("leased", "one", { lease });
    const updated = await callApi(writable, "put", {
      key: "leased",
      value: "two",
      ifRevision: Number(header.revision),
    });
    expect((await client.get("leased"))?.lease).toBe(lease.id);
    const ifRevision = Number(updated.result["revision"]);
    await callApi(writable, "put", { key: "leased", value: "three", ifRevision, ttl: 600 });
    const own = (await client.get("leased"))?.lease ?? 0n;
    expect(own).not.toBe(lease.id);
    expect((await client.leases.timeToLive(own))?.grantedTtl).toBe(600);
    await client.leases.revoke(own);
  });

  const untilNow = { until: 0, mode: "unchanged", deletesNew: false };

  it.each(["undo", "revert"])("%s skips deleted keys that had a lease, whether or not it has ended", async (route) => {
    const [ended, alive] = [await client.leases.grant(600), await client.leases.grant(600)];
    await client.put("leases/alive", "", { lease: alive });
    const revision = Number((await client.put("leases/ended", "", { lease: ended })).header.revision);
    const { steps } = (await callApi(writable, "delete", { parts: under("leases/"), revision })).result;
    await ended.revoke();
    const { result } = await callApi(writable, route, { steps, prefix: "leases/", revision, ...untilNow });
    expect(result).toMatchObject({ written: 0, deleted: 0, conflicts: [], skipped: ["leases/alive", "leases/ended"] });
    expect(await client.count({ prefix: "leases/" })).toBe(0);
    await alive.revoke();
  });

  it("reports how far a revert got before it failed", async () => {
    await using small = await Member.create(residentLitecd);
    await small.start(["--max-txn-ops=4"]);
    await using root = createClient({ endpoints: small.endpoint });
    for (const key of "abcdefgh") await root.put(`k/${key}`, "old");
    const revision = Number((await root.delete({ prefix: "k/" })).header.revision) - 1;
    await root.auth.users.add("root", { password: "r" });
    await root.auth.users.grant("root", "root");
    await root.auth.roles.add("half");
    await root.auth.roles.grant("half", { kind: "read", range: { prefix: "k/" } });
    await root.auth.roles.grant("half", { kind: "write", range: { from: "k/", to: "k/e" } });
    await root.auth.users.add("ada", { password: "a" });
    await root.auth.users.grant("ada", "half");
    await root.auth.enable();
    await using limited = await startConsole(small.endpoint, ["--write", "--user=ada:a"]);
    const { result } = await callApi(limited, "revert", { prefix: "k/", revision, ...untilNow });
    expect(JSON.stringify(result)).toMatch(/4 keys had been reverted when it failed\..*permission denied/);
  });

  it("does not delete the key of a held lock in a revert", async () => {
    await using lease = await client.leases.grant(600);
    const revision = Number((await client.put("held/plain", "")).header.revision);
    const key = `held/lock/${lease.id.toString(16)}`;
    await client.put(key, "", { lease });
    const { result } = await callApi(writable, "revert", { prefix: "held/", revision, ...untilNow, deletesNew: true });
    expect(result).toMatchObject({ written: 0, deleted: 0, conflicts: [], skipped: [key] });
    await client.delete({ prefix: "held/" });
  });

  it("imports nothing from a file whose last line is invalid", async () => {
    const valid = Array.from({ length: 700 }, (_, at) => `{"key":"refused/${at}","value":""}\n`).join("");
    for (const last of ['{"key":"refused/0","value":"other"}', '{"key":"refused/z","value":"","lease":"7"}']) {
      const payload = {
        prefix: "",
        files: [{ name: "keys", content: Buffer.from(valid + last).toString("base64") }],
        existing: "skip",
        withLeases: true,
      };
      expect(JSON.stringify((await callApi(writable, "import", payload)).result)).toContain("line 701");
    }
    expect(await client.count({ prefix: "refused/" })).toBe(0);
  });

  it("rejects invalid JSON only if the page requests the syntax check", async () => {
    const payload = { key: "json", value: '{"a":}', ifRevision: 0 };
    expect((await callApi(writable, "put", { ...payload, syntax: "JSON" })).result["kind"]).toBe("malformed");
    expect((await callApi(writable, "put", payload)).result["kind"]).toBe("done");
  });

  it("deletes the counted keys, and nothing if a key was added since", async () => {
    await client.put("old/1", "");
    await client.put("old/2", "");
    const { result: counted } = await callApi(writable, "count", { parts: under("old/") });
    expect(counted["keys"]).toBe(2);
    await client.put("old/3", "");
    const revision = counted["revision"];
    expect((await callApi(writable, "delete", { parts: under("old/"), revision })).result).toMatchObject({
      kind: "conflict",
      keys: 0,
    });
    const again = (await callApi(writable, "count", { parts: under("old/") })).result;
    const { result } = await callApi(writable, "delete", { parts: under("old/"), revision: again["revision"] });
    expect(result).toMatchObject({ kind: "done", keys: 3 });
  });

  it("deletes unconditionally only with force: true, and never without --write", async () => {
    await client.put("busy/beat", "");
    for (const guard of [{}, { force: false }, { force: "true" }, { force: true, revision: 1 }]) {
      expect((await callApi(writable, "delete", { parts: under("busy/"), ...guard })).status).toBe(400);
    }
    const forced = { parts: under("busy/"), force: true };
    expect((await callApi(readOnly, "delete", forced)).status).toBe(404);
    expect((await callApi(writable, "delete", forced)).result).toMatchObject({ kind: "done", keys: 1 });
  });
});

it("rejects an oversized request, and serves the next request on the connection", async () => {
  const headers = { "x-litectl-secret": writable.secret };
  const [agent, body] = [new Agent({ keepAlive: true, maxSockets: 1 }), " ".repeat(17 * 1024 * 1024)];
  const payload = [body, '{"key":"app/name"}'].map((each) => send(writable, "/key", { headers, body: each, agent }));
  expect((await Promise.all(payload)).map(({ status }) => status)).toEqual([400, 200]);
  agent.destroy();
});

it("preserves the bytes of non-UTF-8 keys in requests and responses", async () => {
  const key = Uint8Array.of(0x62, 0xff, 0x2f, 0x00);
  await client.as(bytes).put(key, Uint8Array.of(0, 1, 2));
  const { result } = await callApi(readOnly, "search", { text: "b\udcff**" });
  expect(result["found"]).toEqual([{ key: "b\udcff/\0", value: "" }]);
  const found = await callApi(readOnly, "key", { key: "b\udcff/\0" });
  expect(found.result).toMatchObject({ kv: { value: { syntax: "hex", text: expect.stringContaining("00 01 02") } } });
});

it("times out a search with a pathological pattern, and serves the next request", async () => {
  await client.put(`endless/${"a".repeat(60)}`, "");
  // The standalone binary's regular expression engine finishes this match.
  await using running = await startConsole(member.endpoint, [], undefined, onNode("litectl"));
  const { result } = await callApi(running, "search", { text: `endless/${"*a".repeat(20)}b` });
  expect(result["error"]).toMatch(/^matching the pattern against key .* timed out after 1s/);
  expect(await callApi(running, "key", { key: "app/name" })).toMatchObject({ status: 200 });
});

it("serves a snapshot at a single-use URL", async () => {
  const { result } = await callApi(readOnly, "snapshot", {});
  const path = String(result["path"]);
  const first = await send(readOnly, path);
  expect(first.headers["content-disposition"]).toMatch(/^attachment; filename="snapshot-.*\.db"$/);
  expect(first.text.slice(0, 15)).toBe("SQLite format 3");
  expect(await send(readOnly, path)).toMatchObject({ status: 404 });
});

it("reports a port that is in use, and suggests --port", async () => {
  const port = new URL(readOnly.origin).port;
  await expect(startConsole(member.endpoint, ["--port", port])).rejects.toThrow(
    `Error: port ${port} is in use: choose another with --port`,
  );
});

it.each([
  [["--url", "tools.example.com"], "--url must be a URL such as"],
  [
    ["--url", "https://tools.example.com/etcd/"],
    "--url requires --port: set it to the port that the proxy forwards to",
  ],
  [["app/name"], "'console' takes at most one argument: a shared link to a key"],
])("rejects %j and explains the correct usage", async (flags, text) => {
  await expect(startConsole(member.endpoint, flags)).rejects.toThrow(text);
});

it("passes the URL to the browser in a private file, and then deletes the file", async () => {
  const folder = await mkdtemp(join(tmpdir(), "litecd-browser-"));
  try {
    const seen = join(folder, "seen");
    const opener = `#!/bin/sh\n{ stat -c %a "$1"; cat "$1"; echo "$1"; } > '${seen}'\nkill -INT $PPID\n`;
    await writeFile(join(folder, "xdg-open"), opener, { mode: 0o755 });
    const env = { PATH: `${folder}:${process.env["PATH"]}`, DISPLAY: ":0", HOME: folder };
    const argv = [litectl.command, ...litectl.args, "--endpoints", member.endpoint, "console", "--link-port=0"];
    const { output, exitCode } = await onTerminal(argv, { env });
    const [mode, page = "", file = ""] = (await readFile(seen, "utf8")).split("\n");
    expect([exitCode, mode]).toEqual([0, "600"]);
    expect(page).toContain(`url=${/^http:\S+/m.exec(output)?.[0]}"`);
    expect(existsSync(file)).toBe(false);
  } finally {
    await rm(folder, { recursive: true });
  }
});
