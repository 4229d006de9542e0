/** Test CAs that issue valid and invalid certificates and revocation lists, as files and as PEM text. */
import { randomBytes, webcrypto } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type * as X509 from "@peculiar/x509";

// The library needs reflect-metadata and does not import it.
await import("reflect-metadata");
const x509 = await import("@peculiar/x509");

export interface CertificateOptions {
  readonly commonName?: string;
  /** Subject alternative names in openssl's notation: `IP:127.0.0.1`, `DNS:localhost`. Defaults to loopback. May be empty. */
  readonly names?: readonly string[];
  /** Extended key usages. Defaults to server and client. An empty list omits the extension. */
  readonly usages?: readonly Usage[];
  /** The only permitted key usage. By default the extension is omitted. */
  readonly keyUsage?: keyof typeof x509.KeyUsageFlags;
  /** Validity period in hours from now. Defaults to -1 until 24. */
  readonly validHours?: { readonly from: number; readonly until: number };
  /** Key algorithm. Defaults to "EC". */
  readonly algorithm?: "EC" | "RSA";
  readonly more?: readonly X509.Extension[];
}

type Usage = "server" | "client" | "any";

/** Constraints on an intermediate CA. By default there are none. */
export interface CaConstraints extends Pick<CertificateOptions, "usages" | "validHours" | "more"> {
  /** Maximum number of intermediate CAs below this one. */
  readonly intermediatesMax?: number;
}

/** A certificate with its key. */
export interface IssuedCertificate {
  readonly cert: string;
  readonly key: string;
  readonly certFile: string;
  readonly keyFile: string;
  /** The serial number in hex. */
  readonly serial: string;
}

export const loopbackNames: readonly string[] = ["IP:127.0.0.1", "IP:::1", "DNS:localhost"];

const curve = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const rsa = {
  name: "RSASSA-PKCS1-v1_5",
  modulusLength: 2048,
  publicExponent: new Uint8Array([1, 0, 1]),
  hash: "SHA-256",
};
const hourMs = 3_600_000;

/** A test CA. Call `remove` on a root CA to delete its files and those of its intermediates. */
export class TestCa {
  /** The CA's certificate in PEM. */
  readonly ca: string;
  readonly caFile: string;
  /** The directory of the CA's files. */
  readonly directory: string;
  readonly #certificate: X509.X509Certificate;
  readonly #keys: webcrypto.CryptoKeyPair;
  /** The intermediate certificates that a peer needs to verify a chain to the root. */
  readonly #chain: string;
  #count = 0;

  private constructor(
    directory: string,
    own: { readonly certificate: X509.X509Certificate; readonly keys: webcrypto.CryptoKeyPair; readonly chain: string },
  ) {
    this.directory = directory;
    this.#certificate = own.certificate;
    this.#keys = own.keys;
    this.#chain = own.chain;
    this.ca = `${own.certificate.toString("pem")}\n`;
    this.caFile = this.write("ca.crt", this.ca);
  }

  static async create(name: string): Promise<TestCa> {
    const keys = await webcrypto.subtle.generateKey(curve, true, ["sign", "verify"]);
    const certificate = await x509.X509CertificateGenerator.createSelfSigned({
      ...commonFields({}),
      name: `CN=${name}`,
      keys,
      extensions: caExtensions({}),
    });
    return new TestCa(mkdtempSync(join(tmpdir(), "litecd-ca-")), { certificate, keys, chain: "" });
  }

  /** Creates an intermediate CA signed by this one. Its files are deleted together with this CA's. */
  async intermediate(name: string, limits: CaConstraints = {}): Promise<TestCa> {
    const keys = await webcrypto.subtle.generateKey(curve, true, ["sign", "verify"]);
    const certificate = await x509.X509CertificateGenerator.create({
      ...commonFields(limits),
      subject: `CN=${name}`,
      issuer: this.#certificate.subject,
      publicKey: keys.publicKey,
      signingKey: this.#keys.privateKey,
      extensions: caExtensions(limits),
    });
    const chain = `${certificate.toString("pem")}\n${this.#chain}`;
    return new TestCa(mkdtempSync(join(this.directory, "intermediate-")), { certificate, keys, chain });
  }

