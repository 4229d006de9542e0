/** Reads bundles and certificates, and extracts the facts that commands show. */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { errorMessage } from "../../base/error-values.js";
import { fileName } from "../../base/files/file-names.js";
import { openFailure } from "../../base/go/system-errors.js";
import { decodePem } from "../../base/text/text-encoding.js";
import { type Bundle, parseBundle, parseCertificates } from "../../certificates/bundle.js";
import { OperationError } from "../operation-error.js";

export interface CertificateFacts {
  /** In lower-case hexadecimal, without leading zeros. */
  readonly serial: string;
  /** The common name, or an empty string. */
  readonly user: string;
  readonly expires: Date;
}

export function certificateFacts(source: string | X509Certificate): CertificateFacts {
  const certificate = typeof source === "string" ? new X509Certificate(source) : source;
  const serial = certificate.serialNumber.toLowerCase().replace(/^0+(?=.)/, "");
  // Not `toLegacyObject`: on Node 20, calling it before node:tls is loaded leaves that module without `createSecureContext`.
  const user = (/^CN=(.*)$/m.exec(certificate.subject ?? "")?.[1] ?? "").replace(/\\([^\dA-F])/g, "$1");
  return { serial, user, expires: new Date(certificate.validTo) };
}

/** The content of a file, and the name by which messages refer to it. */
export interface InputFile {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/** Throws OperationError if the file cannot be read. */
export function readInputFile(name: string): InputFile {
  try {
    return { name, bytes: readFileSync(fileName(name)) };
  } catch (error) {
    throw new OperationError("failed", openFailure(name, error));
  }
}

/** Throws OperationError if the file is not a bundle. */
export function bundleIn({ name, bytes }: InputFile): Bundle {
  try {
    return parseBundle(bytes);
  } catch (error) {
    const advice = "use the admin.json of 'litecd init', or a file from 'litectl cert issue --bundle'";
    throw new OperationError("input", `${name} is not a client bundle: ${errorMessage(error)}; ${advice}`);
  }
}

/** Returns the certificate of a bundle, or those of a PEM file. Throws OperationError if there is none. */
export function certificatesIn(file: InputFile): readonly [X509Certificate, ...X509Certificate[]] {
  const text = decodePem(file.bytes);
  const pem = text.trimStart().startsWith("{") ? bundleIn(file).cert : text;
  try {
    const [first, ...others] = parseCertificates(pem);
    if (first !== undefined) return [first, ...others];
  } catch {
    // A malformed certificate gets the same error as a missing one.
  }
  throw new OperationError("input", `${file.name} is neither a certificate in PEM nor a client bundle`);
}
