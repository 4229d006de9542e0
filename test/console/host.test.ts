/** Who gets an answer from the console, and that it has no way to write unless it was told to. */

import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { campaign, lock } from "../../src/client/concurrency/index.js";
import { bytes, createClient, type EtcdClient } from "../../src/client/index.js";
import { Feed } from "../../src/console/host/answers/change-feed.js";
import { levelOf } from "../../src/console/host/answers/keys.js";
import type { Asking } from "../../src/console/host/question.js";
import type { KeyView } from "../../src/console/messages.js";
import { onTerminal } from "../cli/on-terminal.js";
import { configMap } from "../explore/values/stored.js";
import { litectl, Member, residentLitecd } from "../support/member.js";
import { type RunningConsole, startConsole } from "./console.js";

let member: Member;
let client: EtcdClient;
let looking: RunningConsole;
let writing: RunningConsole;
beforeAll(async () => {
  member = await Member.create(residentLitecd);
  await member.start();
  client = createClient({ endpoints: member.endpoint });
  await client.put("app/name", "shop");
  [looking, writing] = await Promise.all([startConsole(member.endpoint), startConsole(member.endpoint, ["--write"])]);
});
afterAll(async () => {
  await Promise.all([looking, writing].map((running) => running?.[Symbol.asyncDispose]()));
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

/** fetch would set some of these headers itself. */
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

async function ask(to: RunningConsole, question: string, asked: object, headers: Record<string, string> = {}) {
  const all = { "x-litectl-secret": to.secret, ...headers };
  const { status, text } = await send(to, `/${question}`, { headers: all, body: JSON.stringify(asked) });
  return { status, answer: JSON.parse(text) as Record<string, unknown> };
}

describe("a question", () => {
  it("is answered to the page", async () => {
    const { status, answer } = await ask(looking, "key", { key: "app/name" });
    expect(status).toBe(200);
    expect(answer).toMatchObject({ kv: { key: "app/name", value: { raw: "shop", about: "text, 4 B" }, version: 1 } });
  });

  it.each([
    ["without the secret", { "x-litectl-secret": "" }],
    ["with another secret", { "x-litectl-secret": "A".repeat(32) }],
    ["from another origin", { origin: "http://127.0.0.1:1" }],
    ["from another site", { "sec-fetch-site": "cross-site" }],
    ["to another host", { host: "shop.example" }],
  ])("%s gets nothing", async (_, headers) => {
    const { status, answer } = await ask(looking, "key", { key: "app/name" }, headers);
    expect(status).toBe(403);
    expect(Object.keys(answer)).toEqual(["error"]);
  });

  it("that nobody knows, or that is no JSON, is refused in words", async () => {
    expect(await ask(looking, "toString", {})).toMatchObject({ status: 404 });
    const headers = { "x-litectl-secret": looking.secret };
    expect(await send(looking, "/key", { headers, body: "{" })).toMatchObject({ status: 400 });
    expect((await ask(looking, "search", { text: "[", isInValues: false })).answer["error"]).toContain("[ without a ]");
  });
});

describe("a value", () => {
  it("that is long and no JSON is a text at once", async () => {
    await client.put("log", '{"level":"info"}\n'.repeat(20_000));
    const { answer } = await ask(looking, "key", { key: "log" });
    expect(answer).toMatchObject({ kv: { value: { syntax: "text", about: "text, 340 kB" } } });
  });

  it("that is YAML is known as such, and a text with a colon as a text", async () => {
    await client.put("yaml", "port: 80\nhosts:\n  - shop\n");
    await client.put("address", "10.1.0.7:2379");
    expect((await ask(looking, "key", { key: "yaml" })).answer).toMatchObject({ kv: { value: { syntax: "YAML" } } });
    expect((await ask(looking, "key", { key: "address" })).answer).toMatchObject({ kv: { value: { syntax: "text" } } });
  });

  it("of Kubernetes is shown as its object, and not to be edited", async () => {
    await client.as(bytes).put("registry/configmaps/shop/web-1", configMap);
    const { answer } = await ask(looking, "key", { key: "registry/configmaps/shop/web-1" });
    const { value } = answer["kv"] as KeyView;
    expect(value.about).toMatch(/^binary, \d+ B, Kubernetes ConfigMap shop\/web-1$/);
    expect(value).toMatchObject({ syntax: "JSON" });
    expect(value.raw).toBeUndefined();
    expect(JSON.parse(value.text)).toMatchObject({ kind: "ConfigMap", metadata: { labels: { app: "web" } } });
  });

  it("that compaction has left is shown with the change that made it", async () => {
    const { header: first } = await client.put("kept", "one");
    const { header } = await client.put("other", "");
    await client.compact(header.revision);
    const change = { key: "kept", revision: Number(first.revision) };
    expect((await ask(looking, "history", change)).answer).toMatchObject({ changes: [{ revision: change.revision }] });
    expect((await ask(looking, "change", change)).answer).toMatchObject({ value: { raw: "one" }, others: [] });
  });
});

async function lines(): Promise<unknown> {
  return (await ask(looking, "leases", {})).answer["lines"];
}

it("of a lock and an election, those who have it stand before those who wait", async () => {
  await using other = createClient({ endpoints: member.endpoint });
  const abort = new AbortController();
  const { signal } = abort;
  await using held = await lock(client, "jobs/nightly");
  await using leadership = await campaign(client, "leader", "m1");
  const waiting = [lock(other, "jobs/nightly", { signal }), campaign(other, "leader", "m2", { signal })];
  const settled = Promise.allSettled(waiting);
  await expect.poll(lines).toMatchObject([
    { name: "jobs/nightly", claims: [{ key: held.key }, { value: "" }] },
    { name: "leader", claims: [{ key: leadership.key, value: "m1" }, { value: "m2" }] },
  ]);
  abort.abort();
  await settled;
});

it("a branch that a user may read in parts is counted whole, also where an answer ends", async () => {
  for (const key of ["parts", "parts/a", "parts/b", "parts/c"]) await client.put(key, "");
  const readable = ["parts", "parts/a", "parts/c"].map((key) => ({ start: key, end: `${key}\0` }));
  const asking = { scope: { readable, separator: "/" }, client, options: {} } as unknown as Asking;
  // Every branch takes longer than an answer may.
  let ms = performance.now();
  using _ = vi.spyOn(performance, "now").mockImplementation(() => (ms += 100));
  const { branches } = await levelOf(asking, { prefix: "" });
  expect(branches).toMatchObject([{ name: "parts" }, { name: "parts/", keys: 2 }]);
});

it("a selected key comes with its neighbour, however slow the console is", async () => {
  for (const key of ["slow/a", "slow/b", "slow/c", "slow/d"]) await client.put(key, "");
  const scope = { readable: [{ start: "\0", end: undefined }], separator: "/" };
  const asking = { scope, client, options: {} } as unknown as Asking;
  let ms = performance.now();
  using _ = vi.spyOn(performance, "now").mockImplementation(() => (ms += 100));
  expect(await levelOf(asking, { prefix: "slow/", from: "slow/b", isAwaited: true })).toMatchObject({
    branches: [{ name: "slow/b" }, { name: "slow/c" }],
    next: "slow/c\0",
  });
});

it("who may read nothing is told of no news", async () => {
  await using feed = new Feed(client, []);
  const { until } = await feed.since({ since: undefined, below: "" });
  const { until: later } = await feed.since({ since: until, below: "" });
  expect(await feed.since({ since: later, below: "" })).toMatchObject({ until: later, events: [] });
});

it.each([
  ["a minute is fetched", 2, { isWhole: true, events: [{ key: "slept" }] }],
  ["an hour is said to be missing", 60, { isWhole: false, events: [] }],
])("what was written while nobody asked for %s", async (_what, minutes, told) => {
  await using feed = new Feed(client, [{ start: "s", end: "t" }]);
  const heard = async (): Promise<number> => {
    await client.put("seen", "");
    return (await feed.since({ since: 0, below: "" })).events.length;
  };
  await expect.poll(heard).toBeGreaterThan(0);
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
  expect(await feed.since({ since: until, below: "" })).toMatchObject(told);
});

it("a cluster that is gone is told as such, and one that comes back with other data is heard again", async () => {
  await using one = await Member.create(residentLitecd);
  await one.start();
  await using before = createClient({ endpoints: one.endpoint });
  for (const key of ["a", "b", "c"]) await before.put(key, "");
  await using running = await startConsole(one.endpoint, ["--command-timeout", "1s"]);
  const members = async (): Promise<unknown> => (await ask(running, "cluster", { since: 0 })).answer["members"];
  await expect.poll(members).toMatchObject([{ role: "leader" }]);
  await one.stop();
  const late = { status: 502, answer: { error: "the cluster did not answer in time" } };
  await Promise.all([
    expect(ask(running, "snapshot", {})).resolves.toEqual(late),
    expect.poll(members, { timeout: 10_000 }).toMatchObject([{ role: "silent" }]),
  ]);
  rmSync(one.dataDir, { recursive: true });
  await one.start();
  await using after = createClient({ endpoints: one.endpoint });
  const news = async (): Promise<unknown> => {
    await after.put("new", "");
    return (await ask(running, "news", { since: 0, below: "new" })).answer["events"];
  };
  await expect.poll(news, { timeout: 10_000 }).toContainEqual(expect.objectContaining({ key: "new" }));
});

describe("the page", () => {
  it("may load and run nothing from elsewhere, and be shown nowhere else", async () => {
    const { headers, text } = await send(looking, "/");
    expect(headers["content-security-policy"]).toMatch(
      /^default-src 'none'; script-src 'self'; .*frame-ancestors 'none'$/,
    );
    expect(headers).toMatchObject({ "cache-control": "no-store", "referrer-policy": "no-referrer" });
    expect(text).not.toContain("NONCE");
    expect(await send(looking, "/", { headers: { host: "shop.example" } })).toMatchObject({ status: 403 });
    expect(await send(looking, "/main.js", { headers: { "sec-fetch-site": "cross-site" } })).toMatchObject({
      status: 403,
    });
    expect(await send(looking, "/../package.json")).toMatchObject({ status: 404 });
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

  it("is not there unless it was asked for", async () => {
    for (const question of ["put", "count", "delete", "revert", "undo", "relocate", "import"]) {
      expect((await ask(looking, question, { ...put, revision: 99 })).status).toBe(404);
    }
    expect((await client.get("app/name"))?.value).toBe("shop");
  });

  it("keeps what somebody else has written, and shows it", async () => {
    const before = await client.put("edited", "one");
    await client.put("edited", "two");
    const asked = { key: "edited", value: "mine", ifRevision: Number(before.header.revision) };
    const { answer } = await ask(writing, "put", asked);
    expect(answer).toMatchObject({ kind: "conflict", theirs: { value: { raw: "two" } } });
    expect((await client.get("edited"))?.value).toBe("two");
  });

  it("keeps the lease of a key, or gives it one of its own", async () => {
    await using lease = await client.leases.grant(60);
    const { header } = await client.put("leased", "one", { lease });
    const kept = await ask(writing, "put", { key: "leased", value: "two", ifRevision: Number(header.revision) });
    expect((await client.get("leased"))?.lease).toBe(lease.id);
    const ifRevision = Number(kept.answer["revision"]);
    await ask(writing, "put", { key: "leased", value: "three", ifRevision, ttl: 600 });
    const own = (await client.get("leased"))?.lease ?? 0n;
    expect(own).not.toBe(lease.id);
    expect((await client.leases.timeToLive(own))?.grantedTtl).toBe(600);
    await client.leases.revoke(own);
  });

  it.each(["undo", "revert"])(
    "%s skips keys whose lease has ended, and keeps the lease of others",
    async (question) => {
      const [ended, alive] = [await client.leases.grant(600), await client.leases.grant(600)];
      await client.put("leases/alive", "", { lease: alive });
      const revision = Number((await client.put("leases/ended", "", { lease: ended })).header.revision);
      const { steps } = (await ask(writing, "delete", { prefix: "leases/", revision })).answer;
      await ended.revoke();
      const { answer } = await ask(writing, question, { steps, prefix: "leases/", revision, deletesNew: false });
      expect(answer).toEqual({ written: 1, deleted: 0, conflicts: [], skipped: ["leases/ended"] });
      await alive.revoke();
      expect(await client.count({ prefix: "leases/" })).toBe(0);
    },
  );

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
    const { answer } = await ask(limited, "revert", { prefix: "k/", revision, deletesNew: false });
    expect(JSON.stringify(answer)).toMatch(/4 keys had been reverted when it failed\..*permission denied/);
  });

  it("does not delete the key of a held lock in a revert", async () => {
    await using lease = await client.leases.grant(600);
    const revision = Number((await client.put("held/plain", "")).header.revision);
    const key = `held/lock/${lease.id.toString(16)}`;
    await client.put(key, "", { lease });
    const { answer } = await ask(writing, "revert", { prefix: "held/", revision, deletesNew: true });
    expect(answer).toEqual({ written: 0, deleted: 0, conflicts: [], skipped: [key] });
    await client.delete({ prefix: "held/" });
  });

  it("imports nothing from a file that is refused at its end", async () => {
    const valid = Array.from({ length: 700 }, (_, at) => `{"key":"refused/${at}","value":""}\n`).join("");
    for (const last of ['{"key":"refused/0","value":"other"}', '{"key":"refused/z","value":"","lease":"7"}']) {
      const asked = {
        prefix: "",
        content: Buffer.from(valid + last).toString("base64"),
        existing: "skip",
        withLeases: true,
      };
      expect(JSON.stringify((await ask(writing, "import", asked)).answer)).toContain("line 701");
    }
    expect(await client.count({ prefix: "refused/" })).toBe(0);
  });

  it("leaves JSON as JSON, unless the page insists", async () => {
    const asked = { key: "json", value: '{"a":}', ifRevision: 0 };
    expect((await ask(writing, "put", { ...asked, syntax: "JSON" })).answer["kind"]).toBe("malformed");
    expect((await ask(writing, "put", asked)).answer["kind"]).toBe("done");
  });

  it("deletes what was counted, and nothing if anything has come since", async () => {
    await client.put("old/1", "");
    await client.put("old/2", "");
    const { answer: counted } = await ask(writing, "count", { prefix: "old/" });
    expect(counted["keys"]).toBe(2);
    await client.put("old/3", "");
    const revision = counted["revision"];
    expect((await ask(writing, "delete", { prefix: "old/", revision })).answer).toMatchObject({
      kind: "conflict",
      keys: 0,
    });
    const again = (await ask(writing, "count", { prefix: "old/" })).answer;
    const { answer } = await ask(writing, "delete", { prefix: "old/", revision: again["revision"] });
    expect(answer).toMatchObject({ kind: "done", keys: 3 });
  });

  it("deletes without a guard only with force: true, and never without --write", async () => {
    await client.put("busy/beat", "");
    for (const guard of [{}, { force: false }, { force: "true" }, { force: true, revision: 1 }]) {
      expect((await ask(writing, "delete", { prefix: "busy/", ...guard })).status).toBe(400);
    }
    const forced = { prefix: "busy/", force: true };
    expect((await ask(looking, "delete", forced)).status).toBe(404);
    expect((await ask(writing, "delete", forced)).answer).toMatchObject({ kind: "done", keys: 1 });
  });
});

it("more than a key can hold is refused, and the next question on the connection answered", async () => {
  const headers = { "x-litectl-secret": writing.secret };
  const [agent, body] = [new Agent({ keepAlive: true, maxSockets: 1 }), " ".repeat(17 * 1024 * 1024)];
  const asked = [body, '{"key":"app/name"}'].map((each) => send(writing, "/key", { headers, body: each, agent }));
  expect((await Promise.all(asked)).map(({ status }) => status)).toEqual([400, 200]);
  agent.destroy();
});

it("keys that are no text are told and asked for byte by byte", async () => {
  const key = Uint8Array.of(0x62, 0xff, 0x2f, 0x00);
  await client.as(bytes).put(key, Uint8Array.of(0, 1, 2));
  const { answer } = await ask(looking, "search", { text: "b\udcff**", isInValues: false });
  expect(answer["found"]).toEqual([{ key: "b\udcff/\0", value: "" }]);
  const found = await ask(looking, "key", { key: "b\udcff/\0" });
  expect(found.answer).toMatchObject({ kv: { value: { syntax: "hex", text: expect.stringContaining("00 01 02") } } });
});

it("a search whose pattern never ends is told so, and the next question answered", async () => {
  await client.put(`endless/${"a".repeat(60)}`, "");
  const { answer } = await ask(looking, "search", { text: `endless/${"*a".repeat(20)}b`, isInValues: false });
  expect(answer["error"]).toMatch(/^the pattern takes more than 1s on the key /);
  expect(await ask(looking, "key", { key: "app/name" })).toMatchObject({ status: 200 });
});

it("a snapshot is at an address for one download", async () => {
  const { answer } = await ask(looking, "snapshot", {});
  const path = String(answer["path"]);
  const first = await send(looking, path);
  expect(first.headers["content-disposition"]).toMatch(/^attachment; filename="snapshot-.*\.db"$/);
  expect(first.text.slice(0, 15)).toBe("SQLite format 3");
  expect(await send(looking, path)).toMatchObject({ status: 404 });
});

it("a port that is in use is told with the flag that helps", async () => {
  const port = new URL(looking.origin).port;
  await expect(startConsole(member.endpoint, ["--port", port])).rejects.toThrow(
    `Error: port ${port} is in use: --port names another one`,
  );
});

it.each([
  [["--url", "tools.example.com"], "--url is an address such as"],
  [["--url", "https://tools.example.com/etcd/"], "--url needs the --port that the proxy leads to"],
  [["app/name"], "console takes no argument but a link to a key"],
])("%j is refused with what was expected", async (flags, text) => {
  await expect(startConsole(member.endpoint, flags)).rejects.toThrow(text);
});

it("a browser is told the address in a file of its user alone, which then goes", async () => {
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
