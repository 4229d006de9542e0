/** Reading text files, including certificates and keys, in the encodings that editors and shells produce. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { checkCertificateFiles } from "../../../src/admin/connection/certificate-files.js";
import { decodeText } from "../../../src/base/text/text-encoding.js";
import { TlsIdentity } from "../../../src/client/transport/tls.js";
import { Credentials } from "../../../src/serving/tls/certificate-reload.js";
import { RevocationList } from "../../../src/serving/tls/revocation.js";
import { logTo, plainTls } from "../../serving/tls/tls-fixtures.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { markedEncodings } from "../../support/files/text-encodings.js";

const text = "näme: 名\r\n🙂\r\n";

describe("a text file", () => {
  it.each(markedEncodings)("is decoded from %s, and the BOM is removed", (_name, encode) => {
    expect(decodeText(encode(text))).toBe(text);
    expect(decodeText(encode(""))).toBe("");
  });

  it("is decoded as UTF-8 if it has no BOM", () => {
    expect(decodeText(Buffer.from(text))).toBe(text);
    expect(decodeText(new Uint8Array())).toBe("");
    expect(() => decodeText(Uint8Array.of(0xff, 0x41))).toThrow();
  });
});

describe("PEM", () => {
  let testCa: TestCa;
  let issued: IssuedCertificate;
  beforeAll(async () => {
    testCa = await TestCa.create("windows");
    issued = await testCa.issue({ algorithm: "RSA" });
  });
  afterAll(() => testCa.remove());

  /** Writes the certificate, key and CA files in the given encoding. */
  function rewritten(encode: (pem: string) => Buffer) {
    const write = (name: string, pem: string): string => {
      const path = join(testCa.directory, name);
      writeFileSync(path, encode(pem));
      return path;
    };
    return {
      write,
      cert: write("w.crt", issued.cert),
      key: write("w.key", issued.key),
      ca: write("w.ca", testCa.ca),
    };
  }

  it.each(markedEncodings)("in %s is accepted by a server", async (_name, encode) => {
    const { write, cert, key, ca } = rewritten(encode);
    const lines: string[] = [];
    const pair = { cert: { flag: "--cert-file", path: cert }, key: { flag: "--key-file", path: key } };
    const caFile = { flag: "--trusted-ca-file", path: ca };
    // Throws if it cannot parse the certificate or key.
    const credentials = new Credentials({ pair, ca: caFile, protocol: plainTls.protocol }, logTo(lines)).current();
    expect(String(credentials.ca)).toBe(testCa.ca);
    const crl = write("w.crl", await testCa.revocationList([issued]));
    const list = new RevocationList({ flag: "--client-crl-file", path: crl }, logTo(lines));
    expect(list.problem([])).toBeUndefined();
    expect(lines).toEqual([]);
  });

  it.each(markedEncodings)("in %s is accepted by a client", async (_name, encode) => {
    const { cert, key, ca } = rewritten(encode);
    const files = { ca: { file: ca }, cert: { file: cert }, key: { file: key } };
    const { clientCert } = await new TlsIdentity(files, () => undefined).material();
    expect(clientCert?.serialNumber.toLowerCase()).toContain(issued.serial.toLowerCase());
    expect(() => checkCertificateFiles({ cacert: ca, cert, key }, new Map())).not.toThrow();
  });
});
