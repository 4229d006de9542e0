/** The flags for per-client limits and the access log. */
import { isIP } from "node:net";
import { canonicalAddress } from "../../base/net/sockets.js";
import { text } from "../../serving/flags.js";
import type { ClientLimit } from "./config.js";
import { BadValue, choice, integer, parseWritten, type ServerFlag } from "./flag-types.js";

/** Whether a name looks like an IP address but is not one, such as a range, a URL or an address with a port. No client would match it. */
function isMalformedAddress(name: string): boolean {
  if (isIP(name) !== 0) return false;
  const bare = name.replace(/^\w+:\/\//, "");
  const isLikeIpv4 = /^\[?\d+\.(\*|\d+\.)[\d.*/:\]-]*$/.test(bare);
  return isLikeIpv4 || isIP(bare.replace(/^\[/, "").split(/[\]/*-]/)[0] ?? "") === 6;
}

/** In an item of a config file's list, a comma is part of the name unless it follows a value. */
const escapeCommas = (item: unknown): unknown =>
  typeof item === "string" ? item.replace(/(?<!\\|(?:^|=)\s*\d\w*\s*),/g, "\\,") : item;

const commaHint = "write a comma in a name as \\,";

/** A flag that takes a default and overrides for single clients, as in `100,backup=0,ci=10`. A config file may also use a list. */
function limit(meaning: string, unit?: "bytes"): ServerFlag<ClientLimit> {
  const number = integer(0, meaning, unit === undefined ? {} : { unit });
  const parse = (given: string): ClientLimit => {
    // The default has the empty name.
    const values = new Map<string, number>();
    for (const word of given === "" ? [] : given.split(/(?<!\\),/).map((part) => part.replaceAll("\\,", ",").trim())) {
      const at = word.lastIndexOf("=");
      const user = canonicalAddress(word.slice(0, Math.max(at, 0)).trim());
      if (word === "") throw new BadValue("contains an empty item");
      if (at === 0) throw new BadValue(`contains ${JSON.stringify(word)}, which lacks a user name`);
      if (isMalformedAddress(user))
        throw new BadValue(
          `contains ${JSON.stringify(user)}, which is not a single IP address: ranges and ports are not supported`,
        );
      if (at < 0 && values.has("")) throw new BadValue(`has two defaults; ${commaHint}`);
      if (at < 0 && given.includes("=") && !/^-?\d/.test(word))
        throw new BadValue(`contains ${JSON.stringify(word)}, which has no value; ${commaHint}`);
      if (values.has(user)) throw new BadValue(`has two values for ${JSON.stringify(user)}`);
      values.set(user, number.parse(word.slice(at + 1).trim()));
    }
    const max = values.get("") ?? 0;
    values.delete("");
    return { max, users: values };
  };
  return {
    argument: "limit",
    defaultText: "0",
    meaning,
    parse,
    fromFile: (value) => parseWritten(Array.isArray(value) ? value.map(escapeCommas) : [value], parse),
  };
}

export const clientFlags = {
  "max-client-connections": limit(
    "Maximum number of connections on which one client (a user, else a certificate name, else a host) may use keys. Client limits apply per member; 0 means no limit, and clients can have their own: 100,backup=0,10.0.0.7=10.",
  ),
  "max-client-watches": limit("Maximum number of watches of one client."),
  "max-client-read-rate": limit(
    "Maximum bytes per second that one client may read. Watch events do not count.",
    "bytes",
  ),
  "max-client-write-rate": limit("Maximum bytes per second that one client may write.", "bytes"),
  "client-limit-mode": choice(
    ["enforce", "report"],
    '"enforce" delays or refuses the calls that exceed a client limit. "report" only logs and counts them.',
  ),
  "access-log": text("", "Append one line of JSON per request to this file. --enable-log-rotation also rotates it."),
  "access-log-requests": choice(["writes", "all"], 'The requests that --access-log records: "writes" or "all".'),
} as const;
