/**
 * The export file format. Each line is a JSON object, and each kind of line is identified by a field that is unique to it. Bytes that are
 * valid text are written as text. Other bytes are written as base64, in a field whose name ends in `_base64`. The first and last lines
 * describe the export, so that a reader can detect truncation and edits.
 */
import type { Permission } from "../../../proto/gen/etcd/auth.js";
import { goQuote, InputError, parseInteger } from "../../base/go/go-formats.js";
import { leaseId } from "../../base/text/format-numbers.js";
import { bytesMember } from "../values/report-json.js";

/**
 * The format name and version in the header. Any change to the output of `formatRecord` needs a new version, because the hash in the last
 * line covers that exact output.
 *
 * Version 2 adds each key's modification time and user. An export that omits these two fields uses version 1, which older litectl versions
 * can read.
 */
const formatName = "litectl-export";
const formatVersions = { plain: 1, withTimes: 2 } as const;

/** The first line: the source cluster and revision. */
interface HeaderRecord {
  readonly kind: "header";
  readonly clusterId: bigint;
  readonly revision: bigint;
  /** Empty if all keys were exported. */
  readonly prefix: Uint8Array;
  /** The start time of the export, in ISO 8601. */
  readonly time: string;
  /** Whether keys may have `modTime` and `modUser`. */
  readonly withTimes: boolean;
}
/** A lease. Its line comes before the line of the first key attached to the lease. */
export interface LeaseRecord {
  readonly kind: "lease";
  readonly id: bigint;
  /** In seconds. */
  readonly grantedTtl: number;
  /** Seconds remaining at the time of export, or 0 if the lease had ended. */
  readonly remainingTtl: number;
}
/** A key. Keys are sorted in ascending byte order. Revisions and version are informational, since an import cannot set them. */
export interface KeyRecord {
  readonly kind: "key";
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The lease ID, or 0n for no lease. */
  readonly lease: bigint;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: number;
  /** The modification time in RFC 3339, or undefined if unknown or not exported. */
  readonly modTime?: string | undefined;
  readonly modUser?: string | undefined;
}
/** The permission types, indexed by their protobuf enum value. */
export const permissionKinds = ["read", "write", "readwrite"] as const;

export interface PermissionRecord {
  readonly permission: (typeof permissionKinds)[number];
  readonly key: Uint8Array;
  /** Empty for a single key. A single zero byte means all keys from `key` onwards. */
  readonly rangeEnd: Uint8Array;
}
/** Throws if the server returns a permission type that litectl does not support. */
export function permissionRecord({ permType, key, rangeEnd }: Permission): PermissionRecord {
  const permission = permissionKinds[permType];
  if (permission === undefined) throw new Error(`the server returned the unknown permission type ${permType}`);
  return { permission, key, rangeEnd };
}

export interface RoleRecord {
  readonly kind: "role";
  readonly name: string;
  readonly permissions: readonly PermissionRecord[];
}
export interface UserRecord {
  readonly kind: "user";
  readonly name: string;
  readonly roles: readonly string[];
}
/** The last line. If this line is missing, the export was truncated. */
export interface EndRecord {
  readonly kind: "end";
  readonly keys: number;
  readonly leases: number;
  /** The SHA-256 hash, in hex, of all preceding lines as formatted by `formatRecord`. */
  readonly sha256: string;
}
/** The records between the first and last lines. */
export type ContentRecord = LeaseRecord | KeyRecord | RoleRecord | UserRecord;
export type ExportRecord = HeaderRecord | ContentRecord | EndRecord;

