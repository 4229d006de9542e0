/** Certificate and key files: validation at startup, and reloading when they change. */
import { generateKeyPairSync, X509Certificate } from "node:crypto";
import { chmodSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Credentials, type LoadedCredentials } from "../../../src/serving/tls/certificate-reload.js";
import { type NamedFile, namedPair } from "../../../src/serving/tls/pem-files.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { logTo, plainTls } from "./tls-fixtures.js";

let issuer: TestCa;
let first: IssuedCertificate;
let second: IssuedCertificate;

beforeAll(async () => {
  issuer = await TestCa.create("one");
  first = await issuer.issue();
  second = await issuer.issue();
});

afterAll(() => issuer.remove());

function load(files: { cert?: string; key?: string; ca?: string }, lines: string[] = []): Credentials {
  const { cert = first.certFile, key = first.keyFile, ca } = files;
  const pair = { cert: { flag: "--cert-file", path: cert }, key: { flag: "--key-file", path: key } };
  const caFile: NamedFile | undefined = ca === undefined ? undefined : { flag: "--trusted-ca-file", path: ca };
  return new Credentials({ pair, ca: caFile, protocol: plainTls.protocol }, logTo(lines));
}

/** Returns the certificate that the TLS context would present, in DER. */
function presentedCertificate({ context }: LoadedCredentials): Buffer {
  return (context.context as { getCertificate(): Buffer }).getCertificate();
}

function encryptedKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return privateKey.export({ type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase: "secret" }).toString();
}

describe("at startup", () => {
  it.each<[string, () => { cert?: string; key?: string; ca?: string }, RegExp]>([
    ["a missing certificate", () => ({ cert: "/no/c.crt" }), /^--cert-file=\/no\/c\.crt cannot be read: ENOENT/],
    ["a missing key", () => ({ key: "/no/c.key" }), /^--key-file=\/no\/c\.key cannot be read: ENOENT/],
    ["a missing CA", () => ({ ca: "/no/ca.crt" }), /^--trusted-ca-file=\/no\/ca\.crt cannot be read: ENOENT/],
    ["a directory", () => ({ cert: issuer.directory }), /^--cert-file=.* cannot be read: EISDIR/],
    ["an empty certificate", () => ({ cert: issuer.write("e.crt", "") }), /contains no PEM certificate$/],
    ["a key in place of the certificate", () => ({ cert: first.keyFile }), /contains no PEM certificate$/],
    [
      "a certificate in place of the key",
      () => ({ key: first.certFile }),
      /cannot be used: the file contains no PEM private key$/,
    ],
    [
      "an encrypted key",
      () => ({ key: issuer.write("x.key", encryptedKey()) }),
      /cannot be used: the key is encrypted; decrypt it with/,
    ],
    [
      "the key of another certificate",
      () => ({ key: second.keyFile }),
      /^--key-file=.*2\.key does not match the certificate in --cert-file=.*1\.crt$/,
    ],
    [
      "a corrupt certificate",
      () => ({ cert: issuer.write("g.crt", first.cert.replace(/^MII[^\n]*/m, "AAAA")) }),
      /contains an invalid certificate: /,
    ],
    [
      "a truncated CA bundle",
      () => ({ ca: issuer.write("half.crt", issuer.ca + issuer.ca.slice(0, 100)) }),
      /is truncated in the middle of a PEM block$/,
    ],
    ["an empty CA", () => ({ ca: issuer.write("none.crt", "") }), /^--trusted-ca-file=.* contains no PEM certificate$/],
  ])("%s is refused with a one-line error", (_what, files, message) => {
    let refusal: unknown;
    try {
      load(files());
    } catch (error) {
      refusal = error;
    }
    expect(refusal).toMatchObject({ name: "TlsRefused", reason: "tls", message: expect.stringMatching(message) });
    expect((refusal as Error).message).not.toContain("\n");
  });

  it.skipIf(process.getuid?.() === 0)("a file without read permission is refused", () => {
    const path = issuer.write("secret.key", first.key);
    chmodSync(path, 0);
    expect(() => load({ key: path })).toThrow(/cannot be read: EACCES/);
  });

  it("an expired certificate is used, with a warning", async () => {
    const lines: string[] = [];
    const { certFile, keyFile } = await issuer.issue({ validHours: { from: -2, until: -1 } });
    load({ cert: certFile, key: keyFile }, lines);
    expect(lines.join("")).toContain("certificate is expired or not yet valid");
  });
});

describe("while the server runs", () => {
  it("unchanged files are not reloaded", () => {
    const credentials = load({ ca: issuer.caFile });
    expect(credentials.current()).toBe(credentials.current());
  });

  it("changed files are reloaded immediately", () => {
    const [cert, key] = [issuer.write("n.crt", first.cert), issuer.write("n.key", first.key)];
    const lines: string[] = [];
    const credentials = load({ cert, key }, lines);
    const before = credentials.current();
    writeFileSync(cert, second.cert);
    writeFileSync(key, second.key);
    const after = credentials.current();
    expect(after).not.toBe(before);
    expect(presentedCertificate(after)).toEqual(new X509Certificate(second.cert).raw);
    expect(credentials.current()).toBe(after);
    expect(lines.join("")).toContain("reloaded TLS files");
  });

  it("relative paths still work after the working directory changes", () => {
    issuer.write("moving.crt", first.cert);
    issuer.write("moving.key", first.key);
    const home = process.cwd();
    try {
      process.chdir(issuer.directory);
      const pair = namedPair("client", { certFile: "moving.crt", keyFile: "moving.key" });
      const credentials = new Credentials({ pair, ca: undefined, protocol: plainTls.protocol }, logTo([]));
      process.chdir("/");
      issuer.write("moving.crt", second.cert);
      issuer.write("moving.key", second.key);
      expect(presentedCertificate(credentials.current())).toEqual(new X509Certificate(second.cert).raw);
    } finally {
      process.chdir(home);
    }
  });

  it("a half-replaced pair or a truncated, empty or missing file keeps the old credentials and is logged once", () => {
    const [cert, key] = [issuer.write("h.crt", first.cert), issuer.write("h.key", first.key)];
    const lines: string[] = [];
    const credentials = load({ cert, key }, lines);
    const before = credentials.current();
    const steps = [
      () => writeFileSync(cert, second.cert), // the key has not been replaced yet
      () => writeFileSync(cert, second.cert + second.cert.slice(0, 100)),
      () => writeFileSync(cert, ""),
      () => rmSync(cert),
    ];
    for (const step of steps) {
      step();
      expect(credentials.current()).toBe(before);
      expect(credentials.current()).toBe(before);
    }
    expect(
      lines.filter((line) => line.includes("failed to reload TLS files; still using the previous ones")),
    ).toHaveLength(steps.length);
    writeFileSync(cert, second.cert);
    writeFileSync(key, second.key);
    expect(credentials.current()).not.toBe(before);
  });

  it("the CA file is reloaded too", async () => {
    const other = await TestCa.create("other");
    const ca = issuer.write("roots.crt", issuer.ca);
    const credentials = load({ ca });
    const before = credentials.current();
    writeFileSync(ca, issuer.ca.slice(0, 50));
    expect(credentials.current()).toBe(before);
    writeFileSync(ca, other.ca + issuer.ca);
    expect(credentials.current()).not.toBe(before);
    other.remove();
  });
});
