/**
 * Validates the files of --cacert, --cert and --key before connecting. Errors use etcdctl's text and carry a hint for interactive users.
 */

import type { KeyObject, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { fileName } from "../../base/files/file-names.js";
import { openFailure, systemErrorMessage } from "../../base/go/system-errors.js";
import { nodeCrypto } from "../../base/lazy-builtins.js";
import { decodePem } from "../../base/text/text-encoding.js";
import { OperationError } from "../operation-error.js";
import type { ConnectionFlags } from "./endpoints.js";

type FileFlags = Pick<ConnectionFlags, "cacert" | "cert" | "key">;

/** The `cause` of an OperationError about a certificate file. Its message is a hint that names the wrong file or flag. */
export class CertificateFileProblem extends Error {
  override readonly name = "CertificateFileProblem";
}

/**
 * Throws OperationError if a certificate or key file is invalid. The contents are discarded, because the client rereads the files
 * for every connection.
 */
export function checkCertificateFiles(files: FileFlags, given: ReadonlyMap<string, unknown>): void {
  for (const name of ["cert", "key", "cacert"] as const) {
    if (given.has(name) && files[name] === "")
      throw new OperationError("argument", `empty string is passed to --${name} option`);
  }
  const { cert, key, cacert } = files;
  if ((cert === "") !== (key === "")) {
    throw new OperationError("argument", `KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
  }
  if (cert !== "") {
    const [certText, keyText] = [read("cert", cert), read("key", key)];
    checkPair(files, parsePemBlocks(certText), parsePemBlocks(keyText));
  }
  if (cacert === "") return;
  for (const { label, der } of parsePemBlocks(read("cacert", cacert))) {
    if (parseCertificate(der) !== undefined) continue;
    throw certificateFailure(
      malformedMessage(der),
      `--cacert ${cacert} contains a ${JSON.stringify(label)} block that is not a certificate.`,
    );
  }
}

function read(flag: keyof FileFlags, file: string): string {
  try {
    return decodePem(readFileSync(fileName(file)));
  } catch (error) {
    // Go can open a directory and fails only when reading it, so etcdctl reports "read" instead of "open".
    const isDirectory = error instanceof Error && "code" in error && error.code === "EISDIR";
    const text = isDirectory ? `read ${file}: ${systemErrorMessage(error)}` : openFailure(file, error);
    throw certificateFailure(
      text,
      `--${flag} (or ETCDCTL_${flag.toUpperCase()}) must be the path of a readable PEM file.`,
    );
  }
}

/** A block of a PEM file. */
interface Block {
  readonly label: string;
  readonly der: Buffer;
}

/** Parses the blocks of a PEM file. Incomplete blocks are skipped, as in Go. */
function parsePemBlocks(text: string): readonly Block[] {
  const blocks = text.matchAll(/-----BEGIN ([^-\n]+)-----[ \t]*\r?\n([\s\S]*?)-----END \1-----/g);
  return Array.from(blocks, ([, label = "", body = ""]) => {
    // Headers, such as those of an encrypted key, end with an empty line.
    const base64 = body.includes(":") ? body.slice(body.search(/\r?\n\r?\n/)) : body;
    return { label, der: Buffer.from(base64, "base64") };
  });
}

/**
 * Checks that the certificate and the private key are both valid, and that they belong together. The checks run in the same order as in Go,
 * so that the error text is the same. Errors show only PEM labels and file names, never key material.
 */
function checkPair({ cert, key }: FileFlags, certBlocks: readonly Block[], keyBlocks: readonly Block[]): void {
  const certificate = certBlocks.find(({ label }) => label === "CERTIFICATE");
  if (certificate === undefined)
    throw certificateFailure(noCertificate(certBlocks), `--cert ${cert} contains no PEM certificate.`);
  const keyBlock = keyBlocks.find(({ label }) => /(?:^| )PRIVATE KEY$/.test(label));
  if (keyBlock === undefined) throw certificateFailure(noKey(keyBlocks), `--key ${key} contains no PEM private key.`);
  const parsed = parseCertificate(certificate.der);
  if (parsed === undefined)
    throw certificateFailure(malformedMessage(certificate.der), `The certificate in --cert ${cert} is malformed.`);
  const privateKey = parsePrivateKey(keyBlock.der);
  if (privateKey === undefined) {
    const hint = `The key in --key ${key} is malformed, encrypted, or of a type that TLS does not support.`;
    throw certificateFailure("tls: failed to parse private key", hint);
  }
  if (parsed.checkPrivateKey(privateKey)) return;
  const type = parsed.publicKey.asymmetricKeyType === privateKey.asymmetricKeyType ? "" : " type";
  const text = `tls: private key${type} does not match public key${type}`;
  throw certificateFailure(text, `--key ${key} does not match the certificate in --cert ${cert}.`);
}

function noCertificate(blocks: readonly Block[]): string {
  const [first, ...more] = blocks;
  if (first === undefined) return "tls: failed to find any PEM data in certificate input";
  if (more.length === 0 && first.label.endsWith("PRIVATE KEY")) {
    return "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched";
  }
  return `tls: failed to find "CERTIFICATE" PEM block in certificate input after ${skipped(blocks)}`;
}

function noKey(blocks: readonly Block[]): string {
  const [first, ...more] = blocks;
  if (first === undefined) return "tls: failed to find any PEM data in key input";
  if (more.length === 0 && first.label === "CERTIFICATE") {
    return "tls: found a certificate rather than a key in the PEM for the private key";
  }
  return `tls: failed to find PEM block with type ending in "PRIVATE KEY" in key input after ${skipped(blocks)}`;
}

function skipped(blocks: readonly Block[]): string {
  return `skipping PEM blocks of the following types: [${blocks.map(({ label }) => label).join(" ")}]`;
}

function parseCertificate(der: Buffer): X509Certificate | undefined {
  try {
    return new (nodeCrypto().X509Certificate)(der);
  } catch {
    return undefined;
  }
}

function parsePrivateKey(der: Buffer): KeyObject | undefined {
  for (const type of ["pkcs8", "pkcs1", "sec1"] as const) {
    try {
      return nodeCrypto().createPrivateKey({ key: der, format: "der", type });
    } catch {
      // Try the next encoding, as Go does.
    }
  }
  return undefined;
}

/** Returns Go's error text, which depends on whether the outer ASN.1 sequence or its content is malformed. */
function malformedMessage(der: Buffer): string {
  return isCompleteSequence(der) ? "x509: malformed tbs certificate" : "x509: malformed certificate";
}

/** Whether `der` is a single ASN.1 sequence with a correct length. */
function isCompleteSequence(der: Buffer): boolean {
  const [tag = 0, length = 0] = der;
  if (tag !== 0x30) return false;
  if (length < 0x80) return der.length === 2 + length;
  const size = length & 0x7f;
  return size >= 1 && size <= 4 && der.length > 2 + size && der.length === 2 + size + der.readUIntBE(2, size);
}

function certificateFailure(text: string, hint: string): OperationError {
  return new OperationError("argument", text, { cause: new CertificateFileProblem(hint) });
}
