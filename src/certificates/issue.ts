/** Creates keys, CAs and certificates. Everything is in PEM. New keys use the curve P-256, which every TLS client supports. */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  webcrypto,
} from "node:crypto";
import { isIP } from "node:net";
import type * as X509 from "@peculiar/x509";
import { errorMessage } from "../base/error-values.js";
import { requirePackage } from "../base/lazy-packages.js";

/** A certificate and its private key. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

/** A validity period, as Unix times in ms. */
export interface Validity {
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

export interface CertificateRequest extends Validity {
  /** A SubjectPublicKeyInfo in DER; see {@link publicKeyOf}. */
  readonly publicKey: Uint8Array;
  /** If undefined, the certificate has no common name. */
  readonly commonName: string | undefined;
  /** Becomes the subject's OU. See server/managed/accounts.ts. */
  readonly accountId?: string | undefined;
  /** Host names and IP addresses. */
  readonly hosts: readonly string[];
  readonly usages: readonly ("server" | "client")[];
}

export const dayMs = 24 * 60 * 60 * 1000;
/** Default validity of a client certificate. */
export const clientValidityMs = 365 * dayMs;
/** Validity of the CAs that `litecd init` and a CA rotation create. */
export const caValidityMs = 20 * 365 * dayMs;

/** Returns a validity period that starts a day early, so that machines whose clocks are behind accept the certificate. */
export function validFor(durationMs: number, nowMs: number): Validity {
  return { notBeforeMs: nowMs - dayMs, notAfterMs: nowMs + durationMs };
}

export function createKey(): string {
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  return privateKey.export({ type: "pkcs8", format: "pem" }).toString();
}

/** Returns the public key of a private key or a certificate, as a SubjectPublicKeyInfo in DER. */
export function publicKeyOf(pem: string): Buffer {
  return createPublicKey(pem).export({ type: "spki", format: "der" });
}

/** Returns the SHA-256 digest of the public key of a private key or a certificate, in hexadecimal. */
export function keyDigest(pem: string): string {
  return createHash("sha256").update(publicKeyOf(pem)).digest("hex");
}

/** Creates a CA. A random suffix makes its name unique, because some clients choose an issuer by name alone. */
export async function createCa(name: string, validity: Validity): Promise<KeyPair> {
  const x509 = certificateLibrary();
  const key = createKey();
  const subject = distinguishedName(x509, `${name} ${randomBytes(4).toString("hex")}`);
  const publicKey = new x509.PublicKey(publicKeyOf(key));
  const cert = await sign(
    { name: subject, key, publicKey },
    { ...validity, subject, publicKey, extensions: caExtensions(x509) },
  );
  return { cert, key };
}

/** Issues a certificate, which never outlives its CA. {@link signingAlgorithm} must support the CA's key. */
export function issueCertificate(ca: KeyPair, request: CertificateRequest): Promise<string> {
  const x509 = certificateLibrary();
  const { commonName, hosts, usages } = request;
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage;
  const names = hosts.map((value) => ({ type: isIP(value) === 0 ? ("dns" as const) : ("ip" as const), value }));
  return signWith(ca, {
    ...request,
    subject: distinguishedName(x509, commonName, request.accountId),
    publicKey: new x509.PublicKey(Buffer.from(request.publicKey)),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension(usages.map((usage) => (usage === "server" ? serverAuth : clientAuth))),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    ],
  });
}

/** Creates a key, and issues a certificate for it. */
export async function createPair(ca: KeyPair, request: Omit<CertificateRequest, "publicKey">): Promise<KeyPair> {
  const key = createKey();
  return { cert: await issueCertificate(ca, { ...request, publicKey: publicKeyOf(key) }), key };
}

/** Creates a key and a client certificate for a user, or without a common name if `user` is undefined. */
export function createClientPair(
  ca: KeyPair,
  user: string | undefined,
  validity: Validity,
  accountId?: string,
): Promise<KeyPair> {
  return createPair(ca, { ...validity, commonName: user, accountId, hosts: [], usages: ["client"] });
}

/**
 * Certifies the CA `next` with the key of the CA `previous`. A server that sends the result after its own certificate from `next` is
 * accepted by clients that trust either CA.
 */
export function crossSign(previous: KeyPair, next: string): Promise<string> {
  const x509 = certificateLibrary();
  const certificate = new x509.X509Certificate(next);
  const { subjectName: subject, publicKey, notBefore, notAfter } = certificate;
  const validity = { notBeforeMs: notBefore.getTime(), notAfterMs: notAfter.getTime() };
  const keyId = getKeyId(certificate);
  return signWith(previous, { ...validity, subject, publicKey, keyId, extensions: caExtensions(x509) });
}

