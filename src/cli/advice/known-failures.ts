/** What a person can do about a failure, by etcdctl's text for it. Advice that depends on what servers answer is in `diagnosis.ts`. */
import { status } from "../../../proto/status.js";
import { nearest } from "../../base/nearest.js";
import { formats } from "../output/formats.js";

/** What is known of the command line that failed. */
export interface Circumstances {
  /** The command's names without abbreviations; empty if the line names no command. */
  readonly path: readonly string[];
  readonly args: readonly string[];
  /** Long names of all flags that the command accepts. */
  readonly flags: readonly string[];
  /** Values of `--write-out`, `--user`. */
  readonly format: string;
  readonly user: string;
}

/** What to do about a failure with this text; undefined if there is nothing to add. */
export function advice(text: string, circumstances: Circumstances): string | undefined {
  for (const [problem, remedy] of remedies) {
    const parts = typeof problem === "string" ? text.includes(problem) && [text] : problem.exec(text);
    if (parts) return typeof remedy === "string" ? remedy : remedy(parts, circumstances);
  }
  return undefined;
}

/** What a failure's text contains or matches, and what to do about it. `parts` are the groups of the expression. */
type Remedy = readonly [
  problem: string | RegExp,
  remedy: string | ((parts: readonly string[], on: Circumstances) => string),
];

const help = ({ path }: Circumstances): string => `'litectl ${["help", ...path].join(" ")}'`;

const usage: readonly Remedy[] = [
  [/^unknown flag: --(.*)$/s, ([, name = ""], on) => unknownFlag(name, on)],
  [
    /^unknown shorthand flag: '.*' in (-.*)$/s,
    ([, word], on) => `${help(on)} lists the flags. A key or a value like ${word} goes after --, the end of all flags.`,
  ],
  [/^flag needs an argument: (.*)$/s, ([, flag]) => `A value has to follow ${flag}.`],
  [/missing unit in duration "(.*)"$/s, ([, number]) => `Durations have a unit: ${number}s, ${number}m.`],
  [/invalid duration ".*"$/s, "A duration is a number with a unit: 500ms, 5s, 1m30s."],
  [
    /^the transaction ends in its (.*)$/,
    ([, section]) =>
      `Nothing was sent: the input ended before the blank line that closes the ${section}.\n` +
      "A script has compares, a blank line, success requests, a blank line, and then any failure requests.",
  ],
  [/unknown unit "d" in duration/, "Flags that etcdctl has too take no days: write 24h for 1d."],
  [/^invalid argument .* for ".*" flag: strconv.Parse(?:Int|Uint): /s, "It takes a whole number, such as 10 or 0x0a."],
  [/^invalid argument .* for ".*" flag: strconv.ParseBool: /s, "It is true or false."],
  [
    /^conflicting environment variable .* (ETCDCTL_(\S+))$/,
    ([, variable, name = ""]) =>
      `--${name.toLowerCase().replaceAll("_", "-")} and ${variable} are both set: leave out the flag, or 'unset ${variable}'.`,
  ],
  [/^required flag\(s\) (.*) not set$/, (_, on) => `${help(on)} says what they are for.`],
  ["unsupported output format", (_, on) => oneOf("--write-out", on.format, formats)],
  [/ not supported as output format$/, "-w json works with every command that prints a response."],
  [/^bad sort order (.*)$/s, ([, typed = ""]) => oneOf("--order", typed, ["ASCEND", "DESCEND"])],
  [
    /^bad sort target (.*)$/s,
    ([, typed = ""]) => oneOf("--sort-by", typed, ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]),
  ],
  [
    /^unknown consistency flag /,
    "--consistency is l (linearizable, the default) or s (serializable: without a quorum).",
  ],
  [/^unknown load option (.*)$/s, ([, typed = ""]) => oneOf("--load", typed, ["s", "m", "l", "xl"])],
  [
    /^invalid permission type: (.*)$/s,
    ([, typed = ""]) => oneOf("the permission", typed, ["read", "write", "readwrite"]),
  ],
  [/bad lease ID/, "Lease ids are hexadecimal, as 'litectl lease list' prints them."],
  [/bad member ID/, "Members go by their ids, which are hexadecimal, or by their names: see 'litectl member list'."],
  [/--count-only is only for/, "Add -w fields, which prints the count."],
  [/^print-value-only is only for/, "Leave out -w, or --print-value-only."],
];

