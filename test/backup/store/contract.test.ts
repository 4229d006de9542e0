/** The behaviour that all object stores share, on a directory and on real S3 servers. MinIO runs only nightly. */
import { randomBytes, randomUUID } from "node:crypto";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { inspect } from "node:util";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { openStore } from "../../../src/backup/store/open.js";
import type { ObjectStore } from "../../../src/backup/store/types.js";
import { hasS3Server, type S3Server, startS3Server } from "../../support/backup/s3-server.js";
import { isNightly } from "../../support/settings.js";
import { collect, concat, inChunks, mebibyte, scratchDirectory, signal } from "./streams.js";

const data = Buffer.from("data");
const large = randomBytes(16 * mebibyte + 1);
const uploadOptions = { sizeBytesMax: large.length, signal };

async function names(store: ObjectStore, folder: string, after?: string): Promise<string[]> {
  return (await collect(store.list(folder, { after, signal }))).map(({ name }) => name);
}

async function putAll(store: ObjectStore, all: readonly string[]): Promise<void> {
  for (let at = 0; at < all.length; at += 8)
    await Promise.all(all.slice(at, at + 8).map((name) => store.put(name, data, signal)));
}

function contract(open: (prefix?: string) => Promise<ObjectStore>): void {
  it("stores objects and lists them with their sizes and times", async () => {
    const store = await open();
    const began = Date.now();
    await store.put("a/data", data, signal);
    await store.put("a/empty", Buffer.alloc(0), signal);
    expect(await concat(store.get("a/data", signal))).toEqual(data);
    expect(await concat(store.get("a/empty", signal))).toHaveLength(0);
    const listed = await collect(store.list("a/", { signal }));
    expect(listed).toMatchObject([
      { name: "a/data", sizeBytes: 4 },
      { name: "a/empty", sizeBytes: 0 },
    ]);
    expect(listed[0]?.modifiedMs).toBeGreaterThan(began - 2000);
    expect(listed[0]?.modifiedMs).toBeLessThanOrEqual(Date.now());
  });

  it("lists only the direct children of a folder, in order and after a name", async () => {
    const store = await open();
    await putAll(store, ["top", "a/3", "a/1", "a/2x/deep", "a/2", "a-b/1", "ab/1"]);
    expect(await names(store, "")).toEqual(["top"]);
    expect(await names(store, "a/")).toEqual(["a/1", "a/2", "a/3"]);
    expect(await names(store, "a/", "a/1")).toEqual(["a/2", "a/3"]);
    expect(await names(store, "a/", "a/2 absent")).toEqual(["a/3"]);
    expect(await names(store, "a/", "A")).toHaveLength(3);
    expect(await names(store, "a/", "b")).toEqual([]);
    expect(await store.folders("", signal)).toEqual(["a", "a-b", "ab"]);
    expect(await store.folders("a/", signal)).toEqual(["2x"]);
  });

  it("treats a missing folder as empty and a missing object as an error", async () => {
    const store = await open();
    expect(await names(store, "a/")).toEqual([]);
    expect(await store.folders("", signal)).toEqual([]);
    await store.discardUnfinished("a/", Date.now(), signal);
    await expect(concat(store.get("a/1", signal))).rejects.toMatchObject({
      kind: "missing",
      message: `cannot read ${store.url}/a/1: the object does not exist`,
    });
  });

  it("supports special characters in the prefix and in names", async () => {
    const odd = "a b+c&amp;<é😀>'(*)!=%41?#~";
    const store = await open(odd);
    const all = [1, 2, 3].map((number) => `${odd}/${odd}${number}`);
    await putAll(store, all);
    expect(await store.folders("", signal)).toEqual([odd]);
    expect(await names(store, `${odd}/`, all[0])).toEqual(all.slice(1));
    expect(await concat(store.get(`${odd}/${odd}1`, signal))).toEqual(data);
    await store.delete(all.slice(1), signal);
    expect(await names(store, `${odd}/`)).toEqual(all.slice(0, 1));
  });

  it("lists and deletes many objects: nightly, more than fit in a page of S3", async () => {
    const store = await open("a b+c");
    const all = Array.from({ length: isNightly ? 1003 : 70 }, (_, index) => `log/${String(index).padStart(4, "0")}`);
    await putAll(store, all);
    expect(await names(store, "log/", all[0])).toEqual(all.slice(1));
    await store.delete(["log/absent", ...all.slice(1)], signal);
    await store.delete(["log/absent"], signal);
    expect(await names(store, "log/")).toEqual(["log/0000"]);
  });

  it.each([0, 1, 8 * mebibyte, 16 * mebibyte, large.length])("uploads a stream of %i bytes", async (size) => {
    const store = await open();
    const parts: number[] = [];
    const onBytes = (bytes: number) => parts.push(bytes);
    await store.upload("a/big", inChunks(large.subarray(0, size)), { ...uploadOptions, onBytes });
    expect(parts.reduce((sum, bytes) => sum + bytes, 0)).toBe(size);
    expect(Math.max(...parts)).toBeLessThanOrEqual(8 * mebibyte);
    expect((await concat(store.get("a/big", signal))).equals(large.subarray(0, size))).toBe(true);
  });

  it.each(["fails", "is aborted"])("shows and stores nothing of a stream that %s", async (ending) => {
    const store = await open();
    const controller = new AbortController();
    const reason = new Error("stop");
    let isClosed = false;
    async function* chunks(): AsyncIterable<Uint8Array> {
      try {
        yield large.subarray(0, 9 * mebibyte);
        expect(await names(store, "a/")).toEqual([]);
        if (ending === "fails") throw reason;
        controller.abort(reason);
        yield* inChunks(large);
      } finally {
        isClosed = true;
      }
    }
    await expect(store.upload("a/big", chunks(), { ...uploadOptions, signal: controller.signal })).rejects.toBe(reason);
    expect(isClosed).toBe(true);
    expect(await names(store, "a/")).toEqual([]);
  });

  it("refuses names that leave the store", async () => {
    const store = await open();
    for (const name of ["../x", "/x", "a//x", "a/./x", "a/", ""]) {
      await expect(store.put(name, data, signal)).rejects.toThrow("invalid object name");
      await expect(store.delete([name], signal)).rejects.toThrow("invalid object name");
    }
    await expect(names(store, "a")).rejects.toThrow("invalid folder name");
  });
}

