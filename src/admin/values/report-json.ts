/**
 * JSON output for litectl's own commands. Unlike etcdctl's commands, they print a report instead of an etcd response. Pass a 64-bit ID as
 * a string, because jq and JavaScript round large numbers. A field that holds bytes is written as text if possible. Otherwise it is written as base64, with `_base64`
 * appended to its name.
 */
import { isUtf8 } from "node:buffer";

/** The data of a report. Undefined fields are omitted from the output. */
export interface ReportData {
  readonly [name: string]: Datum | Uint8Array | undefined;
}
type Datum = string | number | bigint | boolean | null | readonly Datum[] | ReportData;

export function reportText(data: ReportData): string {
  const members = Object.entries(data).flatMap(([name, value]) => {
    if (value === undefined) return [];
    return [value instanceof Uint8Array ? bytesMember(name, value) : `${JSON.stringify(name)}:${datumText(value)}`];
  });
  return `{${members.join(",")}}`;
}

function datumText(datum: Datum): string {
  if (typeof datum === "bigint") return String(datum);
  if (typeof datum !== "object" || datum === null) return JSON.stringify(datum);
  return isList(datum) ? `[${datum.map(datumText).join(",")}]` : reportText(datum);
}

function isList(datum: readonly Datum[] | ReportData): datum is readonly Datum[] {
  return Array.isArray(datum);
}

// Control characters that terminals cannot show or editors do not preserve. Tabs and line endings count as text.
// oxlint-disable-next-line no-control-regex -- control characters are what is looked for
const unreadable = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f]/;

/** Formats bytes as a JSON field, in text or base64. */
export function bytesMember(name: string, bytes: Uint8Array): string {
  const text = readableText(bytes);
  if (text !== undefined) return `${JSON.stringify(name)}:${JSON.stringify(text)}`;
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return `${JSON.stringify(`${name}_base64`)}:"${buffer.toString("base64")}"`;
}

/** Decodes bytes as UTF-8. Returns undefined if they are invalid or contain unreadable control characters. */
export function readableText(bytes: Uint8Array): string | undefined {
  if (!isUtf8(bytes)) return undefined;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString();
  return unreadable.test(text) ? undefined : text;
}