/** Formats a record as a line, including the line feed. */
export function formatRecord(record: ExportRecord): string {
  switch (record.kind) {
    case "key":
      return keyLine(record);
    case "header": {
      const { clusterId, revision, prefix, time, withTimes } = record;
      const formatVersion = formatVersions[withTimes ? "withTimes" : "plain"];
      const from = prefix.length === 0 ? "" : `,${bytesMember("prefix", prefix)}`;
      return `{"format":"${formatName}","format_version":${formatVersion},"cluster_id":"${clusterId.toString(16)}","revision":${revision}${from},"time":${JSON.stringify(time)}}\n`;
    }
    case "lease":
      return `{"lease_id":"${leaseId(record.id)}","granted_ttl":${record.grantedTtl},"remaining_ttl":${record.remainingTtl}}\n`;
    case "role": {
      const permissions = record.permissions.map(({ permission, key, rangeEnd }) => {
        const end = rangeEnd.length === 0 ? "" : `,${bytesMember("range_end", rangeEnd)}`;
        return `{"permission":"${permission}",${bytesMember("key", key)}${end}}`;
      });
      return `{"role":${JSON.stringify(record.name)},"permissions":[${permissions.join(",")}]}\n`;
    }
    case "user":
      return `{"user":${JSON.stringify(record.name)},"roles":${JSON.stringify(record.roles)}}\n`;
    case "end":
      return `{"end":true,"keys":${record.keys},"leases":${record.leases},"sha256":${JSON.stringify(record.sha256)}}\n`;
  }
}

function keyLine({ key, value, lease, createRevision, modRevision, version, modTime, modUser }: KeyRecord): string {
  const attached = lease === 0n ? "" : `,"lease":"${leaseId(lease)}"`;
  const history = `"create_revision":${createRevision},"mod_revision":${modRevision},"version":${version}`;
  const time = modTime === undefined ? "" : `,"mod_time":${JSON.stringify(modTime)}`;
  const user = modUser === undefined ? "" : `,"mod_user":${JSON.stringify(modUser)}`;
  return `{${bytesMember("key", key)},${bytesMember("value", value)}${attached},${history}${time}${user}}\n`;
}

export type JsonFields = Readonly<Record<string, unknown>>;

/**
 * Converts the fields of a line. Like `parseFields`, throws InputError if the line is invalid. The error message has no subject, because
 * the caller prepends the line number, as in "line 7 has an empty key".
 */
export function recordFromFields(members: JsonFields): ExportRecord {
  if ("key" in members || "key_base64" in members) return keyRecord(members);
  if ("lease_id" in members) {
    const [id, grantedTtl] = [readId(members, "lease_id"), readCount(members, "granted_ttl")];
    const remainingTtl = "remaining_ttl" in members ? readCount(members, "remaining_ttl") : grantedTtl;
    return { kind: "lease", id, grantedTtl, remainingTtl };
  }
  if ("role" in members) {
    const permissions = readList(members, "permissions").map(parsePermission);
    return { kind: "role", name: readText(members, "role"), permissions };
  }
  if ("user" in members) {
    const roles = readList(members, "roles").map((role) => requireString(role, "roles"));
    return { kind: "user", name: readText(members, "user"), roles };
  }
  if ("format" in members) return headerRecord(members);
  if ("end" in members) {
    const [keys, leases] = [readCount(members, "keys"), readCount(members, "leases")];
    return { kind: "end", keys, leases, sha256: readText(members, "sha256") };
  }
  throw new InputError(
    'is not an export record: expected a "key", "lease_id", "role", "user", "format" or "end" field',
  );
}

export function parseFields(
  line: string,
  notJson = "is not valid JSON: each line must be one object, as written by 'jq -c'",
): JsonFields {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    // Do not include the error from JSON.parse. It quotes the input, which may contain a secret.
    throw new InputError(
      /\}\r\s*\{/.test(line)
        ? "has several objects separated by CR: save the file with LF or CRLF line endings"
        : notJson,
    );
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw new InputError("is not a JSON object");
  // Treat null fields as missing, because jq writes null for every requested field that it did not find. Keep Consul's `flags` field even
  // if it is null, because its presence shows that the value is base64.
  return Object.values(value).includes(null)
    ? Object.fromEntries(Object.entries(value).filter(([name, content]) => content !== null || name === "flags"))
    : (value as JsonFields);
}

function headerRecord(members: JsonFields): HeaderRecord {
  const [format, version] = [readText(members, "format"), readCount(members, "format_version")];
  const { plain, withTimes } = formatVersions;
  if (format !== formatName || (version !== plain && version !== withTimes)) {
    const found = goQuote(Buffer.from(`${format} ${version}`));
    throw new InputError(
      `declares the unsupported format ${found}: this litectl reads ${formatName} versions ${plain} and ${withTimes}`,
    );
  }
  return {
    kind: "header",
    clusterId: readId(members, "cluster_id"),
    revision: BigInt(readCount(members, "revision")),
    prefix: readBytes(members, "prefix") ?? new Uint8Array(),
    time: readText(members, "time"),
    withTimes: version === withTimes,
  };
}

