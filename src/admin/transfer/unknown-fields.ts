/** Decides which of the fields that `import` does not support are safe to ignore. */
import { InputError } from "../../base/go/go-formats.js";
import { type ExportRecord, fieldName, type JsonFields } from "./export-format.js";
import { isZero } from "./foreign-json.js";

const fields = (names: string): ReadonlySet<string> => new Set(names.split(" "));
const knownFields: Readonly<Record<ExportRecord["kind"], ReadonlySet<string>>> = {
  header: fields("format format_version cluster_id revision prefix prefix_base64 time"),
  key: fields(
    "key key_base64 value value_base64 lease create_revision mod_revision createRevision modRevision version mod_time mod_user",
  ),
  lease: fields("lease_id granted_ttl remaining_ttl"),
  role: fields("role permissions"),
  user: fields("user roles"),
  end: fields("end keys leases sha256"),
};

/**
 * Words that mark an unknown field as unsafe to ignore. They suggest expiry, encoding, namespacing, or a record that is not a plain key and
 * value.
 */
const meaningfulWords = [
  "ttls?|expir(?:e[sd]?|y|ing|ations?)|lease[sd]?|sessions?",
  "encod(?:e[dr]?|ings?)|base64|b64|compress(?:ed|ion)?|encrypt(?:ed|ion)?",
  "namespace[sd]?|partition(?:s|ed)?|prefix(?:e[sd])?",
  "delet(?:e[sd]?|ion)|tombstone[sd]?|passwords?|truncat(?:ed?|ion)",
].join("|");
/** Matches one of `meaningfulWords`, including common lower-case compounds such as `isdeleted` or `leaseid`. */
const meaningfulWord = new RegExp(
  `^(?:is|key|value)?(?:${meaningfulWords})(?:id|at|in|ms|secs?|seconds|time|\\d+)?$`,
  "i",
);
/** Field names that are unsafe to ignore. Unlike `meaningfulWords`, these words must match the entire field name. */
const meaningfulName = /^(?:type|op|action|dir|nodes|flags|hex|gzip|keys?|values?)$/i;
/** Word boundaries in snake_case, kebab-case, camelCase and names like TTLSeconds. */
const wordBreak = /[^A-Za-z\d]+|(?<=[a-z\d])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})/;

const plainKind = /^(?:(?:type|encoding)=(?:string|text|utf-?8)|(?:type|op|action)=put)$/i;

function isMeaningful(name: string, value: unknown): boolean {
  // Fields such as "ttl": 0, "deleted": false and "type": "string" are safe to ignore, because they describe what an import does anyway.
  const isPlain = typeof value === "string" && plainKind.test(`${name}=${value}`);
  const isDefault = isPlain || isZero(value) || value === false || value === null || value === "";
  if (isDefault && !/^(?:keys?|values?)$/i.test(name)) return false;
  return meaningfulName.test(name) || name.split(wordBreak).some((word) => meaningfulWord.test(word));
}

/** Returns the fields that the import drops. Throws InputError if dropping a field would change the meaning of the data. */
export function ignoredFields(members: JsonFields, kind: ExportRecord["kind"]): readonly string[] {
  const unknown = Object.keys(members).filter((name) => !knownFields[kind].has(name));
  const refused = unknown.find((name) => isMeaningful(name, members[name]));
  if (refused === undefined) return unknown;
  throw new InputError(
    `has the field ${fieldName(refused)}, which cannot be imported or safely ignored: convert or remove the field`,
  );
}