const authentication: readonly Remedy[] = [
  [status.UserEmpty.message, "Authentication is on: log in with --user NAME[:PASSWORD], or ETCDCTL_USER."],
  [
    status.AuthFailed.message,
    (_, { user }) =>
      `The name or the password is wrong${user === "" ? "" : ` (user ${quoted(nameOf(user))})`}; --user and --password give them.`,
  ],
  [
    status.InvalidAuthToken.message,
    "The token is not valid (any more): log in with --user, or get another for --auth-jwt-token.",
  ],
  [status.PermissionDenied.message, (_, on) => denied(on)],
  [status.AuthNotEnabled.message, "Leave out --user, or turn authentication on with 'litectl auth enable'."],
  [status.RootUserNotExist.message, "'litectl user add root' creates it; authentication cannot be without it."],
  [status.RootRoleNotExist.message, "'litectl user grant-role root root' gives it."],
  [status.UserNotFound.message, "'litectl user list' shows who there is."],
  [status.UserAlreadyExist.message, "'litectl user passwd' gives an existing user another password."],
  [status.RoleNotFound.message, "'litectl role list' shows which there are, 'litectl role add' makes another."],
  [status.RoleNotGranted.message, "'litectl user get' shows the roles of a user."],
  [status.PermissionNotGranted.message, "'litectl role get' shows what a role may do; the range has to be the same."],
];

const data: readonly Remedy[] = [
  [status.KeyNotFound.message, "--ignore-value and --ignore-lease keep what a key has: put it without them first."],
  [status.EmptyKey.message, 'A key has at least one byte; all keys together are "" with --prefix.'],
  [status.LeaseProvided.message, "--ignore-lease keeps the key's lease: leave out --lease."],
  [status.DuplicateKey.message, "A transaction may put or delete a key only once."],
  [status.TooManyOps.message, "The server's flag --max-txn-ops allows more; or divide the transaction."],
  [
    status.Compacted.message,
    (_, { path }) =>
      `That revision is gone from the history: ${path[0] === "revert" ? "" : "leave out --rev, or "}choose a later one.`,
  ],
  [status.FutureRev.message, "The store has not come to that revision yet."],
  [
    status.NoSpace.message,
    "The database has grown to its quota and takes no writes. Compact the history up to a recent revision\n" +
      "(\"Revision\" in 'litectl endpoint status -w fields'), give back the space, and take back the alarm:\n" +
      "  litectl compaction REVISION && litectl defrag --cluster && litectl alarm disarm\n" +
      "A larger quota is the server's flag --quota-backend-bytes. A nearly full disk causes this error, too:\n" +
      "'litectl doctor' shows which it is.",
  ],
  [
    status.RequestTooLarge.message,
    "The server's flag --max-request-bytes allows larger requests (1.5 MiB by default).",
  ],
  [
    /trying to send message larger than max/,
    "--max-request-bytes lets litectl send more; the server has a limit, too.",
  ],
  [/received message larger than max/i, "--max-recv-bytes lets litectl receive more; --limit asks for less."],
  [status.LeaseNotFound.message, "It has expired or was revoked: 'litectl lease list' shows the living ones."],
  [status.LeaseTTLTooLarge.message, "The TTL is in seconds, and 9000000000 at most."],
  [/^session expired$/, "The lease behind the lock is gone: it was revoked, or not renewed within --ttl."],
];

const cluster: readonly Remedy[] = [
  [
    / is at the destination already and differs/,
    "--existing skip keeps what is there, --existing overwrite replaces it.",
  ],
  [
    status.NoLeader.message,
    "A majority of the members has to be up: 'litectl endpoint health --cluster' shows who is missing.\n" +
      "'litectl get --consistency=s' reads what this member has.",
  ],
  [
    /^etcdserver: (?:request timed out|leader changed)/,
    "It may have been done all the same: read before you repeat it.",
  ],
  [status.Stopped.message, "The member is shutting down: try again, or another one with --endpoints."],
  [
    status.NotSupportedForLearner.message,
    "A learner serves little until it is promoted: ask a voter with --endpoints.",
  ],
  [status.MemberNotFound.message, "'litectl member list' shows the members and their ids."],
  [
    status.MemberNotEnoughStarted.message,
    (_, { path }) =>
      path[1] === "add"
        ? "A member that was added before has not started, and another one would leave too few to agree: start it first, or\n" +
          "take it back with 'litectl member remove ID'; 'litectl member list' shows it."
        : "Too few would be left to agree: start the stopped members, or add one first.",
  ],
  [
    status.Unhealthy.message,
    "Members that were just connected count after 5 s; 'litectl endpoint health --cluster' tells.",
  ],
  [status.LearnerNotReady.message, "It is still catching up: try again in a moment."],
  [status.BadLeaderTransferee.message, "Only a started voter can lead: 'litectl member list'."],
  [
    /^no leader endpoint given at /,
    "Name the leader, too: 'litectl endpoint status --cluster -w table' shows which it is.",
  ],
  [/^snapshot must be requested to one selected node/, "--member NAME chooses one, or --endpoints names it alone."],
  [/^etcdclient: no available endpoints$/, "--endpoints (or ETCDCTL_ENDPOINTS) is empty."],
  [/^dns lookup errors: /, "--discovery-srv is a domain with SRV records; --endpoints needs none."],
  [/Received HTTP status code (\d+)/i, "What answers there is no etcd: look at --endpoints (or ETCDCTL_ENDPOINTS)."],
  [
    /unknown (?:method|service)/i,
    "The server is too old for this, or no etcd: 'litectl endpoint status' tells its version.",
  ],
];