describe("a directory", () => {
  contract((prefix = "store") => openStore(pathToFileURL(join(scratchDirectory(), prefix)).href, { env: {} }));
});

for (const program of ["garage", "minio"] as const) {
  describe.runIf(hasS3Server(program) && (program === "garage" || isNightly))(program, () => {
    let server: S3Server;
    beforeAll(async () => {
      server = await startS3Server(program);
    });
    afterAll(() => server.stop());

    async function open(url: string, env: Record<string, string> = {}): Promise<ObjectStore> {
      // A retry against a healthy server is a bug.
      const store = await openStore(url, { env: { ...server.env, ...env }, retryMs: 0 });
      onTestFinished(() => store.close());
      return store;
    }

    contract((prefix = "store") => open(server.url(`${randomUUID()}/${encodeURIComponent(prefix)}`)));

    it("works at the top of a bucket", async () => {
      const store = await open(server.url(""));
      await store.put("top", data, signal);
      expect(await names(store, "")).toEqual(["top"]);
    });

    it("ignores the empty object that web consoles create for a folder", async () => {
      expect((await server.request("PUT", "/marked/a/")).status).toBe(200);
      expect(await names(await open(server.url("marked")), "a/")).toEqual([]);
    });

    const bucketUrl = "s3://backups/x";
    it.each([
      ["a missing bucket", "s3://absent/x", {}, /NoSuchBucket.*create the bucket/],
      ["a wrong secret key", bucketUrl, { AWS_SECRET_ACCESS_KEY: "wrong-secret" }, /HTTP 403.*check the/],
      ["a secret in place of the access key", bucketUrl, { AWS_ACCESS_KEY_ID: "wrong-secret" }, /HTTP 403.*check the/],
      ["a wrong region", bucketUrl, { AWS_REGION: "eu-west-9" }, /region/],
    ])("refuses every operation with %s", async (_, url, env, message) => {
      const store = await open(url, env);
      for (const operation of [
        () => names(store, "a/"),
        () => store.folders("", signal),
        () => concat(store.get("a/1", signal)),
        () => store.put("a/1", data, signal),
        () => store.put("a/1", large.subarray(0, 8 * mebibyte), signal),
        () => store.upload("a/1", inChunks(large), uploadOptions),
        () => store.delete(["a/1"], signal),
        () => store.delete(["a/1", "a/2"], signal),
      ]) {
        const error: unknown = await operation().catch((reason: unknown) => reason);
        expect(error, String(operation)).toMatchObject({ kind: "refused", message: expect.stringMatching(message) });
        const shown = inspect([error, store], { depth: null, showHidden: true });
        expect(shown).not.toContain("wrong-secret");
        expect(shown).not.toContain(server.env.AWS_SECRET_ACCESS_KEY);
      }
    });
  });
}
