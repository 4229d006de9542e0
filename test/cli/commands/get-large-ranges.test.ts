/** Tests that `get` reads and prints large ranges in pages, with the same output as a single response at one revision. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { RangeRequest, type RangeResponse } from "../../../proto/gen/etcd/rpc.js";
import { firstPageKeys } from "../../../src/cli/keys/read-range-in-parts.js";
import { type Format, loadPrinter, ResultPrinter } from "../../../src/cli/output/formats.js";
import type { RangePart } from "../../../src/cli/output/results.js";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { etcdIn, Member, onNode } from "../../support/member.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { underTest } from "../../support/settings.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { litectl } from "../captured.js";
import { header, pair } from "../output/samples.js";

const formats = ["simple", "fields", "json", "protobuf"] as const;

interface Running extends AsyncDisposable {
  readonly endpoint: string;
}

async function startEtcd(): Promise<Running> {
  const member = await Member.create(etcdIn(realEtcdDirectory));
  await member.start();
  return { endpoint: member.endpoint, [Symbol.asyncDispose]: () => member.dispose() };
}

async function startOurs(): Promise<Running> {
  const server = await startTestServer();
  const endpoint = server.endpoint.replace("http://", "");
  return { endpoint, [Symbol.asyncDispose]: () => server.close() };
}

const targets = underTest([
  { name: "litecd", start: startOurs, streams: true },
  { name: "etcd", start: startEtcd, streams: false },
]);

async function printed(format: Format, parts: readonly (RangePart & { valueOnly?: boolean })[]): Promise<string> {
  const printer = new ResultPrinter(format, await loadPrinter(format), { hex: false });
  const texts = parts.map((part) => Buffer.from(printer.print({ kind: "range", ...part })));
  return Buffer.concat(texts).toString();
}

describe("a range printed in parts", () => {
  const kvs = ["a", "b", "c", "d", "e"].map((key) => pair(key, `${key}\n`));
  const whole: RangeResponse = { header, kvs, more: true, count: 7n };

  it.each(formats)("matches the output of a single response in the %s format", async (format) => {
    const expected = await printed(format, [{ position: "whole", response: whole }]);
    for (const cuts of [
      [1, 5],
      [3, 3],
      [1, 2],
      [4, 5],
    ] as const) {
      const [first, second] = cuts;
      const parts = [kvs.slice(0, first), kvs.slice(first, second), kvs.slice(second)];
      const [begin = [], middle = [], end = []] = parts;
      const text = await printed(format, [
        { position: "first", response: { ...whole, kvs: begin } },
        ...(middle.length > 0 ? [{ position: "middle" as const, response: { ...whole, kvs: middle } }] : []),
        { position: "last", response: { ...whole, kvs: end } },
      ]);
      expect(text).toBe(expected);
    }
  });
});

/** Calls the write callback `done` once `first` resolves. */
async function settle(first: Promise<unknown>, done: unknown): Promise<void> {
  await first;
  (done as () => void)();
}

/** Puts `values` under numbered keys, 100 per transaction. */
async function fill(client: EtcdClient, prefix: string, values: readonly string[]): Promise<void> {
  const width = 6;
  for (let from = 0; from < values.length; from += 100) {
    const success = values.slice(from, from + 100).map((value, at) => {
      const key = Buffer.from(prefix + String(from + at).padStart(width, "0"));
      return { request: { $case: "requestPut" as const, value: { key, value: Buffer.from(value) } } };
    });
    await client.raw.kv.txn({ success });
  }
}

