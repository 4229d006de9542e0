/**
 * The format of an export: a JSON object a line, known by a member that only its kind has. Bytes that are text stand as text, others
 * in base64 under a name that says so. An export also describes itself in its first and last lines, by which a reader finds out
 * whether it was cut off or edited.
 */
import type { Permission } from "../../../proto/gen/etcd/auth.js";
import { goQuote, InputError, parseInteger } from "../../base/go.js";
import { leaseId } from "../../base/shown-numbers.js";
import { bytesMember } from "../values/report-json.js";

/**
 * In the first line, for all lines after it. The hash in the last line is of lines exactly as `lineOf` writes them, so any change of
 * their text needs another version. Version 2 says when and by whom keys were last written; all else is version 1, which older ones read.
 */
const formatName = "litectl-export";
const formatVersions = { plain: 1, withTimes: 2 } as const;

/** The first line: from which cluster the keys are, and of which revision. */
interface HeaderRecord {
  readonly kind: "header";
  readonly clusterId: bigint;
  readonly revision: bigint;
  /** Empty if all keys were exported. */
  readonly prefix: Uint8Array;
  /** When the export began, as ISO 8601. */
  readonly time: string;
  /** Whether keys may have `modTime` and `modUser`. */
  readonly withTimes: boolean;
}
/** A lease. It stands before the first key that is attached to it. */
export interface LeaseRecord {
  readonly kind: "lease";
  readonly id: bigint;
  /** Seconds. */
  readonly grantedTtl: number;
  /** Seconds that were left when the lease was exported; 0 if it had ended. */
  readonly remainingTtl: number;
}
/** Keys stand in ascending order of their bytes. Revisions and version are information: an import cannot set them. */
export interface KeyRecord {
  readonly kind: "key";
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** 0n for none. */
  readonly lease: bigint;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: number;
  /** When the value was written, as RFC 3339; undefined if it is not known, or not exported. */
  readonly modTime?: string | undefined;
  readonly modUser?: string | undefined;
}
/** In the order of their numbers on the wire. */
export const permissionKinds = ["read", "write", "readwrite"] as const;

