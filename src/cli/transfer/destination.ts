/**
 * Defines the `--dest-*` flags and connects to the destination cluster, for commands that use two clusters. Also parses the flags that map
 * source prefixes to destination prefixes.
 */

import * as Flags from "@oclif/core/flags";
import { areAnyProtected } from "../../admin/connection/private-files.js";
import type { Comparison } from "../../admin/keys/compare-keys.js";
import { destinationKey, type PrefixMapping } from "../../admin/transfer/prefix-mapping.js";
import { byteText, byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import { endsInName } from "../../base/keys/keys.js";
import type { FlagValue, FlagValues, GlobalValues } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import type { Session, SessionConfig } from "../session/session.js";
import { promptForPassword } from "../terminal/passwords.js";

export const moveFlags = {
  "dest-prefix": Flags.string({ summary: "prefix that replaces --prefix at the destination", default: "" }),
  "no-dest-prefix": Flags.boolean({ summary: "strip the prefix at the destination" }),
};

/** Returns the prefix mapping. Throws Failure (exit code 128) if the flags contradict each other. */
export function parseKeyMove(values: FlagValues<typeof moveFlags> & { readonly prefix: string }): PrefixMapping {
  const { prefix, "dest-prefix": named, "no-dest-prefix": isStripped } = values;
  if (named !== "" && isStripped) {
    throw badArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  return { prefix: byteTextToBytes(prefix), destPrefix: byteTextToBytes(named === "" && !isStripped ? prefix : named) };
}

/** Throws Failure (exit code 128) if one prefix ends in a slash and the other in a name, which would drop or double a slash in every key. */
export function checkEvenPrefixes(move: PrefixMapping): void {
  const [from, to] = [byteText(move.prefix), byteText(move.destPrefix)];
  if (!(from.endsWith("/") && endsInName(to)) && !(to.endsWith("/") && endsInName(from))) return;
  const rest = from.endsWith("/") ? "x" : "/x";
  throw badArguments(`a key ${goQuote(from + rest)} would become ${goQuote(to + rest)}: end both prefixes with "/"`);
}

interface ComparisonPlan extends PrefixMapping {
  readonly withLeases?: boolean;
  readonly since?: bigint | undefined;
  /** The revision at which to read the source. 0n or absent means the latest. */
  readonly revision?: bigint;
  /** The revision at which to read the destination. 0n or absent means the latest. */
  readonly destRevision?: bigint;
}

/** Creates a comparison of the source's keys with those at the destination. */
export async function createComparison(
  source: Session,
  destination: Session,
  plan: ComparisonPlan,
): Promise<Comparison> {
  const { Comparison: ComparisonClass } = await import("../../admin/keys/compare-keys.js");
  const { scanRange } = await import("../../admin/keys/ranges.js");
  const { prefix, destPrefix, revision = 0n, destRevision = 0n, withLeases = false, since } = plan;
  const here = { client: source.client, range: scanRange(prefix), options: { ...source.longDeadline(), revision } };
  const options = { ...destination.longDeadline(), revision: destRevision };
  const there = { client: destination.client, range: scanRange(destPrefix), options };
  return new ComparisonClass(here, there, { rename: (key) => destinationKey(plan, key) ?? key, withLeases, since });
}

/** Selects the destination by context name. */
export const destContextFlag = {
  "dest-context": Flags.string({
    summary: "name of the destination's context; replaces the address argument",
    default: "",
  }),
} as const;

/** Connection settings and credentials for the destination. */
export const destinationFlags = {
  "dest-cacert": Flags.string({ summary: "verify certificates of the destination with this CA bundle", default: "" }),
  "dest-cert": Flags.string({ summary: "TLS client certificate file for the destination", default: "" }),
  ...destContextFlag,
  "dest-insecure-transport": Flags.boolean({
    summary: "disable TLS for the destination, unless its URL or a certificate flag enables TLS",
    default: true,
  }),
  "dest-key": Flags.string({ summary: "TLS client key file for the destination", default: "" }),
  "dest-password": Flags.string({
    summary: "password for the destination; if set, --dest-user must be only a name",
    default: "",
  }),
  "dest-user": Flags.string({
    summary: "name[:password] for the destination; prompts if the password is omitted",
    default: "",
  }),
} as const;

type DestinationValues = Partial<FlagValues<typeof destinationFlags>>;
type DestinationConfig = Pick<SessionConfig, "dialTimeout" | "sendsLargeRequests">;

/**
 * Returns the destination address from the command line, or undefined if `--dest-context` is used instead. Throws Failure (exit code 128)
 * unless exactly one of the two is given.
 */
export function destinationAddress(
  address: string | undefined,
  { "dest-context": context = "" }: DestinationValues,
  missing: string,
): string | undefined {
  if (address !== undefined && context !== "")
    throw badArguments("specify either --dest-context or a destination address, not both");
  if (address === undefined && context === "") throw badArguments(missing);
  return address;
}

/**
 * Opens a session with the destination and checks that both clusters respond. The caller must close the session. `address` may be omitted
 * if `values` includes `--dest-context`. Throws Failure or an RPC error.
 */
export async function openDestination(
  source: Session,
  address: string | undefined,
  values: DestinationValues,
  config: DestinationConfig = {},
): Promise<Session> {
  const { Session: SessionClass } = await import("../session/session.js");
  const settings =
    address === undefined
      ? await settingsFromContext(values, source.values)
      : await settingsFromAddress(address, values, source.values);
  const { dialTimeout = settings.values["dial-timeout"], ...rest } = config;
  const destination = await SessionClass.open({
    ...settings,
    ...rest,
    values: { ...settings.values, "dial-timeout": dialTimeout },
    printer: source.printer,
  });
  return destination.closeUnless(() => Promise.all([source.waitUntilReachable(), destination.waitUntilReachable()]));
}

/**
 * Like `openDestination`, for a command that writes to the destination. Also requires confirmation if the destination belongs to a
 * protected context.
 */
export async function openDestinationForWrite(
  source: Session,
  address: string | undefined,
  values: DestinationValues,
  config?: DestinationConfig,
): Promise<Session> {
  const destination = await openDestination(source, address, values, config);
  const mayBeProtected = destination.context?.protected === true || areAnyProtected();
  if (!mayBeProtected) return destination;
  return destination.closeUnless(async () => {
    const { confirmDestinationChange } = await import("../session/confirm-destructive-command.js");
    await confirmDestinationChange(destination, source.given);
  });
}

/** Opens a session with the cluster of the named context. The caller must close the session. Throws Failure. */
export async function openContext(current: Session, name: string, program?: string): Promise<Session> {
  const { Session: SessionClass } = await import("../session/session.js");
  return SessionClass.open({
    ...(await settingsFromContext({ "dest-context": name }, current.values)),
    printer: current.printer,
    program,
  });
}

type DestinationSettings = Omit<SessionConfig, "printer">;

/** Returns the global flag values with discovery, TLS and credentials reset, since those apply only to the source. */
function withoutSourceSettings(globals: GlobalValues): GlobalValues {
  return {
    ...globals,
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

/** Builds the session settings from the context that `--dest-context` names. The other `--dest-*` flags override the context's settings. */
async function settingsFromContext(values: DestinationValues, globals: GlobalValues): Promise<DestinationSettings> {
  const { getContext, readContexts, mergeContext } = await import("../../admin/connection/contexts.js");
  const name = values["dest-context"] ?? "";
  const flags = Object.entries(values).flatMap(([flag, value]): [string, FlagValue][] => {
    return value === "" || flag === "dest-context" || !Object.hasOwn(destinationFlags, flag)
      ? []
      : [[flag.replace("dest-", ""), value]];
  });
  const { given, context } = mergeContext<FlagValue>({ name, ...getContext(name, readContexts()) }, new Map(flags));
  return { values: { ...withoutSourceSettings(globals), ...Object.fromEntries(given) }, given, context };
}

/** Builds the session settings from the destination's address, certificates and user. */
async function settingsFromAddress(
  address: string,
  values: DestinationValues,
  globals: GlobalValues,
): Promise<DestinationSettings> {
  const { "dest-cacert": cacert = "", "dest-cert": cert = "", "dest-key": key = "" } = values;
  const { "dest-insecure-transport": isPlain = true } = values;
  const connectionValues = { endpoints: address.split(","), cacert, cert, key, "insecure-transport": isPlain };
  return {
    values: { ...withoutSourceSettings(globals), ...connectionValues, ...(await userAndPassword(values)) },
    given: new Map(),
  };
}

async function userAndPassword(values: DestinationValues): Promise<{ user: string; password: string }> {
  const { "dest-user": user = "", "dest-password": password = "" } = values;
  if (user === "" || password !== "" || user.includes(":")) return { user, password };
  return { user: `${user}:${await promptForPassword("Destination Password: ")}`, password: "" };
}