describe.each(targets)("on $name", ({ start, streams }) => {
  let server: Running;
  let client: EtcdClient;
  const keys = 700;

  beforeAll(async () => {
    server = await start();
    client = createClient({ endpoints: server.endpoint });
    await fill(
      client,
      "k/",
      Array.from({ length: keys }, (_, at) => `${(at * 11) % 701}.`.repeat(1 + (at % 4))),
    );
    await client.put("l", "behind");
  });

  afterAll(async () => {
    await client.close();
    await server[Symbol.asyncDispose]();
  });

  const get = (...args: readonly string[]) => litectl(["get", ...args, `--endpoints=${server.endpoint}`]);
  const prefix = { key: Buffer.from("k/"), rangeEnd: Buffer.from("k0") };

  it.each<[readonly string[], Partial<RangeRequest>]>([
    [["k/", "--prefix"], prefix],
    [["k/000100", "--from-key"], { key: Buffer.from("k/000100"), rangeEnd: Uint8Array.of(0) }],
    [["", "--prefix"], { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) }],
    [["k/000001", "k/000500"], { key: Buffer.from("k/000001"), rangeEnd: Buffer.from("k/000500") }],
    [["k/", "--prefix", "--keys-only"], { ...prefix, keysOnly: true }],
    [["k/", "--prefix", "--consistency=s"], { ...prefix, serializable: true }],
    [["k/", "--prefix", "--rev=5"], { ...prefix, revision: 5n }],
    [["k/", "--prefix", "--order=DESCEND"], { ...prefix, sortOrder: 2 }],
    [["k/", "--prefix", "--sort-by=VALUE"], { ...prefix, sortTarget: 4 }],
    [["k/", "--prefix", "--sort-by=VALUE", "--limit=600"], { ...prefix, sortTarget: 4, limit: 600n }],
    [["k/", "--prefix", "--min-mod-rev=4"], { ...prefix, minModRevision: 4n }],
    ...[firstPageKeys - 1, firstPageKeys, firstPageKeys + 1, 81, 699, 700, 701].map(
      (limit): [readonly string[], Partial<RangeRequest>] => [
        ["k/", "--prefix", `--limit=${limit}`],
        { ...prefix, limit: BigInt(limit) },
      ],
    ),
    [["nothing/", "--prefix"], { key: Buffer.from("nothing/"), rangeEnd: Buffer.from("nothing0") }],
  ])("get %j prints the same output as a single response", async (args, request) => {
    const response = await client.raw.kv.range(RangeRequest.fromPartial(request));
    for (const format of formats) {
      const expected = await printed(format, [{ position: "whole", response }]);
      expect(await get(...args, "-w", format)).toEqual({ exitCode: 0, stdout: expected, stderr: "" });
    }
    const values = await printed("simple", [{ position: "whole", response, valueOnly: true }]);
    expect((await get(...args, "--print-value-only")).stdout).toBe(values);
    // RangeStream supports neither an explicit order nor a filter. A sort target without an order is still applied.
    const isStreamed = streams && request.sortOrder === undefined && request.minModRevision === undefined;
    if (!isStreamed && request.sortTarget === undefined) return;
    const json = await printed("json", [{ position: "whole", response }]);
    expect(await get(...args, "--stream", "-w", "json")).toEqual({ exitCode: 0, stdout: json, stderr: "" });
  });

  it("counts keys without returning them", async () => {
    const { stdout } = await get("k/", "--prefix", "--count-only", "-w", "fields");
    expect(stdout.split("\n").slice(-3)).toEqual(['"More" : false', `"Count" : ${keys}`, ""]);
  });

  it("reports the server's error if the server rejects --stream", async () => {
    const args = streams ? ["k/", "--prefix", "--order=DESCEND"] : ["k/", "--prefix"];
    const text = streams
      ? "RangeStream does not support custom sort orders"
      : "unknown method RangeStream for service etcdserverpb.KV";
    const { exitCode, stdout, stderr } = await get(...args, "--stream");
    expect([exitCode, stdout, stderr]).toEqual([1, "", `Error: rpc error: code = Unimplemented desc = ${text}\n`]);
  });

  /** Runs `meanwhile` while the first page is being printed, before the remaining pages are read. */
  async function interrupted(args: readonly string[], meanwhile: () => Promise<unknown>) {
    const texts = { stdout: "", stderr: "" };
    let first: Promise<unknown> | undefined;
    const out = vi.spyOn(process.stdout, "write").mockImplementation((data, done) => {
      texts.stdout += Buffer.from(data as Uint8Array).toString();
      first ??= meanwhile();
      void settle(first, done);
      return true;
    });
    const err = vi.spyOn(process.stderr, "write").mockImplementation((data, done) => {
      texts.stderr += String(data);
      (done as unknown as () => void)();
      return true;
    });
    try {
      const { runCommandLine } = await import("../../../src/cli/program.js");
      const { config } = await import("../oclif-config.js");
      return { exitCode: await runCommandLine(config, ["get", ...args, `--endpoints=${server.endpoint}`]), ...texts };
    } finally {
      out.mockRestore();
      err.mockRestore();
    }
  }

  it("does not show concurrent writes", async () => {
    const before = await get("k/", "--prefix", "-w", "json");
    const after = await interrupted(["k/", "--prefix", "-w", "json"], async () => {
      await client.put("k/000650", "changed");
      await client.delete("k/000651");
      await client.put("k/000652x", "new");
    });
    expect(after).toEqual(before);
    expect((await get("k/", "--prefix", "-w", "json")).stdout).not.toBe(before.stdout);
  });

  it("fails if its revision is compacted during the read", async () => {
    // Exceed all buffers between server and client, so that the server is still sending when the first page is printed.
    await fill(
      client,
      "big/",
      Array.from({ length: 900 }, () => "x".repeat(14_000)),
    );
    const { exitCode, stdout, stderr } = await interrupted(["big/", "--prefix", "--keys-only=false"], async () => {
      const { header: now } = await client.put("other", "x");
      await client.compact(now.revision, { physical: true });
    });
    expect([exitCode, stderr]).toEqual([1, "Error: etcdserver: mvcc: required revision has been compacted\n"]);
    expect(stdout).toMatch(/^big\/000000\nx+\n/);
    expect(stdout).not.toContain("big/000899");
  });
});