export interface PermissionRecord {
  readonly permission: (typeof permissionKinds)[number];
  readonly key: Uint8Array;
  /** Empty for a single key, one zero byte for all keys from `key` on. */
  readonly rangeEnd: Uint8Array;
}
/** Throws if the server knows more kinds than litectl. */
export function permissionRecord({ permType, key, rangeEnd }: Permission): PermissionRecord {
  const permission = permissionKinds[permType];
  if (permission === undefined) throw new Error(`the server names a permission of the unknown kind ${permType}`);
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
/** The last line: without it, something is missing. */
export interface EndRecord {
  readonly kind: "end";
  readonly keys: number;
  readonly leases: number;
  /** Of all lines before this one as `lineOf` gives them, in hex. */
  readonly sha256: string;
}
/** What stands between the first line and the last. */
export type ContentRecord = LeaseRecord | KeyRecord | RoleRecord | UserRecord;
export type ExportRecord = HeaderRecord | ContentRecord | EndRecord;

/** The line of a record, with its line feed. */
export function lineOf(record: ExportRecord): string {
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

export type Members = Readonly<Record<string, unknown>>;

/** What a line says. Throws InputError for what is no line of an export; its text continues a sentence that begins with "line 7". */
export function recordOf(line: string): ExportRecord {
  return recordIn(membersOf(line));
}

export function recordIn(members: Members): ExportRecord {
  if ("key" in members || "key_base64" in members) return keyRecord(members);
  if ("lease_id" in members) {
    const [id, grantedTtl] = [idIn(members, "lease_id"), countIn(members, "granted_ttl")];
    const remainingTtl = "remaining_ttl" in members ? countIn(members, "remaining_ttl") : grantedTtl;
    return { kind: "lease", id, grantedTtl, remainingTtl };
  }
  if ("role" in members) {
    const permissions = listIn(members, "permissions").map(permissionOf);
    return { kind: "role", name: textIn(members, "role"), permissions };
  }
  if ("user" in members) {
    const roles = listIn(members, "roles").map((role) => textOf(role, "roles"));
    return { kind: "user", name: textIn(members, "user"), roles };
  }
  if ("format" in members) return headerRecord(members);
  if ("end" in members) {
    const [keys, leases] = [countIn(members, "keys"), countIn(members, "leases")];
    return { kind: "end", keys, leases, sha256: textIn(members, "sha256") };
  }
  throw new InputError(
    "is no line of an export: it has neither a key nor a lease_id, a role, a user, a format or an end",
  );
}

export function membersOf(
  line: string,
  notJson = "is no JSON: each line is an object of its own, as jq -c writes them",
): Members {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    // JavaScript's own error quotes the text, which may be a secret.
    throw new InputError(
      /\}\r\s*\{/.test(line) ? "has several objects separated by CR: save it with LF or CRLF" : notJson,
    );
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw new InputError("is no JSON object");
  // A member that is null counts as missing: jq writes null for every member that it was asked for and did not find.
  // Consul's flags stay, because they show that the value is base64.
  return Object.values(value).includes(null)
    ? Object.fromEntries(Object.entries(value).filter(([name, content]) => content !== null || name === "flags"))
    : (value as Members);
}

function headerRecord(members: Members): HeaderRecord {
  const [format, version] = [textIn(members, "format"), countIn(members, "format_version")];
  const { plain, withTimes } = formatVersions;
  if (format !== formatName || (version !== plain && version !== withTimes)) {
    const found = goQuote(Buffer.from(`${format} ${version}`));
    throw new InputError(`says that it is ${found}, and this litectl reads "${formatName} ${plain}" and ${withTimes}`);
  }
  return {
    kind: "header",
    clusterId: idIn(members, "cluster_id"),
    revision: BigInt(countIn(members, "revision")),
    prefix: bytesIn(members, "prefix") ?? new Uint8Array(),
    time: textIn(members, "time"),
    withTimes: version === withTimes,
  };
}

function keyRecord(members: Members): KeyRecord {
  const [key, value] = [bytesIn(members, "key"), bytesIn(members, "value")];
  if (key === undefined || key.length === 0) throw new InputError("has an empty key");
  if (value === undefined) throw new InputError("has a key and no value");
  return {
    kind: "key",
    key,
    value,
    lease: (members["lease"] ?? 0) === 0 ? 0n : idIn(members, "lease"),
    createRevision: BigInt(optionalCountIn(members, "create_revision")),
    modRevision: BigInt(optionalCountIn(members, "mod_revision")),
    version: optionalCountIn(members, "version"),
    ...("mod_time" in members ? { modTime: textIn(members, "mod_time") } : {}),
    ...("mod_user" in members ? { modUser: textIn(members, "mod_user") } : {}),
  };
}

function permissionOf(value: unknown): PermissionRecord {
  const members: Members = { ...(typeof value === "object" ? value : undefined) };
  const permission = permissionKinds.find((kind) => kind === members["permission"]);
  if (permission === undefined) throw new InputError("has a permission that is not read, write or readwrite");
  const unknown = Object.keys(members).find((name) => !/^(?:permission|(?:key|range_end)(?:_base64)?)$/.test(name));
  if (unknown !== undefined) throw new InputError(`has a permission with the unknown field ${fieldName(unknown)}`);
  const [key, rangeEnd] = [bytesIn(members, "key"), bytesIn(members, "range_end")];
  return { permission, key: key ?? new Uint8Array(), rangeEnd: rangeEnd ?? new Uint8Array() };
}

/** A surrogate without its other half is no character, and would turn into U+FFFD on its way to bytes. */
const halfCharacter = /\p{Surrogate}/u;
/** A quick test before the slow one: seldom has a text any surrogates, paired or not. */
const anyHalf = /[\ud800-\udfff]/;

/** undefined if the member is there under neither of its names. */
function bytesIn(members: Members, name: string): Uint8Array | undefined {
  const [plain, encoded] = [members[name], members[`${name}_base64`]];
  if (plain === undefined && encoded === undefined) return undefined;
  if (plain !== undefined && encoded !== undefined) throw new InputError(`has both ${name} and ${name}_base64`);
  if (typeof plain === "string") return Buffer.from(textOf(plain, name));
  if (isBase64(encoded)) return Buffer.from(encoded, "base64");
  throw new InputError(
    plain === undefined ? `has a ${name}_base64 that is no base64` : `has a ${name} that is no text`,
  );
}

function textIn(members: Members, name: string): string {
  return textOf(members[name], name);
}

function textOf(value: unknown, name: string): string {
  if (typeof value !== "string") throw new InputError(`has no text under ${name}`);
  if (anyHalf.test(value) && halfCharacter.test(value)) throw new InputError(`has half a character in its ${name}`);
  return value;
}

function countIn(members: Members, name: string): number {
  const value = members[name];
  // JSON.parse has rounded a number that is no safe integer.
  if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
    throw new InputError(`has no whole number under ${name}`);
  }
  return Math.abs(value); // "-0" is a zero like any other
}

function optionalCountIn(members: Members, name: string): number {
  return name in members ? countIn(members, name) : 0;
}

function listIn(members: Members, name: string): readonly unknown[] {
  const value = members[name];
  if (!Array.isArray(value)) throw new InputError(`has no list under ${name}`);
  return value;
}

/** An id in hex, as litectl prints it. */
function idIn(members: Members, name: string): bigint {
  const digits = textIn(members, name);
  try {
    return name === "cluster_id"
      ? parseInteger(digits, { base: 16, sign: "unsigned" })
      : parseInteger(digits, { base: 16, sign: "signed" });
  } catch {
    throw new InputError(`has no id in hex under ${name}`);
  }
}

const alphabet = /^[A-Za-z0-9+/]*={0,2}$/;

export function isBase64(text: unknown): text is string {
  return typeof text === "string" && text.length % 4 === 0 && alphabet.test(text);
}

export function fieldName(name: string): string {
  return goQuote(Buffer.from(name.slice(0, 40)));
}
