/** Tests of the self-signed certificates that a server generates for itself. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { type SelfSignedOptions, selfSignedPair } from "../../../src/serving/tls/self-signed.js";
import { TestCa } from "../../support/certificates.js";
import { logTo } from "./tls-fixtures.js";

let root: string;
let options: SelfSignedOptions;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "litecd-self-signed-"));
  options = {
    directory: join(root, "data", "fixtures", "client"),
    hosts: ["10.1.2.3", "::1", "db.example"],
    validityYears: 2,
    logger: logTo([]),
  };
});

afterEach(() => rmSync(root, { recursive: true, force: true }));

describe("a self-signed certificate", () => {
  it("covers the server's hosts, has the configured validity, is its own CA and matches its key", async () => {
    const { certFile, keyFile } = await selfSignedPair(options);
    const certificate = new X509Certificate(readFileSync(certFile));
    expect(certificate.subject).toBe("O=etcd");
    expect(certificate.ca).toBe(true);
    expect(certificate.verify(certificate.publicKey)).toBe(true);
    for (const host of ["10.1.2.3", "::1"]) expect(certificate.checkIP(host)).toBeDefined();
    expect(certificate.checkHost("db.example")).toBeDefined();
    const years = (Date.parse(certificate.validTo) - Date.now()) / (365 * 24 * 3_600_000);
    expect(years).toBeGreaterThan(1.99);
    expect(years).toBeLessThan(2.01);
    expect(certificate.checkPrivateKey(createPrivateKey(readFileSync(keyFile)))).toBe(true);
  });

  it("is readable only by its owner", async () => {
    const { certFile, keyFile } = await selfSignedPair(options);
    for (const file of [certFile, keyFile]) expect(statSync(file).mode & 0o777).toBe(0o600);
    for (const part of [["data"], ["data", "fixtures"], ["data", "fixtures", "client"]]) {
      expect(statSync(join(root, ...part)).mode & 0o777).toBe(0o700);
    }
  });

  it("fails immediately, with the reason, if its directory cannot be created", async () => {
    const directory = "/proc/litecd/fixtures";
    await expect(selfSignedPair({ ...options, directory })).rejects.toThrow(
      `failed to generate a certificate in ${directory}: `,
    );
  });

  it("is generated once, and again only if a file is missing or it has expired", async () => {
    const { certFile, keyFile } = await selfSignedPair(options);
    const first = readFileSync(certFile, "utf8");
    await selfSignedPair(options);
    expect(readFileSync(certFile, "utf8")).toBe(first);
    rmSync(keyFile);
    await selfSignedPair(options);
    const second = readFileSync(certFile, "utf8");
    expect(second).not.toBe(first);
    const issuer = await TestCa.create("old");
    writeFileSync(certFile, (await issuer.issue({ validHours: { from: -2, until: -1 } })).cert);
    issuer.remove();
    await selfSignedPair(options);
    expect(Date.parse(new X509Certificate(readFileSync(certFile)).validTo)).toBeGreaterThan(Date.now());
  });

  it.skipIf(process.platform === "win32")("is synced, with every new directory entry", async () => {
    const synced = new Set<number>();
    await using handle = await open(root);
    const prototype = Object.getPrototypeOf(handle) as FileHandle;
    using _ = vi.spyOn(prototype, "sync").mockImplementation(async function (this: FileHandle) {
      synced.add((await this.stat()).ino);
    });
    const { certFile, keyFile } = await selfSignedPair(options);
    const paths = [certFile, keyFile, options.directory, join(root, "data", "fixtures"), join(root, "data"), root];
    expect(paths.filter((path) => !synced.has(statSync(path).ino))).toEqual([]);
  });

  it("is not overwritten if it cannot be parsed", async () => {
    const { certFile } = await selfSignedPair(options);
    writeFileSync(certFile, "nonsense");
    await expect(selfSignedPair(options)).rejects.toThrow(
      /cert\.pem cannot be used: .*remove it to generate a new certificate$/,
    );
  });

  it("fails if part of its directory's path is a file", async () => {
    writeFileSync(join(root, "data"), "a file");
    await expect(selfSignedPair(options)).rejects.toThrow(/^failed to generate a certificate in .*client: ENOTDIR/);
  });
});
