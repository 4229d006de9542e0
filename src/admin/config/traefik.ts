/** The key layout of the dynamic configuration of Traefik 2 and 3. The functions take complete keys, which Traefik reads in any case. */
import type { KeyText } from "../../base/keys/keys.js";

/** The value that turns on a feature with its default settings, as `tls: {}` does in a file. */
export const emptyMap = "true";
/** An empty list needs a key too, because it may be all that its parent has. */
export const emptyList = "";

/** Traefik orders items by their keys as text, so the numbers of a list with more than ten items get leading zeros. */
export function itemName(at: number, count: number): KeyText {
  return String(at).padStart(String(count - 1).length, "0");
}

/** Below a section and its collections, these maps mean nothing while empty. */
const innerCollections = /(?:^|\/)(?:observability|\w*headers|plugin\/[^/]+\/.+)$/i;

/** Returns the segments of a key from its section on, such as http, routers and a router's name. Empty if it has no section. */
function pathOf(key: KeyText): readonly string[] {
  return /(?:^|\/)((?:http|tcp|udp|tls)(?:\/.*)?)$/is.exec(key)?.[1]?.split("/") ?? [];
}

/** False for the maps that mean nothing while empty. A key for one of them makes Traefik reject the whole configuration. */
export function acceptsEmptyMap(key: KeyText): boolean {
  const { length } = pathOf(key);
  return length === 3 || (length !== 1 && length !== 2 && !innerCollections.test(key));
}

/**
 * Returns the name of the setting to which a key belongs: the key itself, or the outermost list that contains it. A setting in a file
 * replaces all stored keys of that setting.
 */
export function settingOf(key: KeyText, prefixLength: number): string {
  return key
    .slice(prefixLength)
    .replace(/(?:^|\/)\d+(?:\/.*)?$/s, "")
    .toLowerCase();
}

/** Traefik reads only decimal digits from a key, whereas its files may have `2_000_000`, `0x10` or the octal `010`. */
export function unquotedText(text: string): string {
  if (text.length > 64) return text;
  const [, sign, digits] =
    /^([-+]?)(0x[\da-fA-F]+|0b[01]+|0o?[0-7]+|[1-9]\d*)$/.exec(text.replace(/(?<=^[-+]?\d\w*)_/g, "")) ?? [];
  return digits === undefined ? text : `${sign === "-" ? sign : ""}${BigInt(digits.replace(/^0(?=\d)/, "0o"))}`;
}

const features =
  /\/(?:(?<!\/servers\/\d+\/)tls|sticky|cookie|compress|contentType|healthCheck|ipStrategy|proxyProtocol|inFlightReq|passTLSClientCert|(?:plugin|options|stores)\/[^/]+)$/i;
const lists =
  /\/(?:entryPoints|routers\/[^/]+\/middlewares|chain\/middlewares|servers|mirrors|weighted\/services|domains|sans|certificates|rootCAs|caFiles|cipherSuites|curvePreferences|alpnProtocols|users|prefixes|stripPrefixRegex\/regex|sourceRange|excludedIPs|allowedHosts|\w+ContentTypes|(?:auth\w+|accessControl\w+|hostsProxy)Headers|accessControlAllow(?:Methods|OriginList\w*))$/i;

/**
 * Returns what a file had, if the stored text stands for an empty map or list. Only the name distinguishes those from a boolean and from
 * an empty string. Either spelling gives the same key, so a setting that is missing here is only exported in the other spelling.
 */
export function emptyKind(key: KeyText, text: string): "map" | "list" | undefined {
  if (text === emptyMap && features.test(key) && acceptsEmptyMap(key)) return "map";
  return text === emptyList && lists.test(key) ? "list" : undefined;
}
