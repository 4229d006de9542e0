/** The Kubernetes benchmark: its trace reader, its generator, its message reader and a short run. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { deflateRawSync } from "node:zlib";
import { afterAll, afterEach, describe, expect, it, vi } from "vitest";
import { framed } from "../../bench/keyspace.js";
import { ApiServer } from "../../bench/kubernetes/api-server.js";
import { generateChanges } from "../../bench/kubernetes/generator.js";
import { bytesField } from "../../bench/kubernetes/protobuf.js";
import { kubernetesRows } from "../../bench/kubernetes/rows.js";
import { TlsCluster } from "../../bench/kubernetes/tls-cluster.js";
import { loadTrace } from "../../bench/kubernetes/trace.js";
import { MessageReader } from "../../bench/message-reader.js";
import { UsageError } from "../../bench/settings.js";
import { cheapest } from "../support/member.js";
import { isInPath } from "../support/programs.js";

const directory = mkdtempSync(join(tmpdir(), "litecd-trace-"));
const generated = generateChanges(1);

afterEach(() => vi.unstubAllEnvs());
afterAll(() => rmSync(directory, { recursive: true }));

function useTrace(name: string, content: string | Buffer): void {
  writeFileSync(join(directory, name), content);
  vi.stubEnv("LITECD_BENCH_TRACE", join(directory, name));
}

describe("the trace reader", () => {
  const put = '{"key":"/a","value":"AQI=","leased":true}';
  const text = [put, "", '{"key":"/unknown","deleted":true}', '{"key":"/a","deleted":true}'].join("\n");
  const changes = [
    { key: "/a", value: Buffer.of(1, 2), leased: true },
    { key: "/a", value: undefined, leased: false },
  ];

  it("reads puts and deletions, and omits the deletion of an unknown key", async () => {
    useTrace("trace.jsonl", text);
    expect(await loadTrace()).toEqual({ source: "trace.jsonl", changes });
  });

  it.runIf(isInPath("xz"))("decompresses a file with xz", async () => {
    const compressedPut =
      "/Td6WFoAAAD/EtlBAgAhARYAAAB0L+WjAQAoeyJrZXkiOiIvYSIsInZhbHVlIjoiQVFJPSIsImxlYXNlZCI6dHJ1ZX0AAAAAAAE5Kf2gsGwGcp56AQAAAAAAWVo=";
    useTrace("trace.jsonl.xz", Buffer.from(compressedPut, "base64"));
    expect((await loadTrace()).changes).toEqual(changes.slice(0, 1));
  });

  it.each([
    ["is not JSON", "{"],
    ['needs a "key"', "null"],
    ['needs either a "value"', '{"key":"/a"}'],
    ['has a "value" that is not base64', '{"key":"/a","value":"a b!"}'],
    ["has a value of 60003 bytes", JSON.stringify({ key: "/a", value: "A".repeat(80_004) })],
  ])("names a line that %s", async (problem, line) => {
    useTrace("bad.jsonl", `${put}\n${line}\n`);
    await expect(loadTrace()).rejects.toThrow(`line 2 ${problem}`);
  });

  it("rejects a file that is empty, damaged or missing", async () => {
    for (const name of ["empty.jsonl", "damaged.xz"]) {
      useTrace(name, "");
      await expect(loadTrace()).rejects.toThrow(UsageError);
    }
    vi.stubEnv("LITECD_BENCH_TRACE", join(directory, "missing"));
    await expect(loadTrace()).rejects.toThrow(UsageError);
  });
});

describe("the generator", () => {
  it("returns the same changes for the same seed", () => {
    const differs = generateChanges(1).some(({ key, value }, at) => {
      return key !== generated[at]?.key || value?.equals(generated[at].value ?? Buffer.of()) === false;
    });
    expect(differs).toBe(false);
  });

  it("returns objects with the size and the compressibility of a recorded trace", () => {
    const dictionaries = new Map<string | undefined, Buffer>();
    const total = { puts: 0, original: 0, alone: 0, withDictionary: 0 };
    for (const { key, value } of generated) {
      if (value === undefined) continue;
      const kind = key.split("/")[2];
      const dictionary = dictionaries.get(kind) ?? value;
      dictionaries.set(kind, dictionary);
      total.puts += 1;
      total.original += value.length;
      total.alone += deflateRawSync(value, { level: 1 }).length;
      total.withDictionary += deflateRawSync(value, { level: 1, dictionary }).length;
    }
    for (const value of dictionaries.values()) expect(value.toString("latin1", 0, 4)).toBe("k8s\0");
    for (const ratio of [
      total.original / total.puts / 3_400,
      total.original / total.alone / 2.7,
      total.original / total.withDictionary / 5,
    ])
      expect(Math.abs(ratio - 1)).toBeLessThan(0.15);
  });
});

describe("the message reader", () => {
  it("returns the same messages for every frame size", () => {
    const messages = ["first", "", "a longer message than the others", "last"];
    const data = Buffer.concat(messages.map((message) => framed(Buffer.from(message))));
    for (let size = 1; size <= data.length; size++) {
      const received: string[] = [];
      const reader = new MessageReader((message) => received.push(message.toString()));
      for (let at = 0; at < data.length; at += size) reader.push(data.subarray(at, at + size));
      expect(received).toEqual(messages);
    }
  });
});

describe.runIf(process.platform === "linux")("a run", { timeout: 120_000 }, () => {
  const program = cheapest("litecd");
  const changes = generated.slice(0, 150);

  it("reports every row", async () => {
    const rows = await kubernetesRows([{ name: "litecd", program }], { source: "test", changes }, () => undefined, {
      historyChanges: 400,
      readSeconds: 0.01,
      warmUpChanges: 0,
      uncappedChanges: 400,
      cappedChanges: 50,
      lowRateSeconds: 0.3,
      compactionInterval: 100,
      quietSeconds: 0,
      startUpSeconds: 0,
    });
    expect(rows).toHaveLength(14);
    for (const { samples } of rows.filter(({ unit }) => unit !== "B")) expect(samples[0]?.[0]).toBeGreaterThan(0);
  });

  it("lists in pages, and fails if another client has changed a key", async () => {
    await using cluster = await TlsCluster.start(program);
    const server = await ApiServer.start(cluster, changes);
    await server.writeConcurrently(changes.length, 0);
    expect(server.countPods()).toBeGreaterThan(2);
    for (const limit of [1, 2]) expect(await server.listPods(0, limit)).toBe(server.countPods());
    const key = changes[0]?.key.replace(/^\/registry\/\w+\//, "$&r1-") ?? "";
    await cluster.while(cluster.call(0, "KV/Put", framed(bytesField(1, [Buffer.from(key)])), () => undefined));
    await expect(server.writeConcurrently(1, 0)).rejects.toThrow(`the comparison of the mod revision of ${key} failed`);
  });
});
