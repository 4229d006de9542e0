/**
 * Parses the certificate fields that Node does not expose: the signature algorithm, exact names and usage constraints (RFC 5280). Includes a
 * minimal DER parser for certificates and revocation lists. No I/O.
 */
export interface CertificateFields {
  /** OID, as hex-encoded DER. */
  readonly signatureAlgorithm: string;
  /** The contents of the distinguished names, as hex-encoded DER. */
  readonly issuer: string;
  readonly subject: string;
  /** The key identifier in the authority key identifier extension, in hexadecimal. */
  readonly issuerKeyId: string | undefined;
  /** Extended key usage OIDs, as hex-encoded DER. Undefined if the extension is absent, which allows any usage. */
  readonly usages: readonly string[] | undefined;
  /** Path length constraint: the maximum number of intermediate CAs between this certificate and a leaf. */
  readonly intermediatesMax: number;
  /** True if the certificate has name constraints or an unknown critical extension. */
  readonly hasUnsupportedExtensions: boolean;
}

/** Extension OIDs under 2.5.29. */
const extensions = { keyUsage: "551d0f", names: "551d11", constraints: "551d13", policies: "551d20", usages: "551d25" };
const nameConstraints = "551d1e";
const authorityKeyId = "551d23";
const knownExtensionIds: ReadonlySet<string> = new Set(Object.values(extensions));

/** Parses a DER certificate. Throws {@link DerError}. */
export function parseCertificateFields(certificate: Uint8Array): CertificateFields {
  const [body, algorithm] = parseDerChildren(parseDerValues(certificate)[0], tags.sequence);
  const fields = parseDerChildren(body, tags.sequence);
  // The sequences are the signature algorithm, the issuer, the validity, the subject and the public key.
  const [, issuer, , subject] = fields.filter(({ tag }) => tag === tags.sequence);
  const found = parseExtensions(fields);
  const authority = parseExtensionValue(found.get(authorityKeyId));
  const keyId = authority && parseDerChildren(authority, tags.sequence).find(({ tag }) => tag === 0x80);
  const usages = parseExtensionValue(found.get(extensions.usages));
  const limit = parseExtensionValue(found.get(extensions.constraints));
  return {
    signatureAlgorithm: oidHex(parseDerChildren(algorithm, tags.sequence)[0]),
    issuer: Buffer.from(issuer?.content ?? []).toString("hex"),
    subject: Buffer.from(subject?.content ?? []).toString("hex"),
    issuerKeyId: keyId && Buffer.from(keyId.content).toString("hex"),
    usages: usages === undefined ? undefined : parseDerChildren(usages, tags.sequence).map(oidHex),
    intermediatesMax: limit === undefined ? Number.POSITIVE_INFINITY : parsePathLength(limit),
    hasUnsupportedExtensions: [...found].some(
      ([id, { critical }]) => id === nameConstraints || (critical && !knownExtensionIds.has(id)),
    ),
  };
}

interface Extension {
  readonly critical: boolean;
  /** Not parsed yet, because the value of an unknown extension need not be DER. */
  readonly value: Uint8Array;
}

function parseExtensionValue(extension: Extension | undefined): DerValue | undefined {
  return extension && parseDerValues(extension.value)[0];
}

/** Parses the extensions. They are the last field of the certificate body (TBSCertificate), marked by the tag 0xa3. */
function parseExtensions(fields: readonly DerValue[]): ReadonlyMap<string, Extension> {
  const wrapped = fields.find(({ tag }) => tag === 0xa3);
  if (wrapped === undefined) return new Map();
  return new Map(
    parseDerChildren(parseDerValues(wrapped.content)[0], tags.sequence).map((extension) => {
      const [id, ...otherFields] = parseDerChildren(extension, tags.sequence);
      const value = otherFields.at(-1)?.content ?? new Uint8Array();
      const critical = otherFields[0]?.tag === tags.boolean && otherFields[0].content[0] !== 0;
      return [oidHex(id), { critical, value }];
    }),
  );
}

function oidHex(value: DerValue | undefined): string {
  return value?.tag === tags.objectIdentifier ? Buffer.from(value.content).toString("hex") : "";
}

function parsePathLength(constraints: DerValue): number {
  const length = parseDerChildren(constraints, tags.sequence).find(({ tag }) => tag === tags.integer);
  return length === undefined ? Number.POSITIVE_INFINITY : Number(parseDerInteger(length));
}

/** The input is not valid DER, or contains an unexpected value. */
export class DerError extends Error {
  override readonly name = "DerError";
}

export interface DerValue {
  /** The identifier byte: class, form and tag number. */
  readonly tag: number;
  readonly content: Uint8Array;
}

export const tags = {
  boolean: 0x01,
  integer: 0x02,
  objectIdentifier: 0x06,
  sequence: 0x30,
  utcTime: 0x17,
  generalizedTime: 0x18,
} as const;

/** Parses a series of DER values. Throws {@link DerError} unless they fill `bytes` exactly. */
export function parseDerValues(bytes: Uint8Array): readonly DerValue[] {
  const values: DerValue[] = [];
  for (let at = 0; at < bytes.length; ) {
    const { value, next } = valueAt(bytes, at);
    values.push(value);
    at = next;
  }
  return values;
}

/** Parses the children of a constructed value, which must have the given tag. Throws {@link DerError}. */
export function parseDerChildren(value: DerValue | undefined, tag: number): readonly DerValue[] {
  if (value?.tag !== tag) throw new DerError(`expected tag ${tag}, found ${value?.tag ?? "nothing"}`);
  return parseDerValues(value.content);
}

/** Parses an integer of any size. Throws {@link DerError}. */
export function parseDerInteger(value: DerValue | undefined): bigint {
  if (value?.tag !== tags.integer || value.content.length === 0) throw new DerError("expected an integer");
  const hex = Buffer.from(value.content).toString("hex");
  return BigInt.asIntN(value.content.length * 8, BigInt(`0x${hex}`));
}

function valueAt(bytes: Uint8Array, start: number): { readonly value: DerValue; readonly next: number } {
  const tag = bytes[start] ?? 0;
  if ((tag & 0x1f) === 0x1f) throw new DerError("multi-byte tags are not supported");
  const { length, contentAt } = lengthAt(bytes, start + 1);
  const next = contentAt + length;
  if (next > bytes.length) throw new DerError("value is longer than its container");
  return { value: { tag, content: bytes.subarray(contentAt, next) }, next };
}

/** Maximum size of a length field. Four bytes allow lengths of up to 4 GiB. */
const lengthBytesMax = 4;

function lengthAt(bytes: Uint8Array, at: number): { readonly length: number; readonly contentAt: number } {
  const first = bytes[at];
  if (first === undefined) throw new DerError("value is truncated before its length field");
  if (first < 0x80) return { length: first, contentAt: at + 1 };
  const count = first & 0x7f;
  if (count === 0 || count > lengthBytesMax || at + count >= bytes.length) throw new DerError("invalid length field");
  let length = 0;
  for (let index = 1; index <= count; index += 1) length = length * 256 + (bytes[at + index] ?? 0);
  return { length, contentAt: at + 1 + count };
}
