/** The flags of commands that work with two clusters: which keys, under which prefix at the destination, and how to connect to it. */
import { bytesOf, byteText, goQuote } from "../../base/go.js";
import { areAnyProtected } from "../../explore/connection/private-files.js";
import { badArguments } from "../../explore/failure.js";
import type { Comparison } from "../../explore/keys/comparison.js";
import type { KeyReader } from "../../explore/keys/ranges.js";
import { type KeyMove, movedKey } from "../../explore/transfer/moved-keys.js";
import { boolean, type FlagValue, type FlagValues, type GlobalValues, text } from "../command-line/flags.js";
import type { Session, SessionFacts } from "../session/session.js";
import { askPassword } from "../terminal/passwords.js";
import { writeError } from "../terminal/streams.js";

export const moveFlags = {
  "dest-prefix": text("prefix at the destination, in place of --prefix"),
  "no-dest-prefix": boolean("strip the prefix at the destination"),
} as const;

/** Throws Failure (128) if the flags contradict each other. */
export function keyMoveOf(values: FlagValues<typeof moveFlags> & { readonly prefix: string }): KeyMove {
  const { prefix, "dest-prefix": named, "no-dest-prefix": isStripped } = values;
  if (named !== "" && isStripped) {
    throw badArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  return { prefix: bytesOf(prefix), destPrefix: bytesOf(named === "" && !isStripped ? prefix : named) };
}

/** Whether a prefix ends in a letter, a digit or a character outside ASCII, rather than in a separator such as `/`, `:` or `-`. */
export function endsInName(prefix: string): boolean {
  return /[a-z\d\P{ASCII}]$/iu.test(prefix);
}

/** Warns if one prefix ends in a slash and the other in a name, which joins two names or doubles the slash. */
export async function warnOfUnevenPrefixes(move: KeyMove): Promise<void> {
  const [from, to] = [byteText(move.prefix), byteText(move.destPrefix)];
  if (!(from.endsWith("/") && endsInName(to)) && !(to.endsWith("/") && endsInName(from))) return;
  const rest = from.endsWith("/") ? "x" : "/x";
  await writeError(
    `Warning: only one prefix ends in "/", so a key ${goQuote(from + rest)} becomes ${goQuote(to + rest)}`,
  );
}

interface ComparisonPlan extends KeyMove {
  readonly withLeases?: boolean;
  readonly since?: bigint | undefined;
  /** At which the source is read; 0n, or none, is the newest. */
  readonly revision?: bigint;
}

/** Compares the keys that travel with what is there. */
export async function comparisonOf(
  source: Session,
  destination: Session,
  plan: ComparisonPlan,
  readers: { readonly here: KeyReader; readonly there: KeyReader } = { here: source.client, there: destination.client },
): Promise<Comparison> {
  const { Comparison: ComparisonClass } = await import("../../explore/keys/comparison.js");
  const { scanRange } = await import("../../explore/keys/ranges.js");
  const { prefix, destPrefix, revision = 0n, withLeases = false, since } = plan;
  const here = { client: readers.here, range: scanRange(prefix), options: { ...source.longDeadline(), revision } };
  const there = { client: readers.there, range: scanRange(destPrefix), options: destination.longDeadline() };
  return new ComparisonClass(here, there, { rename: (key) => movedKey(plan, key) ?? key, withLeases, since });
}

/** The destination by the name of a context. */
export const destContextFlag = { "dest-context": text("context of the destination, in place of its address") } as const;

/** How litectl connects to the destination, and as which user. */
export const destinationFlags = {
  "dest-cacert": text("verify certificates of the destination with this CA bundle"),
  "dest-cert": text("identify to the destination with this TLS certificate file"),
  ...destContextFlag,
  "dest-insecure-transport": boolean("use no TLS with the destination unless it or a file asks for it", {
    initial: true,
  }),
  "dest-key": text("identify to the destination with this TLS key file"),
  "dest-password": text("password at the destination; then --dest-user is the name alone"),
  "dest-user": text("name[:password] at the destination; asks for the password if there is none"),
} as const;

type DestinationValues = Partial<FlagValues<typeof destinationFlags>>;

/** The address of the destination on the command line; undefined if a context has it. Throws Failure (128) for none, and for two. */
export function destinationAddress(
  address: string | undefined,
  { "dest-context": context = "" }: DestinationValues,
  missing: string,
): string | undefined {
  if (address !== undefined && context !== "")
    throw badArguments("--dest-context and an address name two destinations");
  if (address === undefined && context === "") throw badArguments(missing);
  return address;
}

/**
 * A session with the destination, which the caller closes. `address` may be left out if the values name a context. Both clusters have
 * answered then. Throws Failure, and what calls throw.
 */
export async function openDestination(
  source: Session,
  address: string | undefined,
  values: DestinationValues,
): Promise<Session> {
  const { Session: SessionClass } = await import("../session/session.js");
  const facts =
    address === undefined
      ? await contextFacts(values, source.values)
      : await addressFacts(address, values, source.values);
  const destination = await SessionClass.open({ ...facts, printer: source.printer });
  try {
    await Promise.all([source.reach(), destination.reach()]);
    return destination;
  } catch (error) {
    await destination.close();
    throw error;
  }
}

/** The same for a command that changes the destination, which may be the cluster of a protected context. */
export async function openToChange(
  source: Session,
  address: string | undefined,
  values: DestinationValues,
): Promise<Session> {
  const destination = await openDestination(source, address, values);
  const isGuarded = destination.context?.protected === true || areAnyProtected();
  if (!isGuarded) return destination;
  try {
    const { destinationMayChange } = await import("../session/protection.js");
    await destinationMayChange(destination, source.given);
    return destination;
  } catch (error) {
    await destination.close();
    throw error;
  }
}

/** A session with the cluster of another context, which the caller closes. Throws Failure. */
export async function openContext(beside: Session, name: string): Promise<Session> {
  const { Session: SessionClass } = await import("../session/session.js");
  return SessionClass.open({
    ...(await contextFacts({ "dest-context": name }, beside.values)),
    printer: beside.printer,
  });
}

type DestinationFacts = Omit<SessionFacts, "printer">;

/** What has nothing to do with where a cluster is. */
function elsewhere(common: GlobalValues): GlobalValues {
  return {
    ...common,
    "discovery-srv": "",
    "auth-jwt-token": "",
    "insecure-transport": true,
    "insecure-skip-tls-verify": false,
    cacert: "",
    cert: "",
    key: "",
    user: "",
    password: "",
  };
}

/** The flags go before what the context says. */
async function contextFacts(values: DestinationValues, common: GlobalValues): Promise<DestinationFacts> {
  const { contextNamed, readContexts, settledBy } = await import("../../explore/connection/contexts.js");
  const name = values["dest-context"] ?? "";
  const flags = Object.entries(values).flatMap(([flag, value]): [string, FlagValue][] => {
    return value === "" || flag === "dest-context" || !Object.hasOwn(destinationFlags, flag)
      ? []
      : [[flag.replace("dest-", ""), value]];
  });
  const { given, context } = settledBy<FlagValue>({ name, ...contextNamed(name, readContexts()) }, new Map(flags));
  return { values: { ...elsewhere(common), ...Object.fromEntries(given) }, given, context };
}

/** The destination's own address, certificates and user. */
async function addressFacts(
  address: string,
  values: DestinationValues,
  common: GlobalValues,
): Promise<DestinationFacts> {
  const { "dest-cacert": cacert = "", "dest-cert": cert = "", "dest-key": key = "" } = values;
  const { "dest-insecure-transport": isPlain = true } = values;
  const place = { endpoints: address.split(","), cacert, cert, key, "insecure-transport": isPlain };
  return { values: { ...elsewhere(common), ...place, ...(await userAndPassword(values)) }, given: new Map() };
}

async function userAndPassword(values: DestinationValues): Promise<{ user: string; password: string }> {
  const { "dest-user": user = "", "dest-password": password = "" } = values;
  if (user === "" || password !== "" || user.includes(":")) return { user, password };
  return { user: `${user}:${await askPassword("Destination Password: ")}`, password: "" };
}