describe.skipIf(!existsSync("/proc/self/status"))("a large range", () => {
  let bundled: Bundled;
  let server: Running;
  const valueBytes = 64 * 1024;
  const values = 1_000;
  /** Reading these 62 MiB in a single response takes at least 230 MiB. */
  const growthMax = 140 * 1024 * 1024;

  beforeAll(async () => {
    [bundled, server] = await Promise.all([bundledLitectl(onNode("litectl")), startOurs()]);
    await using client = createClient({ endpoints: server.endpoint });
    const value = "x".repeat(valueBytes);
    for (let at = 0; at < values; at += 10) {
      await Promise.all(Array.from({ length: 10 }, (_, more) => client.put(`v/${at + more}`, value)));
    }
  });

  afterAll(async () => {
    await server[Symbol.asyncDispose]();
    await bundled[Symbol.asyncDispose]();
  });

  /** Returns the peak memory of a `get`, in bytes. A `slow` reader yields after every 64 KiB. */
  async function peak(args: readonly string[], reader: "fast" | "slow"): Promise<{ peakBytes: number; read: number }> {
    // getrusage would include the parent's memory.
    const status = 'require("node:fs").readFileSync("/proc/self/status", "utf8")';
    const report = `process.on("exit", () => process.stderr.write(/VmHWM:\\s+(\\d+)/.exec(${status})[1]))`;
    const preload = join(bundled.directory, "report.cjs");
    await writeFile(preload, report);
    const child = spawn(bundled.litectl, ["get", ...args, `--endpoints=${server.endpoint}`], {
      env: { ...process.env, NODE_OPTIONS: `--require=${preload}` },
      stdio: ["ignore", "pipe", "pipe"],
    });
    let [read, stderr] = [0, ""];
    child.stderr.on("data", (data: Buffer) => {
      stderr += String(data);
    });
    const ended = once(child, "close");
    for await (const data of child.stdout) {
      read += (data as Buffer).length;
      if (reader === "slow") await new Promise((resolve) => setImmediate(resolve));
    }
    expect(await ended).toEqual([0, null]);
    return { peakBytes: Number(stderr) * 1024, read };
  }

  it.each(["fast", "slow"] as const)("uses bounded memory with a %s reader", async (reader) => {
    const { peakBytes: least } = await peak(["nothing"], "fast");
    const all = await peak(["v/", "--prefix"], reader);
    expect(all.read).toBeGreaterThan(values * valueBytes);
    expect(all.peakBytes - least).toBeLessThan(growthMax);
  });
});
