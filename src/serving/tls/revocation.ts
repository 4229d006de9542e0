/**
 * Certificate revocation lists (CRLs). The list is reloaded for every handshake, and every presented certificate is checked against it. As
 * in etcd, certificates are matched by serial number alone, and the list's signature is not verified. Supplying an authentic list is the
 * operator's responsibility. While the file is unusable, every certificate is rejected, because the file may revoke any of them.
 */
import type { X509Certificate } from "node:crypto";
import { decodePem } from "../../base/text/text-encoding.js";
import {
  DerError,
  type DerValue,
  parseDerChildren,
  parseDerInteger,
  parseDerValues,
  tags,
} from "../../certificates/der-parser.js";
import type { Logger } from "../../runtime/logger.js";
import { TlsRefused } from "./config.js";
import { type NamedFile, readNamed } from "./pem-files.js";

export class RevocationList {
  private readonly file: NamedFile;
  private readonly logger: Logger;
  private bytes: Buffer;
  private serials: ReadonlySet<bigint>;

  /** Throws {@link TlsRefused}. */
  constructor(file: NamedFile, logger: Logger) {
    this.file = file;
    this.logger = logger;
    this.bytes = readNamed(file);
    this.serials = parseSerials(file, this.bytes);
  }

  /** Returns an error message if the chain has a revoked certificate or the file is unusable, and otherwise undefined. */
  problem(chain: Iterable<X509Certificate>): string | undefined {
    try {
      this.refresh();
    } catch (error) {
      if (!(error instanceof TlsRefused)) throw error;
      return error.message;
    }
    for (const certificate of chain) {
      const serial = getSerial(certificate);
      if (this.serials.has(serial)) return `certificate serial ${serial.toString(16)} revoked`;
    }
    return undefined;
  }

  /** Reloads the file. */
  isUsable(): boolean {
    return this.problem([]) === undefined;
  }

  private refresh(): void {
    const bytes = readNamed(this.file);
    if (bytes.equals(this.bytes)) return;
    this.serials = parseSerials(this.file, bytes);
    this.bytes = bytes;
    this.logger.info("reloaded certificate revocation list", { file: this.file.path, revoked: this.serials.size });
  }
}

function getSerial({ serialNumber }: X509Certificate): bigint {
  return BigInt(`0x${serialNumber.replace(/^-/, "")}`);
}

function parseSerials({ flag, path }: NamedFile, bytes: Buffer): ReadonlySet<bigint> {
  try {
    return new Set(extractLists(bytes).flatMap((list) => [...revokedSerials(list)]));
  } catch (error) {
    if (!(error instanceof DerError)) throw error;
    throw new TlsRefused(`${flag}=${path} is not a valid revocation list: ${error.message}`);
  }
}

/** Returns the CRLs in a file: one or more in PEM, or one in DER. Throws {@link DerError}. */
function extractLists(bytes: Buffer): readonly Uint8Array[] {
  const text = decodePem(bytes);
  if (!text.includes("-----BEGIN ")) return [bytes];
  const lists = text.matchAll(/-----BEGIN (?:X509 )?CRL-----([^-]*)-----END (?:X509 )?CRL-----/g);
  const found = Array.from(lists, ([, base64 = ""]) => Buffer.from(base64, "base64"));
  if (found.length === 0 || found.length !== text.split("-----BEGIN ").length - 1) {
    throw new DerError("the file is truncated or contains other PEM blocks");
  }
  return found;
}

/** Returns the absolute values of the serial numbers in a CertificateList (RFC 5280, 5.1). Throws {@link DerError}. */
export function revokedSerials(list: Uint8Array): ReadonlySet<bigint> {
  const [whole, ...more] = parseDerValues(list);
  if (more.length > 0) throw new DerError("unexpected data after the list");
  const [signed, , signature] = parseDerChildren(whole, tags.sequence);
  if (signature === undefined) throw new DerError("missing signature");
  const entries = parseDerChildren(findRevokedCertificates(parseDerChildren(signed, tags.sequence)), tags.sequence);
  return new Set(entries.map((entry) => absolute(parseDerInteger(parseDerChildren(entry, tags.sequence)[0]))));
}

const emptySequence: DerValue = { tag: tags.sequence, content: new Uint8Array() };

/**
 * Returns the CRL's revokedCertificates field, or an empty sequence if the field is omitted because nothing is revoked. The preceding
 * fields are version (optional), signature, issuer, thisUpdate and nextUpdate (optional).
 */
function findRevokedCertificates(fields: readonly DerValue[]): DerValue {
  const begin = fields[0]?.tag === tags.integer ? 1 : 0;
  if (fields[begin]?.tag !== tags.sequence || fields[begin + 1]?.tag !== tags.sequence || !isTime(fields[begin + 2])) {
    throw new DerError("missing issuer or issue date");
  }
  const after = fields.slice(begin + 3);
  const [first] = isTime(after[0]) ? after.slice(1) : after;
  return first?.tag === tags.sequence ? first : emptySequence;
}

function isTime(value: DerValue | undefined): boolean {
  return value?.tag === tags.utcTime || value?.tag === tags.generalizedTime;
}

function absolute(value: bigint): bigint {
  return value < 0n ? -value : value;
}
