/** The S3 store behind a proxy that injects faults. */
import { createHash, randomBytes, randomUUID } from "node:crypto";
import { promises as dns } from "node:dns";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { inspect } from "node:util";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { openStore } from "../../../src/backup/store/open.js";
import { choosePartBytes } from "../../../src/backup/store/s3-upload.js";
import type { StoreError, StoreOptions } from "../../../src/backup/store/types.js";
import { type Fault, lockedObject, S3Proxy, s3Error, throttle } from "../../support/backup/s3-proxy.js";
import { hasS3Server, type S3Server, startS3Server } from "../../support/backup/s3-server.js";
import { collect, concat, inChunks, mebibyte, scratchDirectory, signal } from "./streams.js";

const openSsl = vi.hoisted(() => ({ isFips: false }));
vi.mock(import("node:crypto"), async (original) => {
  const crypto = await original();
  const createAllowed = (algorithm: string) =>
    crypto.createHash(openSsl.isFips && algorithm === "md5" ? "unsupported" : algorithm);
  return { ...crypto, createHash: createAllowed };
});

const data = randomBytes(600_000);
const twoParts = randomBytes(8 * mebibyte + 1000);
const uploadOptions = { sizeBytesMax: twoParts.length, signal };
const completion = /^POST .*uploadId=/;

function respond(body: string, status = 200, headers: Record<string, string> = {}): Fault {
  return { kind: "respond", status, body, headers };
}

const failedEntry = (code: string): Fault =>
  respond(`<DeleteResult><Error><Key>b</Key><Code>${code}</Code><Message>No</Message></Error></DeleteResult>`);

describe("the part size", () => {
  it.each([0, 1e9, 10_000 * 8 * mebibyte + 1, 5 * 2 ** 40])("is within S3's limits for %i bytes", (size) => {
    const partBytes = choosePartBytes(size);
    expect(partBytes).toBeGreaterThanOrEqual(5 * mebibyte);
    expect(partBytes).toBeLessThanOrEqual(5 * 2 ** 30);
    expect(size / partBytes).toBeLessThanOrEqual(10_000);
  });
});