  async issue(options: CertificateOptions = {}): Promise<IssuedCertificate> {
    const { commonName, names = loopbackNames, usages = ["server", "client"], algorithm = "EC", keyUsage } = options;
    const keys = await webcrypto.subtle.generateKey(algorithm === "EC" ? curve : rsa, true, ["sign", "verify"]);
    const certificate = await x509.X509CertificateGenerator.create({
      ...commonFields(options),
      ...(commonName === undefined ? {} : { subject: `CN=${commonName}` }),
      issuer: this.#certificate.subject,
      publicKey: keys.publicKey,
      signingKey: this.#keys.privateKey,
      extensions: [
        new x509.BasicConstraintsExtension(false),
        ...usageExtension(usages),
        ...(keyUsage === undefined ? [] : [new x509.KeyUsagesExtension(x509.KeyUsageFlags[keyUsage], true)]),
        ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names.map(alternativeName))]),
        ...(options.more ?? []),
      ],
    });
    const pkcs8 = Buffer.from(await webcrypto.subtle.exportKey("pkcs8", keys.privateKey)).toString("base64");
    const cert = `${certificate.toString("pem")}\n${this.#chain}`;
    const key = `-----BEGIN PRIVATE KEY-----\n${pkcs8.replace(/.{1,64}/g, "$&\n")}-----END PRIVATE KEY-----\n`;
    this.#count += 1; // after the last await, so concurrent calls get distinct file names
    const [certFile, keyFile] = [this.write(`${this.#count}.crt`, cert), this.write(`${this.#count}.key`, key)];
    return { cert, key, certFile, keyFile, serial: certificate.serialNumber };
  }

  /** Returns a revocation list of these certificates, in PEM. */
  async revocationList(revoked: readonly IssuedCertificate[]): Promise<string> {
    const list = await x509.X509CrlGenerator.create({
      issuer: this.#certificate.subject,
      thisUpdate: new Date(Date.now() - hourMs),
      nextUpdate: new Date(Date.now() + 24 * hourMs),
      entries: revoked.map(({ serial }) => ({ serialNumber: serial, revocationDate: new Date() })),
      signingAlgorithm: curve,
      signingKey: this.#keys.privateKey,
    });
    return `${list.toString("pem").replaceAll(/(BEGIN|END) CRL/g, "$1 X509 CRL")}\n`;
  }

  /** Writes a file to the CA's directory and returns its path. */
  write(name: string, text: string): string {
    const path = join(this.directory, name);
    writeFileSync(path, text);
    return path;
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }
}

/** Returns the fields common to all certificates: a serial number with no leading zero, the validity and the signing algorithm. */
function commonFields({ validHours = { from: -1, until: 24 } }: Pick<CertificateOptions, "validHours">) {
  const nowMs = Date.now();
  return {
    serialNumber: `5e${randomBytes(8).toString("hex")}`,
    notBefore: new Date(nowMs + validHours.from * hourMs),
    notAfter: new Date(nowMs + validHours.until * hourMs),
    signingAlgorithm: curve,
  };
}

function caExtensions({ usages = [], intermediatesMax, more = [] }: CaConstraints): X509.Extension[] {
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags;
  return [
    new x509.BasicConstraintsExtension(true, intermediatesMax, true),
    new x509.KeyUsagesExtension(keyCertSign | cRLSign, true),
    ...usageExtension(usages),
    ...more,
  ];
}

function usageExtension(usages: readonly Usage[]): X509.Extension[] {
  if (usages.length === 0) return [];
  const { serverAuth: server, clientAuth: client } = x509.ExtendedKeyUsage;
  return [new x509.ExtendedKeyUsageExtension(usages.map((usage) => ({ server, client, any: "2.5.29.37.0" })[usage]))];
}

function alternativeName(name: string): { type: "ip" | "dns"; value: string } {
  const [, kind = "", value = ""] = /^(\w+):(.*)$/.exec(name) ?? [];
  return { type: kind === "IP" ? "ip" : "dns", value };
}
