/**
 * Third-party HTTP/2 clients against a member, in plaintext and over TLS: small and large values, many concurrent calls on one connection
 * alongside a watch, and error reporting. Clients that are not installed are skipped.
 */
import { execFile, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { type ClientHttp2Session, connect, type OutgoingHttpHeaders } from "node:http2";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import * as rpc from "../../proto/gen/etcd/rpc.js";
import { Code } from "../../proto/status.js";
import { callOn, frame, putPath, statusOf } from "../serving/grpc/harness.js";
import { TestCa } from "../support/certificates.js";
import { rawClient } from "../support/clients/raw-client.js";
import { Member, residentLitecd } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { writeStdin } from "../support/write-stdin.js";

const rangePath = "/etcdserverpb.KV/Range";
const large = Buffer.alloc(1 << 20, "0123456789abcdefg");
const toText = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();
const encodeRange = (key: string): Uint8Array =>
  rpc.RangeRequest.encode(rpc.RangeRequest.fromPartial({ key: Buffer.from(key) })).finish();
const encodePut = (key: string, value: Uint8Array): Uint8Array =>
  rpc.PutRequest.encode(rpc.PutRequest.fromPartial({ key: Buffer.from(key), value })).finish();
/** Every fiftieth value is large. */
const valueAt = (at: number): Buffer => (at % 50 === 0 ? large.subarray(at) : Buffer.from(`value ${at}`));

const python = "/usr/bin/python3";
const hasPython = process.env["CI"] === "true" || spawnSync(python, ["-c", "import etcd3"]).status === 0;
const curlHasHttp2 = isInstalled("curl") && /^Features:.* HTTP2\b/m.test(String(spawnSync("curl", ["-V"]).stdout));

/** Returns a test title, with the reason appended if the test is skipped. */
const title = (name: string, isAvailable: boolean, missing: string): string =>
  isAvailable ? name : `${name} (skipped: ${missing})`;
const notInPath = (program: string): string => `${program} is not in the PATH`;

let testCa: TestCa;

beforeAll(async () => {
  testCa = await TestCa.create("interop");
});

afterAll(() => testCa.remove());

function curlFlags(): readonly string[] {
  return ["-sS", "--http2", "--cacert", testCa.caFile];
}

/** Runs a program and returns its stdout. Rejects with its stderr if it fails. */
function run(command: string, args: readonly string[], input: Buffer | string = ""): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const options = { encoding: "buffer", maxBuffer: 64 << 20, timeout: 50_000 } as const;
    const child = execFile(command, args, options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else reject(new Error(`${command}: ${error.message}\n${toText(stderr)}`));
    });
    writeStdin(child, input);
  });
}