function keyRecord(members: JsonFields): KeyRecord {
  const [key, value] = [readBytes(members, "key"), readBytes(members, "value")];
  if (key === undefined || key.length === 0) throw new InputError("has an empty key");
  if (value === undefined) throw new InputError("has a key but no value");
  return {
    kind: "key",
    key,
    value,
    lease: (members["lease"] ?? 0) === 0 ? 0n : readId(members, "lease"),
    createRevision: BigInt(readOptionalCount(members, "create_revision")),
    modRevision: BigInt(readOptionalCount(members, "mod_revision")),
    version: readOptionalCount(members, "version"),
    ...("mod_time" in members ? { modTime: readText(members, "mod_time") } : {}),
    ...("mod_user" in members ? { modUser: readText(members, "mod_user") } : {}),
  };
}

function parsePermission(value: unknown): PermissionRecord {
  const members: JsonFields = { ...(typeof value === "object" ? value : undefined) };
  const permission = permissionKinds.find((kind) => kind === members["permission"]);
  if (permission === undefined) throw new InputError('has a permission type other than "read", "write" or "readwrite"');
  const unknown = Object.keys(members).find((name) => !/^(?:permission|(?:key|range_end)(?:_base64)?)$/.test(name));
  if (unknown !== undefined) throw new InputError(`has a permission with the unknown field ${fieldName(unknown)}`);
  const [key, rangeEnd] = [readBytes(members, "key"), readBytes(members, "range_end")];
  return { permission, key: key ?? new Uint8Array(), rangeEnd: rangeEnd ?? new Uint8Array() };
}

/** A lone surrogate is not a character, and would become U+FFFD when encoded. */
const loneSurrogate = /\p{Surrogate}/u;
/** A fast test to run before `loneSurrogate`, since most text has no surrogates at all. */
const anySurrogate = /[\ud800-\udfff]/;

/** Reads the field `name` or `name_base64`. Returns undefined if neither is present. */
function readBytes(members: JsonFields, name: string): Uint8Array | undefined {
  const [plain, encoded] = [members[name], members[`${name}_base64`]];
  if (plain === undefined && encoded === undefined) return undefined;
  if (plain !== undefined && encoded !== undefined) throw new InputError(`has both ${name} and ${name}_base64`);
  if (typeof plain === "string") return Buffer.from(requireString(plain, name));
  if (isBase64(encoded)) return Buffer.from(encoded, "base64");
  throw new InputError(
    plain === undefined ? `has a ${name}_base64 that is not valid base64` : `has a ${name} that is not a string`,
  );
}

function readText(members: JsonFields, name: string): string {
  return requireString(members[name], name);
}

function requireString(value: unknown, name: string): string {
  if (typeof value !== "string") throw new InputError(`needs a string in the field ${name}`);
  if (anySurrogate.test(value) && loneSurrogate.test(value))
    throw new InputError(`has a lone UTF-16 surrogate in the field ${name}`);
  return value;
}

function readCount(members: JsonFields, name: string): number {
  const value = members[name];
  // Reject numbers outside the safe integer range, because JSON.parse has rounded them.
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw new InputError(`needs a non-negative integer in the field ${name}`);
  }
  return Math.abs(value); // normalizes -0
}

function readOptionalCount(members: JsonFields, name: string): number {
  return name in members ? readCount(members, name) : 0;
}

function readList(members: JsonFields, name: string): readonly unknown[] {
  const value = members[name];
  if (!Array.isArray(value)) throw new InputError(`needs an array in the field ${name}`);
  return value;
}

/** Reads a hex ID, as printed by litectl. */
function readId(members: JsonFields, name: string): bigint {
  const digits = readText(members, name);
  try {
    return parseInteger(digits, { base: 16, sign: name === "cluster_id" ? "unsigned" : "signed" });
  } catch {
    throw new InputError(`needs a hexadecimal ID in the field ${name}`);
  }
}

const alphabet = /^[A-Za-z0-9+/]*={0,2}$/;

export function isBase64(text: unknown): text is string {
  return typeof text === "string" && text.length % 4 === 0 && alphabet.test(text);
}

export function fieldName(name: string): string {
  return goQuote(Buffer.from(name.slice(0, 40)));
}