const files: readonly Remedy[] = [
  [
    /^(?:stat|open) (.*): no such file or directory$/s,
    ([, file = ""]) => `There is no ${file}, seen from ${process.cwd()}.`,
  ],
  [/^invalid database$/, "The file is no snapshot of litecd: 'litectl snapshot save FILE' makes one."],
  [/^snapshot missing hash but /, "A file copied from a data directory has none: add --skip-hash-check."],
  [
    /^(?:expected sha256|seek .*: invalid argument|read .*: unexpected EOF)/,
    "The file is damaged or was cut short: save it again.",
  ],
  [/^data-dir .* not empty/, "Choose another --data-dir: restoring never writes over data."],
];

const remedies: readonly Remedy[] = [...usage, ...authentication, ...data, ...cluster, ...files];

/** What to say about a word that is none of the `known` commands of `where`. */
export function unknownWord(word: string, where: string, known: readonly string[]): string {
  const near = nearest(word, known);
  return `'${where}' has no ${quoted(word)}${near === undefined ? "" : `; did you mean '${where} ${near}'?`}`;
}

function unknownFlag(name: string, on: Circumstances): string {
  const near = nearest(name, on.flags);
  return near === undefined
    ? `${help(on)} lists the command's flags, 'litectl options' those of all commands.`
    : `Did you mean --${near}?`;
}

function oneOf(what: string, typed: string, known: readonly string[]): string {
  const near = nearest(typed, known);
  const question = near === undefined ? "" : `Did you mean ${near}? `;
  return `${question}${what[0]?.toUpperCase()}${what.slice(1)} is ${known.slice(0, -1).join(", ")} or ${known.at(-1)}.`;
}

const rights: ReadonlyMap<string, string> = new Map([
  ["get", "read"],
  ["watch", "read"],
  ["put", "write"],
  ["del", "write"],
  ["wait", "read"],
]);
/** Commands that read and write. */
const ofManyRights: readonly string[] = ["copy", "edit", "move", "revert", "txn"];

/** Which user lacks which right, as far as the command line shows it: the user of a certificate or a token is not known. */
function denied({ path, args, user }: Circumstances): string {
  const name = user === "" ? undefined : nameOf(user);
  const who = name === undefined ? "The user of the certificate or the token" : `User ${quoted(name)}`;
  const command = path.join(" ");
  const right = rights.get(command);
  const [key = ""] = args;
  const look = `'litectl user get ${name ?? "NAME"} --detail' shows what the user may do.`;
  if (right !== undefined) {
    const grant = `'litectl role grant-permission ROLE ${right} ${key === "" ? '"" --prefix' : key}'`;
    return `${who} may not ${right} that: ${grant}, by root, lets a role.\n${look}`;
  }
  if (ofManyRights.includes(command)) return `${who} lacks a right to read or write one of the keys.\n${look}`;
  return `${who} lacks the right; what concerns the whole cluster needs the role root.\n${look}`;
}

function nameOf(user: string): string {
  return user.split(":")[0] ?? user;
}

function quoted(text: string): string {
  return JSON.stringify(text);
}

/** What to do about a failure of TLS; undefined if the text tells of none. */
export function tlsAdvice(text: string): string | undefined {
  if (!text.includes("TLS: ")) return undefined;
  return tlsRemedies.find(([finding]) => finding.test(text))?.[1];
}

const ownCertificate = "--cert and --key (ETCDCTL_CERT, ETCDCTL_KEY) say which certificate identifies this client.";
const trust =
  "--cacert FILE (ETCDCTL_CACERT) names the authority to trust, --insecure-skip-tls-verify trusts anyone (tests only).";

const tlsRemedies: readonly (readonly [finding: RegExp, remedy: string])[] = [
  [/was not issued by anyone in|was signed with another key than/, trust],
  [/is not for .* but for/, "Use one of those names in --endpoints, or a certificate that has the name you use."],
  [
    /the server's certificate .* (?:has expired|is not for servers|was revoked)|issuer's certificate .* has expired/,
    "The server needs another certificate; --insecure-skip-tls-verify goes on without looking at it (tests only).",
  ],
  [/is not valid yet: look at the clocks/, "Compare the clocks of this machine and of the one that issued it."],
  [/the server wants a client certificate|may want a client certificate/, ownCertificate],
  [/the client certificate /, ownCertificate],
  [/the server speaks TLS/, `Write https:// before the endpoint. ${trust}`],
  [
    /does not speak TLS|it may speak plain text/,
    "Write http:// before the endpoint, and leave out --cacert, --cert, --key and --insecure-transport=false.",
  ],
  [
    /holds no certificate|cannot be read|is not the key of|holds no private key/,
    "The file has changed, or is no PEM: look at --cacert, --cert and --key.",
  ],
];