describe.each(["http", "https"] as const)("a member serves HTTP/2 clients over %s", (scheme) => {
  let member: Member;
  let url: string;
  let ca: string | undefined;
  /** Writes a framed gRPC request to a file, for clients that send files. */
  const writeRequestFile = (name: string, message: Uint8Array): string => {
    const path = join(member.directory, name);
    writeFileSync(path, frame(message));
    return path;
  };

  beforeAll(async () => {
    const { certFile, keyFile } = await testCa.issue({ commonName: "server" });
    const flags = scheme === "https" ? [`--cert-file=${certFile}`, `--key-file=${keyFile}`] : [];
    member = await Member.create(residentLitecd, ["--unsafe-no-fsync", ...flags], scheme);
    await member.start();
    url = `${scheme}://${member.endpoint}`;
    ca = scheme === "https" ? testCa.ca : undefined;
    const client = rawClient(member.endpoint, ca);
    await client.put({ key: Buffer.from("large"), value: large });
    client.close();
  });

  afterAll(() => member.dispose());

  it("grpc-js, with many concurrent calls alongside a watch", async () => {
    const client = rawClient(member.endpoint, ca);
    const watch = client.watch();
    watch.send({
      requestUnion: { $case: "createRequest", value: { key: Buffer.from("js/"), rangeEnd: Buffer.from("js0") } },
    });
    expect((await watch.next()).created).toBe(true);
    const numbers = Array.from({ length: 400 }, (_, at) => at);
    const outcomes = await Promise.all(
      numbers.map(async (at) => {
        const key = Buffer.from(`js/${at}`);
        await client.put({ key, value: valueAt(at) });
        const { kvs } = await client.range({ key });
        return valueAt(at).equals(kvs[0]?.value ?? Buffer.alloc(0));
      }),
    );
    expect(outcomes.every(Boolean)).toBe(true);
    const seen = new Set<string>();
    while (seen.size < numbers.length) for (const { kv } of (await watch.next()).events) seen.add(toText(kv?.key));
    await expect(client.put({})).rejects.toMatchObject({
      code: Code.INVALID_ARGUMENT,
      details: "etcdserver: key is not provided",
    });
    expect(watch.isOpen).toBe(true);
    watch.cancel();
    client.close();
  });

  it("node:http2, with trailers after every response", async () => {
    const session = connect(url, ca === undefined ? {} : { ca });
    const puts = [large, Buffer.alloc(0), Buffer.from("small")].map((value, at) =>
      callOn(session, { path: putPath, body: [frame(encodePut(`node/${at}`, value))] }),
    );
    expect((await Promise.all(puts)).map(statusOf)).toEqual(["0", "0", "0"]);
    const got = await callOn(session, { path: rangePath, body: [frame(encodeRange("node/0"))] });
    expect(statusOf(got)).toBe("0");
    expect(large.equals(rpc.RangeResponse.decode(got.body.subarray(5)).kvs[0]?.value ?? Buffer.alloc(0))).toBe(true);
    expect(statusOf(await callOn(session, { path: rangePath, body: [frame(encodeRange(""))] }))).toBe(
      "3 etcdserver: key is not provided",
    );
    session.destroy();
  });

  const hasNghttp = isInstalled("nghttp");
  const call = (path: string, file: string, ...flags: string[]): Promise<Buffer> =>
    run("nghttp", [
      "-y",
      ...flags,
      "-H",
      "content-type: application/grpc",
      "-H",
      "te: trailers",
      "-d",
      file,
      `${url}${path}`,
    ]);
  it.skipIf(!hasNghttp)(
    title("nghttp, with large values and an error status", hasNghttp, notInPath("nghttp")),
    async () => {
      const putFile = writeRequestFile("put", encodePut("nghttp", large));
      expect(toText(await call(putPath, putFile, "-nv"))).toMatch(/grpc-status: 0\n/);
      const body = await call(rangePath, writeRequestFile("range", encodeRange("nghttp")));
      expect(large.equals(rpc.RangeResponse.decode(body.subarray(5)).kvs[0]?.value ?? Buffer.alloc(0))).toBe(true);
      const rejected = toText(await call(putPath, writeRequestFile("bad", encodePut("", large)), "-nv"));
      expect(rejected).toMatch(/grpc-message: etcdserver: key is not provided\n/);
      expect(rejected).not.toContain("RST_STREAM");
    },
  );

  const hasH2load = isInstalled("h2load");
  it.skipIf(!hasH2load).each([
    ["small", "h2load", 3_000],
    ["large", "large", 60],
  ])(title("h2load, with many concurrent %s responses", hasH2load, notInPath("h2load")), async (_size, key, count) => {
    const headers = ["-H", "content-type: application/grpc", "-H", "te: trailers"];
    const file = writeRequestFile(`load-${key}`, encodeRange(key));
    const flags = ["-n", String(count), "-c", "1", "-m", "100", "-d", file, ...headers];
    const printed = toText(await run("h2load", [...flags, `${url}${rangePath}`]));
    expect(printed).toContain(`${count} done, ${count} succeeded, 0 failed, 0 errored, 0 timeout`);
    const [, dataBytes] = /\((\d+)\) data$/m.exec(printed) ?? [];
    if (key === "large") expect(Number(dataBytes)).toBeGreaterThan(count * large.length);
  });

  it("etcdctl, with large values", async () => {
    const server = ["--endpoints", url, ...(ca === undefined ? [] : ["--cacert", testCa.caFile])];
    const etcdctl = (args: readonly string[], input = ""): Promise<Buffer> =>
      run(join(realEtcdDirectory, "etcdctl"), [...server, ...args], input);
    const puts = [1, 2, 3].map((number) => etcdctl(["put", `ctl/${number}`], large.toString()));
    expect((await Promise.all(puts)).map(toText)).toEqual(["OK\n", "OK\n", "OK\n"]);
    const values = toText(await etcdctl(["get", "ctl/", "--prefix", "--print-value-only"]));
    expect(values === `${large.toString()}\n`.repeat(3)).toBe(true);
  });

  it.skipIf(!hasPython)(
    title("python3-etcd3, with concurrent calls and large values", hasPython, `${python} cannot import etcd3`),
    async () => {
      const script = fileURLToPath(new URL("python/values_scenario.py", import.meta.url));
      const hostAndPort = member.endpoint.split(":");
      const output = await run(python, ["-B", script, ...hostAndPort, ...(ca === undefined ? [] : [testCa.caFile])]);
      expect(
        toText(output)
          .trimEnd()
          .split("\n")
          .map((line) => JSON.parse(line) as unknown),
      ).toEqual([
        ["values read back", 200],
        ["values seen by the watch", 200],
        ["too large", "raises _InactiveRpcError", "etcdserver: request is too large"],
        ["get after the error", "1"],
      ]);
    },
  );

  // On a plaintext port, HTTP/2 is only for gRPC.
  if (scheme === "http") return;

  /** Clients that GET a path, or POST JSON to it, and return only the body. */
  const httpClients: readonly [name: string, isThere: boolean, missing: string, ask: FetchBody][] = [
    ["node:http2", true, "", fetchWithNode],
    [
      "nghttp",
      hasNghttp,
      notInPath("nghttp"),
      (path, json) => run("nghttp", ["-y", ...(json === "" ? [] : ["-d", "-"]), `${url}${path}`], json),
    ],
    [
      "curl",
      curlHasHttp2,
      "curl is not in the PATH or lacks HTTP/2 support",
      (path, json) =>
        run("curl", [...curlFlags(), ...(json === "" ? [] : ["--data-binary", "@-"]), `${url}${path}`], json),
    ],
  ];

  async function fetchWithNode(path: string, json: string): Promise<Buffer> {
    const session = connect(url, { ca: testCa.ca });
    try {
      return await requestBody(session, { ":path": path, ":method": json === "" ? "GET" : "POST" }, json);
    } finally {
      session.destroy();
    }
  }

  const checkHttpEndpoints = async (fetchBody: FetchBody): Promise<void> => {
    expect(JSON.parse(toText(await fetchBody("/version", "")))).toHaveProperty("etcdserver");
    expect(toText(await fetchBody("/health", ""))).toBe('{"health":"true","reason":""}');
    expect(toText(await fetchBody("/metrics", ""))).toContain("\netcd_server_has_leader 1\n");
    expect(toText(await fetchBody("/nowhere", ""))).toBe("404 page not found\n");
    const [key, value] = ["plain", large.toString()].map((text) => Buffer.from(text).toString("base64"));
    expect(JSON.parse(toText(await fetchBody("/v3/kv/put", JSON.stringify({ key, value }))))).toHaveProperty("header");
    const got = JSON.parse(toText(await fetchBody("/v3/kv/range", JSON.stringify({ key })))) as {
      kvs: { value: string }[];
    };
    expect(got.kvs[0]?.value === value).toBe(true);
    expect(JSON.parse(toText(await fetchBody("/v3/kv/range", "{}")))).toMatchObject({
      code: Code.INVALID_ARGUMENT,
      message: "etcdserver: key is not provided",
    });
  };

  for (const [name, isAvailable, missing, fetchBody] of httpClients) {
    it.skipIf(!isAvailable)(title(`${name}, with non-gRPC HTTP requests`, isAvailable, missing), () =>
      checkHttpEndpoints(fetchBody),
    );
  }
});

type FetchBody = (path: string, json: string) => Promise<Buffer>;

function requestBody(session: ClientHttp2Session, headers: OutgoingHttpHeaders, body: string): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const stream = session.request(headers, { endStream: body === "" });
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("end", () => resolve(Buffer.concat(chunks)));
    stream.on("error", reject);
    if (body !== "") stream.end(body);
  });
}