describe.runIf(hasS3Server())("an S3 store", () => {
  let server: S3Server;
  beforeAll(async () => {
    server = await startS3Server();
  });
  afterAll(() => server.stop());

  async function setUp(options: Partial<StoreOptions> = {}, query = "") {
    const proxy = await S3Proxy.start(server);
    const prefix = randomUUID();
    const retried: StoreError[] = [];
    const env = { ...proxy.env, ...options.env };
    const store = await openStore(server.url(prefix) + query, {
      onRetry: (error) => retried.push(error),
      ...options,
      env,
    });
    onTestFinished(async () => {
      store.close();
      await proxy.stop();
    });
    const names = async (): Promise<string[]> => (await collect(store.list("", { signal }))).map(({ name }) => name);
    const unfinished = async (): Promise<string[]> => {
      const text = await (await server.request("GET", `?uploads=&prefix=${prefix}`)).text();
      return [...text.matchAll(/<Key>[^/]*\/(.*?)<\/Key>/g)].map(([, name = ""]) => name).toSorted();
    };
    return { proxy, store, retried, prefix, names, unfinished };
  }

  it("sends equal parts with a length and a real hash, and a small stream with one PUT", async () => {
    const { proxy, store } = await setUp();
    await store.upload("small", inChunks(data), uploadOptions);
    expect(proxy.requests).toHaveLength(1);
    await store.upload("big", inChunks(twoParts), uploadOptions);
    const puts = proxy.requests.filter(({ method }) => method === "PUT");
    expect(puts.map(({ headers }) => [headers["content-length"], headers["x-amz-content-sha256"]])).toEqual(
      [data, twoParts.subarray(0, 8 * mebibyte), twoParts.subarray(8 * mebibyte)].map((bytes) => [
        String(bytes.length),
        createHash("sha256").update(bytes).digest("hex"),
      ]),
    );
    expect(JSON.stringify(proxy.requests)).not.toMatch(/chunked|trailer|x-amz-checksum/);
  });

  it.each<[string, Fault]>([
    ["throttling", throttle],
    ["status 429", respond("", 429)],
    ["a gateway's error page", respond("<html>Bad gateway</html>", 502)],
    ["a request timeout", s3Error(400, "RequestTimeout")],
    ["an error inside a 200", s3Error(200, "InternalError")],
    ["a dropped connection", { kind: "drop" }],
    ["a lost response", { kind: "loseResponse" }],
  ])("retries after %s", async (_, fault) => {
    const { proxy, store, retried, names } = await setUp();
    for (const pattern of [/^PUT/, /list-type/, /delete/]) proxy.inject(fault, pattern);
    await store.put("a", data, signal);
    expect(await names()).toEqual(["a"]);
    await store.delete(["a", "b"], signal);
    expect(await names()).toEqual([]);
    expect(retried).toHaveLength(3);
  });

  it("waits for as long as Retry-After asks, and gives up if that exceeds the time limit", async () => {
    const { proxy, store } = await setUp();
    proxy.inject(s3Error(503, "SlowDown", { "retry-after": "1" }));
    const began = performance.now();
    await store.put("a", data, signal);
    expect(performance.now() - began).toBeGreaterThan(1000);
    proxy.inject(s3Error(503, "SlowDown", { "retry-after": "3600" }));
    await expect(store.put("a", data, signal)).rejects.toMatchObject({ kind: "unavailable" });
  });

  it("backs off during an outage, gives up, and works again afterwards", async () => {
    const { proxy, store, names } = await setUp({ retryMs: 400 });
    proxy.startOutage(throttle);
    await expect(names()).rejects.toMatchObject({
      kind: "unavailable",
      message: `cannot list ${store.url}/: SlowDown: Injected (HTTP 503)`,
    });
    expect(proxy.requests.length).toBeLessThanOrEqual(6);
    proxy.endOutage();
    expect(await names()).toEqual([]);
  });

  it("times out when the server is silent before or during a response", async () => {
    const { proxy, store, names } = await setUp({ stallMs: 100, retryMs: 0 });
    const timeout = { kind: "unavailable", message: expect.stringContaining("did not respond within 0.1 s") };
    proxy.inject({ kind: "stall", afterBytes: 10 });
    await expect(names()).rejects.toMatchObject(timeout);
    proxy.startOutage({ kind: "hang" });
    await expect(store.put("a", twoParts, signal)).rejects.toMatchObject(timeout);
    await expect(concat(store.get("a", signal))).rejects.toMatchObject(timeout);
    // The first upload may only have been slow.
    await expect(store.put("a", twoParts, signal)).rejects.toThrow("did not respond within 0.2 s");
  });

  it.each<[string, Fault]>([
    ["a request", { kind: "hang" }],
    ["the backoff", s3Error(503, "SlowDown", { "retry-after": "3000" })],
  ])("rejects with the signal's reason during %s", async (_, fault) => {
    const { proxy, store, retried } = await setUp({ stallMs: 3_600_000, retryMs: 3_600_000 });
    proxy.inject(fault);
    const controller = new AbortController();
    const putting = store.put("a", data, controller.signal);
    await expect.poll(() => (fault.kind === "hang" ? proxy.requests : retried)).toHaveLength(1);
    controller.abort("stop");
    await expect(putting).rejects.toBe("stop");
  });

  it("shares one DNS lookup among all attempts while the resolver is silent", async () => {
    const lookup = vi.spyOn(dns, "lookup").mockReturnValue(new Promise(() => {}));
    onTestFinished(() => lookup.mockRestore());
    const env = { AWS_ENDPOINT_URL_S3: "http://silent.localhost:1" };
    const { names } = await setUp({ env, stallMs: 20, retryMs: 0 });
    for (let attempt = 0; attempt < 5; attempt++) await expect(names()).rejects.toThrow("did not respond");
    expect(lookup).toHaveBeenCalledTimes(1);
  });

  it("resumes a download where it stopped, for as long as it makes progress", async () => {
    const { proxy, store } = await setUp({ stallMs: 1000 });
    await store.put("a", data, signal);
    proxy.inject({ kind: "stall", afterBytes: 1000 }, /^GET/);
    proxy.inject({ kind: "cut", afterBytes: 250_000 }, /^GET/, 100);
    expect(await concat(store.get("a", signal))).toEqual(data);
    const ranges = proxy.requests.flatMap(({ headers }) => headers.range ?? []);
    expect(ranges[0]).toBe("bytes=1000-");
    expect(ranges.length).toBeGreaterThan(2);
  });

  it("skips what it has read if the server ignores the range", async () => {
    const { proxy, store } = await setUp();
    await store.put("a", Buffer.from("0123456789"), signal);
    proxy.inject({ kind: "cut", afterBytes: 4 });
    proxy.inject(respond("0123456789", 200, { etag: `"${createHash("md5").update("0123456789").digest("hex")}"` }));
    expect(String(await concat(store.get("a", signal)))).toBe("0123456789");
  });

  it("never joins parts of two versions of an object", async () => {
    const { proxy, store } = await setUp();
    await store.put("a", data, signal);
    proxy.inject({ kind: "cut", afterBytes: 1000 });
    const read = async (): Promise<void> => {
      for await (const _ of store.get("a", signal)) await store.put("a", data.subarray(1), signal);
    };
    await expect(read()).rejects.toThrow("the object was replaced");
  });

  it("retries each step of a multipart upload, including a completion that had succeeded", async () => {
    const { proxy, store, unfinished } = await setUp();
    proxy.inject(throttle, /uploads=/);
    proxy.inject({ kind: "drop" }, /partNumber=1/);
    proxy.inject(s3Error(200, "InternalError"), completion);
    proxy.inject(respond('<?xml version="1.0"?>\n   '), completion);
    proxy.inject({ kind: "loseResponse" }, completion);
    proxy.inject(s3Error(404, "NoSuchUpload"), completion);
    await store.upload("big", inChunks(twoParts), uploadOptions);
    expect(await concat(store.get("big", signal))).toEqual(twoParts);
    expect(await unfinished()).toEqual([]);
  });

  it.each<[string, readonly Fault[], RegExp]>([
    ["a part is refused", [s3Error(403, "AccessDenied")], /partNumber=2/],
    ["the completion fails inside a 200", [s3Error(200, "InvalidPart")], completion],
    ["the upload vanishes", [{ kind: "drop" }, s3Error(404, "NoSuchUpload")], completion],
  ])("aborts a multipart upload and keeps the old object if %s", async (_, faults, pattern) => {
    const { proxy, store, unfinished } = await setUp();
    await store.put("big", data, signal);
    for (const fault of faults) proxy.inject(fault, pattern);
    await expect(store.upload("big", inChunks(twoParts), uploadOptions)).rejects.toMatchObject({ kind: "refused" });
    expect(await unfinished()).toEqual([]);
    expect(await concat(store.get("big", signal))).toEqual(data);
  });

  it("discards only the old unfinished uploads of a folder", async () => {
    const { store, prefix, unfinished } = await setUp();
    for (const name of ["a/1", "a/2", "a/b/3", "ab"]) await server.request("POST", `/${prefix}/${name}?uploads=`);
    await store.discardUnfinished("a/", Date.now() - 60_000, signal);
    expect(await unfinished()).toHaveLength(4);
    await store.discardUnfinished("a/", Date.now() + 60_000, signal);
    expect(await unfinished()).toEqual(["a/b/3", "ab"]);
  });

  it("reports a failed entry of a batch delete, and deletes one by one where batches are not supported", async () => {
    const { proxy, store, names } = await setUp();
    for (const name of ["a", "b"]) await store.put(name, data, signal);
    proxy.inject(failedEntry("InternalError"));
    proxy.inject(failedEntry("AccessDenied"));
    await expect(store.delete(["a", "b"], signal)).rejects.toThrow("b: AccessDenied: No");
    proxy.inject(s3Error(501, "NotImplemented"), /^POST/, 100);
    await store.delete(["a", "b"], signal);
    expect(await names()).toEqual([]);
  });

  it.each([
    ["md5", "content-md5"],
    ["sha256", "x-amz-checksum-sha256"],
  ])("sends the %s of every object and part", async (algorithm, header) => {
    openSsl.isFips = algorithm !== "md5";
    onTestFinished(() => {
      openSsl.isFips = false;
    });
    const { proxy, store, names } = await setUp();
    await store.put("small", data, signal, createHash("sha256").update(data).digest("hex"));
    await store.put("empty", Buffer.alloc(0), signal);
    await store.upload("big", inChunks(twoParts), uploadOptions);
    const bodies = [data, "", twoParts.subarray(0, 8 * mebibyte), twoParts.subarray(8 * mebibyte)];
    expect(proxy.requests.filter(({ method }) => method === "PUT").map(({ headers }) => headers[header])).toEqual(
      bodies.map((bytes) => createHash(algorithm).update(bytes).digest("base64")),
    );
    await store.delete(["small", "empty"], signal);
    expect(await names()).toEqual(["big"]);
  });

  it("sends the encryption headers only with the requests that create an object", async () => {
    const { proxy, store } = await setUp({}, "?sse-kms-key-id=alias/backup&sse=aws:kms");
    expect(store.settings).toBe(`endpoint=${proxy.env.AWS_ENDPOINT_URL_S3}&sse=aws:kms&sse-kms-key-id=alias/backup`);
    await store.put("small", data, signal);
    await store.upload("big", inChunks(twoParts), uploadOptions);
    await concat(store.get("small", signal));
    const name = "x-amz-server-side-encryption";
    const sent = proxy.requests.map(({ headers }) => [headers[name], headers[`${name}-aws-kms-key-id`]].join());
    expect(sent).toEqual(["aws:kms,alias/backup", "aws:kms,alias/backup", ",", ",", ",", ","]);
  });

  it("reports archived objects in a listing, and does not retry reading them", async () => {
    const { proxy, store, retried } = await setUp();
    for (const name of ["cold", "warm"]) await store.put(name, data, signal);
    proxy.archived = /cold$/;
    expect((await collect(store.list("", { signal }))).map(({ isArchived }) => isArchived)).toEqual([true, undefined]);
    await expect(concat(store.get("cold", signal))).rejects.toMatchObject({ kind: "archived", object: "cold" });
    expect(retried).toEqual([]);
  });

  it.each([
    ["AccessDenied", "Access Denied because object protected by object lock.", "locked"],
    ["InvalidRequest", "Object is WORM protected and cannot be overwritten", "locked"],
    ["RetentionPolicyNotMet", "", "locked"],
    ["ObjectUnderActiveHold", "", "locked"],
    ["AccessDenied", "Access Denied", "refused"],
  ])("classifies a deletion that fails with %s %j as %s", async (code, message, kind) => {
    const { proxy, store } = await setUp();
    proxy.inject(s3Error(403, code, {}, message));
    await expect(store.delete(["a"], signal)).rejects.toMatchObject({ kind });
    const entries = `<Error><Code>ObjectLockedByBucketPolicy</Code></Error><Error><Code>${code}</Code><Message>${message}</Message></Error>`;
    proxy.inject(respond(`<DeleteResult>${entries}</DeleteResult>`));
    await expect(store.delete(["a", "b"], signal)).rejects.toMatchObject({ kind });
  });

  it("deletes the objects that follow a locked one", async () => {
    const { proxy, store, names } = await setUp();
    for (const name of ["a", "b"]) await store.put(name, data, signal);
    proxy.locked = /a$/;
    await expect(store.delete(["a", "b"], signal)).rejects.toMatchObject({ kind: "locked" });
    expect(await names()).toEqual(["a"]);
  });

  it("accepts a repeated write to a locked name only if the object has the same bytes", async () => {
    const { proxy, store } = await setUp();
    proxy.inject({ kind: "loseResponse" });
    proxy.inject(lockedObject, /^PUT/, 2);
    await store.put("a", data, signal);
    await expect(store.put("a", data.subarray(1), signal)).rejects.toMatchObject({ kind: "locked" });
  });

  it.each([200, 404])("does not mistake a web page with status %i for data, or for its absence", async (status) => {
    const { proxy, store, names } = await setUp();
    proxy.startOutage(respond("<!DOCTYPE html><html><body>Welcome</body></html>", status));
    for (const operation of [
      names,
      () => store.folders("", signal),
      () => concat(store.get("a", signal)),
      () => store.put("a", data, signal),
      () => store.upload("a", inChunks(twoParts), uploadOptions),
      () => store.delete(["a"], signal),
      () => store.delete(["a", "b"], signal),
    ]) {
      const message = expect.stringContaining("check that the endpoint is an S3 server");
      await expect(operation()).rejects.toMatchObject({ kind: "refused", message });
    }
  });

  it.each([
    ["<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", "without a marker"],
    [
      "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>same</NextContinuationToken></ListBucketResult>",
      "without a marker",
    ],
    ["<ListBucketResult><IsTruncated>false</IsTruncated><Contents>", "incomplete response"],
    ["<ListAllMyBucketsResult></ListAllMyBucketsResult>", "unexpected response"],
    ["", "incomplete response"],
  ])("does not accept the listing %j", async (body, message) => {
    const { proxy, names } = await setUp({ retryMs: 0 });
    proxy.startOutage(respond(body));
    await expect(names()).rejects.toThrow(message);
  });

  it("follows the pages of a listing, even empty ones, and deletes at most 1000 objects with a request", async () => {
    const { proxy, store, prefix, names } = await setUp();
    const page = (keys: readonly string[], token: string): Fault => {
      const contents = keys.map(
        (key) =>
          `<Contents><Key>${prefix}/${key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>`,
      );
      const more = `<IsTruncated>${token !== ""}</IsTruncated><NextContinuationToken>${token}</NextContinuationToken>`;
      return respond(`<ListBucketResult>${more}${contents.join("")}</ListBucketResult>`);
    };
    proxy.inject(page(["a"], "1+/&amp;="));
    proxy.inject(throttle);
    proxy.inject(page([], "2"), /continuation-token=1%2B%2F%26%3D$/);
    proxy.inject(page(["b"], ""), /continuation-token=2$/);
    expect(await names()).toEqual(["a", "b"]);
    proxy.inject(page(["b", "a"], ""));
    await expect(names()).rejects.toThrow("does not list objects in order");
    proxy.inject(respond("<DeleteResult/>"), /^POST/, 100);
    await store.delete(
      Array.from({ length: 2002 }, (_, index) => String(index)),
      signal,
    );
    expect(proxy.requests.filter(({ method }) => method === "POST")).toHaveLength(3);
  });

  it("explains a wrong region and a wrong clock, and follows no redirect", async () => {
    const { proxy, names } = await setUp();
    proxy.inject(s3Error(301, "PermanentRedirect", { "x-amz-bucket-region": "eu-west-1", location: server.endpoint }));
    await expect(names()).rejects.toThrow("the bucket is in region eu-west-1, not us-east-1: set AWS_REGION");
    proxy.inject(s3Error(403, "RequestTimeTooSkewed", { date: new Date(Date.now() + 7_200_000).toUTCString() }));
    await expect(names()).rejects.toThrow(/clock is 1\d\d minutes behind the server's/);
  });

  it("removes secrets and control characters from the server's messages", async () => {
    const { proxy, names } = await setUp({ env: { AWS_SESSION_TOKEN: "session-token" } });
    proxy.inject(s3Error(400, "InvalidToken", {}, `session-token&#27;[2J\n${server.env.AWS_SECRET_ACCESS_KEY}`));
    const shown = inspect(await names().catch((error: unknown) => error), { depth: null });
    expect(shown).toContain("InvalidToken: [redacted] [2J [redacted] (HTTP 400)");
    expect(proxy.requests[0]?.headers["x-amz-security-token"]).toBe("session-token");
  });

  it("picks up rotated keys from the credentials file, and survives a half-written one", async () => {
    const file = join(scratchDirectory(), "credentials");
    const write = (secret: string): void =>
      writeFileSync(
        file,
        `[backup]\naws_access_key_id=${server.env.AWS_ACCESS_KEY_ID}\naws_secret_access_key=${secret}\n`,
      );
    write("old");
    const env = {
      AWS_ACCESS_KEY_ID: "",
      AWS_SECRET_ACCESS_KEY: "",
      AWS_SHARED_CREDENTIALS_FILE: file,
      AWS_PROFILE: "backup",
    };
    const { names } = await setUp({ env });
    writeFileSync(file, "[back");
    await expect(names()).rejects.toThrow("HTTP 403");
    write(server.env.AWS_SECRET_ACCESS_KEY);
    await expect.poll(names).toEqual([]);
  });
});
