/** Refuses the fields that `import` does not support. Such a field may change the meaning of a record, as a TTL or an encoding does. */
import { InputError } from "../../base/go/go-formats.js";
import { type ExportRecord, fieldName, type JsonFields } from "./export-format.js";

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

/** Fields that are only for the reader of the file. */
const remarkField = /^(?:comment|description|note|remark)s?$/;

/** Throws InputError for an unknown field. */
export function checkFields(members: JsonFields, kind: ExportRecord["kind"]): void {
  const unknown = Object.keys(members).find((name) => !knownFields[kind].has(name) && !remarkField.test(name));
  if (unknown === undefined) return;
  throw new InputError(
    `has the field ${fieldName(unknown)}, which cannot be imported: remove it, or name it "comment" to ignore it`,
  );
}