/** Programs derive a key identifier in different ways, and OpenSSL rejects a chain in which the identifiers differ. */
function getKeyId(certificate: X509.X509Certificate): string | undefined {
  return certificate.getExtension(certificateLibrary().SubjectKeyIdentifierExtension)?.keyId;
}

/** Whether a certificate identifies its issuer by serial number. A {@link crossSign}ed copy of that issuer has another one. */
export function namesIssuerSerial(cert: string): boolean {
  const x509 = certificateLibrary();
  return new x509.X509Certificate(cert).getExtension(x509.AuthorityKeyIdentifierExtension)?.certId !== undefined;
}

interface Content extends Validity {
  readonly subject: X509.Name;
  readonly publicKey: X509.PublicKey;
  /** Derived from the key by default. */
  readonly keyId?: string | undefined;
  readonly extensions: readonly X509.Extension[];
}

interface Issuer extends Pick<Content, "publicKey" | "keyId"> {
  readonly name: X509.Name;
  readonly key: string;
}

function signWith({ cert, key }: KeyPair, content: Content): Promise<string> {
  const certificate = new (certificateLibrary().X509Certificate)(cert);
  const { subjectName, publicKey, notAfter } = certificate;
  const notAfterMs = Math.min(content.notAfterMs, notAfter.getTime());
  return sign({ name: subjectName, key, publicKey, keyId: getKeyId(certificate) }, { ...content, notAfterMs });
}

type Algorithm = { readonly name: string; readonly hash: string; readonly namedCurve?: string };

const curves: Readonly<Record<string, Algorithm>> = {
  prime256v1: { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
  secp384r1: { name: "ECDSA", namedCurve: "P-384", hash: "SHA-384" },
  secp521r1: { name: "ECDSA", namedCurve: "P-521", hash: "SHA-512" },
};

/** Returns undefined unless the key is an RSA key of at least 2048 bits, or an ECDSA key on a NIST curve. */
export function signingAlgorithm({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): Algorithm | undefined {
  const { modulusLength = 0, namedCurve = "" } = asymmetricKeyDetails ?? {};
  const isRsa = asymmetricKeyType === "rsa" && modulusLength >= 2048;
  return isRsa ? { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" } : curves[namedCurve];
}

async function sign(issuer: Issuer, content: Content): Promise<string> {
  const x509 = certificateLibrary();
  const key = createPrivateKey(issuer.key);
  const [pkcs8, algorithm] = [key.export({ type: "pkcs8", format: "der" }), signingAlgorithm(key)];
  if (algorithm === undefined) throw new Error("the type of the CA's key is not supported");
  const identify = async ({ keyId, publicKey }: Content | Issuer): Promise<string> =>
    keyId ?? Buffer.from(await publicKey.getKeyIdentifier()).toString("hex");
  const certificate = await x509.X509CertificateGenerator.create({
    // The first digit keeps the number positive and free of leading zeros.
    serialNumber: `1${randomBytes(8).toString("hex").slice(1)}`,
    subject: content.subject,
    issuer: issuer.name,
    notBefore: new Date(content.notBeforeMs),
    notAfter: new Date(content.notAfterMs),
    publicKey: content.publicKey,
    signingKey: await webcrypto.subtle.importKey("pkcs8", pkcs8, algorithm, false, ["sign"]),
    signingAlgorithm: algorithm,
    extensions: [
      ...content.extensions,
      new x509.SubjectKeyIdentifierExtension(await identify(content)),
      new x509.AuthorityKeyIdentifierExtension(await identify(issuer)),
    ],
  });
  return `${certificate.toString("pem")}\n`;
}

function caExtensions(x509: typeof X509): readonly X509.Extension[] {
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags;
  return [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(keyCertSign | cRLSign, true),
  ];
}

/** Builds a name from typed values, so that quotes, commas and a leading "#" in `commonName` are not parsed as syntax. */
function distinguishedName(x509: typeof X509, commonName: string | undefined, unit?: string): X509.Name {
  return new x509.Name([
    { O: ["litecd"] },
    ...(unit === undefined ? [] : [{ OU: [unit] }]),
    ...(commonName === undefined ? [] : [{ CN: [{ utf8String: commonName }] }]),
  ]);
}

/** Loads the optional certificate generation library. If it is missing, throws an error that explains how to install it. */
export function certificateLibrary(): typeof X509 {
  try {
    requirePackage("reflect-metadata"); // the x509 library needs this package but does not load it
    return requirePackage("@peculiar/x509") as typeof X509;
  } catch (error) {
    const reason = errorMessage(error).split("\n", 1).join();
    throw new Error(`cannot load @peculiar/x509 and reflect-metadata; install both packages (${reason})`, {
      cause: error,
    });
  }
}
