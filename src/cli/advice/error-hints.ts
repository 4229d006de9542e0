/** Hints for known errors, looked up by error message. Hints that need to query the servers are in `explain-failure.ts`. */
import { status } from "../../../proto/status.js";
import { compileGlob } from "../../admin/keys/glob.js";
import { closestMatch } from "../../base/text/did-you-mean.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { formats } from "../output/formats.js";

/** Details of the failed command line that hints can use. */
export interface FailedCommand {
  /** The full names of the command and its parent groups, such as `["lease", "grant"]`. Empty if the command line names no command. */
  readonly path: readonly string[];
  readonly args: readonly string[];
  /** Long names of all flags that the command accepts. */
  readonly flags: readonly string[];
  /** The flag that turns the key argument into a range, if one was given. */
  readonly rangeFlag?: "--prefix" | "--from-key" | undefined;
  /** The flags on the command line, by long name. */
  readonly given?: ReadonlyMap<string, unknown>;
  /** Values of `--write-out` and `--user`. */
  readonly format: string;
  readonly user: string;
}

/** Returns the hint for an error message, or undefined if there is none. */
export function findHint(text: string, circumstances: FailedCommand): string | undefined {
  for (const [problem, remedy] of remedies) {
    const parts = typeof problem === "string" ? text.includes(problem) && [text] : problem.exec(text);
    if (parts) return typeof remedy === "string" ? remedy : remedy(parts, circumstances);
  }
  return undefined;
}

/**
 * A substring or pattern of an error message, and its hint. A hint that is a function receives the regex match and its groups as `parts`.
 */
type Remedy = readonly [
  problem: string | RegExp,
  remedy: string | ((parts: readonly string[], failed: FailedCommand) => string),
];

const help = ({ path }: FailedCommand): string => `'litectl ${["help", ...path].join(" ")}'`;

/** Returns the hint for a command that needs keys which are no longer in the cluster's history. */
function backupHint({ path, given }: FailedCommand): readonly string[] {
  const canUseBackup = /^(?:get|find|tree|diff|export|revert)$/.test(path.join(" ")) && !given?.has("from-backup");
  return canUseBackup ? ["If you have a backup, add --from-backup URL to read the old keys from it."] : [];
}

const usage: readonly Remedy[] = [
  [/^unknown flag: --(.*)$/s, ([, name = ""], failed) => unknownFlagHint(name, failed)],
  [
    /^unknown shorthand flag: '.*' in (-.*)$/s,
    ([, word], failed) => `Run ${help(failed)} to list the flags. To pass ${word} as a key or value, put -- before it.`,
  ],
  [/^flag needs an argument: (.*)$/s, ([, flag]) => `Give a value after ${flag}.`],
  [/missing unit in duration "(.*)"$/s, ([, number]) => `Add a unit, such as ${number}s or ${number}m.`],
  [
    /^bad flag syntax: /,
    "A flag starts with one or two dashes. To pass this word as a key or value, put -- before it.",
  ],
  [
    /^txn input ended in the (.*)$/,
    ([, section]) =>
      `Nothing was sent: the input ended before the blank line that closes the ${section}.\n` +
      "The format is: compares, a blank line, success requests, a blank line, and then any failure requests.",
  ],
  [/unknown unit "d" in duration/, "As in etcdctl, this flag does not accept days: write 24h instead of 1d."],
  [/time: (?:invalid|unknown unit ".*" in) duration ".*"$/s, "A duration is a number with a unit: 500ms, 5s, 1m30s."],
  [/^bad TTL \(strconv/, "The TTL is a whole number of seconds, such as 60, and at most 9000000000."],
  [/^invalid argument .* flag: strconv.*: value out of range$/s, "The number does not fit in 64 bits."],
  [/^invalid argument .* flag: strconv.ParseInt: /s, "The value must be an integer, such as 10 or 0x0a."],
  [/^invalid argument .* flag: strconv.ParseUint: /s, "The value must be an integer of 0 or more, such as 10 or 0x0a."],
  [/^invalid argument .* flag: strconv.ParseBool: /s, "The value must be true or false."],
  [
    /^invalid argument .* flag: parse error on line /s,
    'The value is a comma-separated list. Put an item with a comma or a quote in double quotes, and write the quote as "".',
  ],
  [
    /^strconv.ParseInt: /,
    `The argument must be a revision number. To see the current one ("Revision"), run: litectl endpoint status -w fields`,
  ],
  [
    /^(?:parse ".*": |URL (?:scheme|address|must not) )/s,
    "A peer URL has a scheme, a host and a port, such as http://10.0.0.4:2380.",
  ],
  [
    /^(?:malformed comparison|invalid txn compare request): /,
    'A compare has a target (create, mod, ver, val or lease), a quoted key, =, !=, < or >, and a quoted value: mod("key") > "0"',
  ],
  [/^invalid txn request: /, "A request is put, get or del with its arguments and flags, such as: put key value"],
  [
    /^invalid syntax$/,
    "A word in double quotes has an invalid escape. Write a backslash as \\\\, or use single quotes.",
  ],
  [
    /^failed to parse target version|wrong downgrade target version format$/,
    "Give the version as two numbers, such as 3.6.",
  ],
  [
    /^conflicting environment variable .* (ETCDCTL_(\S+))$/,
    ([, variable, name = ""]) =>
      `--${name.toLowerCase().replaceAll("_", "-")} and ${variable} are both set. Remove the flag, or run: unset ${variable}`,
  ],
  [/^required flag\(s\) (.*) not set$/, (_, failed) => `Run ${help(failed)} for a description of the flags.`],
  [
    "unsupported output format",
    (_, failed) => `${choiceHint("--write-out", failed.format, formats)}\nOnly some commands support table and wide.`,
  ],
  [
    /^accepts 1 arg\(s\), received|for "etcd(?:ctl|utl) completion"$/,
    (_, failed) =>
      failed.path.includes("completion")
        ? "Name one shell: bash, zsh, fish or powershell."
        : `Run ${help(failed)} for details.`,
  ],
  [/ not supported as output format$/, "Use -w json, which works with every command that prints a response."],
  [/^bad sort order (.*)$/s, ([, typed = ""]) => choiceHint("--order", typed, ["ASCEND", "DESCEND"])],
  [
    /^bad sort target (.*)$/s,
    ([, typed = ""]) => choiceHint("--sort-by", typed, ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"]),
  ],
  [
    /^unknown consistency flag /,
    "--consistency must be l (linearizable, the default) or s (serializable, which needs no quorum).",
  ],
  [/^unknown load option (.*)$/s, ([, typed = ""]) => choiceHint("--load", typed, ["s", "m", "l", "xl"])],
  [
    /^invalid permission type: (.*)$/s,
    ([, typed = ""]) => choiceHint("the permission", typed, ["read", "write", "readwrite"]),
  ],
  [/bad lease ID/, "Lease IDs are hexadecimal, as printed by 'litectl lease list'."],
  [
    /bad member ID|^strconv.ParseUint: /,
    "Give a member's hexadecimal ID or its name. To see both, run: litectl member list",
  ],
  [/--count-only is only for/, "Add -w fields, which prints the count."],
  [/^print-value-only is only for/, "Remove either -w or --print-value-only."],
];

const authentication: readonly Remedy[] = [
  [status.UserEmpty.message, "Authentication is enabled. Log in with --user NAME[:PASSWORD] or ETCDCTL_USER."],
  [
    status.AuthFailed.message,
    (_, { user }) =>
      `Wrong user name or password${user === "" ? "" : ` (user ${JSON.stringify(userName(user))})`}. Check --user and --password.`,
  ],
  [
    status.InvalidAuthToken.message,
    "The token is invalid or has expired. Log in with --user, or pass a new token in --auth-jwt-token.",
  ],
  [status.PermissionDenied.message, (_, failed) => permissionHint(failed)],
  [status.AuthNotEnabled.message, "Remove --user, or enable authentication with 'litectl auth enable'."],
  [status.RootUserNotExist.message, "Authentication requires the root user. To create it, run: litectl user add root"],
  [
    status.RootRoleNotExist.message,
    "The root user needs the root role. To grant it, run: litectl user grant-role root root",
  ],
  [status.UserNotFound.message, "To list the users, run: litectl user list"],
  [status.UserAlreadyExist.message, "To change the password of an existing user, use 'litectl user passwd'."],
  [status.RoleNotFound.message, "List the roles with 'litectl role list', or create one with 'litectl role add'."],
  [status.RoleNotGranted.message, "Use 'litectl user get' to see a user's roles."],
  [
    status.PermissionNotGranted.message,
    "To revoke a permission, give exactly the range that was granted. Use 'litectl role get' to see a role's permissions.",
  ],
];

const data: readonly Remedy[] = [
  [
    status.KeyNotFound.message,
    "--ignore-value and --ignore-lease need an existing key. First put the key without these flags.",
  ],
  [status.EmptyKey.message, 'A key cannot be empty. To select all keys, use "" with --prefix.'],
  [status.LeaseProvided.message, "--ignore-lease keeps the key's current lease, so remove --lease."],
  [status.DuplicateKey.message, "A transaction may change each key only once."],
  [status.TooManyOps.message, "Split the transaction, or raise --max-txn-ops on the server."],
  [
    status.Compacted.message,
    (_, failed) =>
      [
        `That revision was compacted: ${failed.path[0] === "revert" ? "" : "remove --rev, or "}choose a later one.`,
        ...backupHint(failed),
      ].join("\n"),
  ],
  [
    /^no revision found for .*: the earliest available time is /,
    (_, failed) => ["The history of that time was compacted, or never recorded.", ...backupHint(failed)].join("\n"),
  ],
  [status.FutureRev.message, "The store has not reached that revision yet."],
  [
    status.NoSpace.message,
    'The database has reached its quota and rejects writes. Look up the current revision ("Revision" in\n' +
      "'litectl endpoint status -w fields'). Then compact, defragment, and disarm the alarm:\n" +
      "  litectl compaction REVISION && litectl defrag --cluster && litectl alarm disarm\n" +
      "With --auto-maintenance, the server does all three itself: delete keys instead.\n" +
      "To raise the quota, set --quota-backend-bytes on the server. A nearly full disk also causes this error;\n" +
      "run 'litectl doctor' to find the cause.",
  ],
  [
    status.RequestTooLarge.message,
    "To allow larger requests, raise --max-request-bytes on the server (1.5 MiB by default).",
  ],
  [
    status.AppliedWithoutResponse.message,
    "The write succeeded, and only its results are missing. To see the current keys, run: litectl get",
  ],
  [
    /trying to send message larger than max/,
    "Raise litectl's --max-request-bytes. You may also need to raise the server's flag of the same name.",
  ],
  [/received message larger than max/i, "Raise --max-recv-bytes, or request fewer keys with --limit."],
  [
    status.LeaseNotFound.message,
    "The lease has expired or was revoked. To list active leases, run: litectl lease list",
  ],
  [status.LeaseTTLTooLarge.message, "The TTL is in seconds, and the maximum is 9000000000."],
  [/^session expired$/, "The lock's lease was revoked, or was not renewed within --ttl."],
];

const cluster: readonly Remedy[] = [
  [
    / already exists at the destination and differs/,
    "Use --existing skip to keep existing keys, or --existing overwrite to replace them.",
  ],
  [
    status.NoLeader.message,
    "A majority of the members must be up. To see which are down, run: litectl endpoint health --cluster\n" +
      "To read this member's local data, use 'litectl get --consistency=s'.",
  ],
  [
    /^etcdserver: (?:request timed out|leader changed)/,
    "The request may still have been applied. Check before you retry it.",
  ],
  [
    status.Corrupt.message,
    "A member's data is corrupt, or a cutover has fenced the cluster. To find out, run: litectl doctor",
  ],
  [status.Stopped.message, "The member is shutting down. Try again, or use another member with --endpoints."],
  [
    status.NotSupportedForLearner.message,
    "The endpoint is a learner, which rejects most requests until it is promoted. Use a voting member with --endpoints.",
  ],
  [status.MemberNotFound.message, "To list the members and their IDs, run: litectl member list"],
  [
    status.MemberNotEnoughStarted.message,
    (_, { path }) =>
      path[1] === "add"
        ? "A member that was added earlier has not started, so adding another would lose the quorum. Start that member\n" +
          "first, or find it with 'litectl member list' and remove it with 'litectl member remove ID'."
        : "Too few members would remain for a quorum. Start the stopped members, or add a member first.",
  ],
  [
    status.Unhealthy.message,
    "A member is down, or has been connected for less than 5 s. To check, run: litectl endpoint health --cluster",
  ],
  [status.LearnerNotReady.message, "The learner is still catching up. Try again shortly."],
  [
    status.BadLeaderTransferee.message,
    "Only a started voting member can become the leader. To check, run: litectl member list",
  ],
  [
    /^no leader endpoint given at /,
    "Include the leader in --endpoints. To find it, run: litectl endpoint status --cluster -w table",
  ],
  [
    /^snapshot must be requested to one selected node/,
    "Select one member with --member NAME, or give a single endpoint in --endpoints.",
  ],
  [/^etcdclient: no available endpoints$/, "--endpoints (or ETCDCTL_ENDPOINTS) is empty."],
  [
    /^dns lookup errors: /,
    "--discovery-srv must be a domain with SRV records. To connect without DNS discovery, use --endpoints.",
  ],
  [
    /Received HTTP status code \d+|received a non-gRPC response/i,
    "The endpoint is not an etcd server. Check --endpoints (or ETCDCTL_ENDPOINTS).",
  ],
  [
    // A healthy etcd lacks litecd's own services. The commands that need them report that in their error.
    /unknown (?:method|service)(?!.*litecdpb\.)/i,
    "The endpoint is a peer port (usually 2380), or the server is too old for this command or is not etcd.\n" +
      "To see the version of a server, run: litectl endpoint status",
  ],
];

const files: readonly Remedy[] = [
  [
    /^(?:stat|open) (.*): no such file or directory$/s,
    ([, file = ""]) => `${file} does not exist (the working directory is ${process.cwd()}).`,
  ],
  [/^invalid database$/, "The file is not a litecd snapshot. To create one, run: litectl snapshot save FILE"],
  [
    /^snapshot missing hash but /,
    (_, { flags }) =>
      "The file is truncated, or is not a snapshot." +
      (flags.includes("skip-hash-check")
        ? "\nA file copied from a data directory has no hash. Add --skip-hash-check to restore it."
        : ""),
  ],
  [/^--mark-compacted required if /, "Use --bump-revision and --mark-compacted together."],
  [
    /^(?:expected sha256|seek .*: invalid argument|read .*: unexpected EOF)/,
    "The file is corrupt or truncated. Save the snapshot again.",
  ],
  [
    /^data-dir .* not empty/,
    "A restore never overwrites data. Choose another --data-dir, or delete this one if a killed restore left it.",
  ],
];

const remedies: readonly Remedy[] = [...usage, ...authentication, ...data, ...cluster, ...files];

/** Returns the hint for an unknown subcommand. `parent` is the command typed before `word`, and `known` lists its subcommands. */
export function unknownCommandHint(word: string, parent: string, known: readonly string[]): string {
  const closest = closestMatch(word, known);
  return `'${parent}' has no command ${JSON.stringify(word)}${closest === undefined ? "" : `; did you mean '${parent} ${closest}'?`}`;
}

function unknownFlagHint(name: string, failed: FailedCommand): string {
  const closest = closestMatch(name, failed.flags);
  return closest === undefined
    ? `Run ${help(failed)} for this command's flags, or 'litectl options' for the global flags.`
    : `Did you mean --${closest}?`;
}

function choiceHint(what: string, typed: string, known: readonly string[]): string {
  const closest = closestMatch(typed, known);
  const suggestion = closest === undefined ? "" : `Did you mean ${closest}? `;
  return `${suggestion}${what[0]?.toUpperCase()}${what.slice(1)} must be ${known.slice(0, -1).join(", ")} or ${known.at(-1)}.`;
}

/** A permission that a command needs, and its key range in the form of a command's arguments. */
interface NeededPermission {
  readonly permission: "read" | "write" | "readwrite";
  readonly keys: readonly string[];
  readonly rangeFlag?: FailedCommand["rangeFlag"];
}

/** Returns the permission that a command needs, or undefined if the command line does not determine a single key range. */
function neededPermission({ path, args, rangeFlag, given }: FailedCommand): NeededPermission | undefined {
  const [first = "", second = ""] = args;
  const isSet = (flag: string): boolean => given?.get(flag) === true;
  const write = isSet("dry-run") ? "read" : isSet("prev-kv") ? "readwrite" : "write";
  const onPrefix = (permission: NeededPermission["permission"], prefix: unknown): NeededPermission => {
    return { permission, keys: [typeof prefix === "string" ? prefix : ""], rangeFlag: "--prefix" };
  };
  switch (path.join(" ")) {
    case "get":
    case "history":
    case "wait":
    case "watch":
      return { permission: "read", keys: args, rangeFlag };
    case "put":
      return { permission: write, keys: [first] };
    case "del":
      return { permission: write, keys: args, rangeFlag };
    case "tree":
      return onPrefix("read", first);
    case "find":
      return onPrefix("read", second + compileGlob(first, "/").start);
    case "export":
      return isSet("auth") ? undefined : onPrefix("read", given?.get("prefix"));
    case "elect":
    case "lock":
      return onPrefix(isSet("listen") ? "read" : "readwrite", `${first}/`);
    default:
      return undefined;
  }
}

const readOrWrite = "lacks read or write permission on one of the keys";
/** Describes the missing permission for commands and groups whose command line does not determine a single key range. */
const lackByCommand: ReadonlyMap<string, string> = new Map([
  ...["apply", "copy", "edit", "import", "move", "revert", "txn"].map((command) => [command, readOrWrite] as const),
  ["export", "lacks read permission on one of the keys"],
  ["diff", "lacks read permission on the compared keys, or the destination's user does"],
  ["make-mirror", "lacks read permission on the keys, or the destination's user lacks read or write permission"],
  ["lease", "lacks permission on a key that is attached to a lease"],
]);

/**
 * Returns the hint for "permission denied". The hint names the user only if `--user` is set, because litectl does not know which user a
 * certificate or token belongs to.
 */
function permissionHint(failed: FailedCommand): string {
  const { path, user, given } = failed;
  const name = user === "" ? undefined : userName(user);
  const who = name === undefined ? "The user identified by the certificate or token" : `User ${JSON.stringify(name)}`;
  const word = shellQuote(name ?? "NAME");
  const inspect = name?.startsWith("-") === true ? `--detail -- ${word}` : `${word} --detail`;
  const inspectHint = `To see the user's permissions, run: litectl user get ${inspect}`;
  const needed = neededPermission(failed);
  if (needed !== undefined) {
    const { permission, keys, rangeFlag } = needed;
    const { text, words } = describeRange(keys, rangeFlag);
    const lack = permission === "readwrite" ? "lacks read or write permission" : `has no ${permission} permission`;
    const onLease = given?.has("lease") === true ? ", or on another key of the lease" : "";
    const grant = `litectl role grant-permission ROLE ${permission} ${words}`;
    return `${who} ${lack} on ${text}${onLease}. As root, run: ${grant}\n${inspectHint}`;
  }
  const lack = lackByCommand.get(path[0] ?? "");
  const forAuth = given?.get("auth") === true ? ", or the root role, which --auth requires" : "";
  if (lack !== undefined) return `${who} ${lack}${forAuth}.\n${inspectHint}`;
  return `${who} has no permission for this command. Cluster-wide operations require the root role.\n${inspectHint}`;
}

/** Returns a command's key range as prose, and as the arguments of `role grant-permission`. */
function describeRange(
  [key = "", end]: readonly string[],
  flag: FailedCommand["rangeFlag"],
): { text: string; words: string } {
  if (key === "") return { text: "the whole keyspace", words: '"" --prefix' };
  const first = shellQuote(key);
  const dashes = key.startsWith("-") || end?.startsWith("-") === true ? "-- " : "";
  if (flag !== undefined) {
    return {
      text: flag === "--prefix" ? `the prefix ${first}` : `the keys from ${first} onward`,
      words: `${flag} ${dashes}${first}`,
    };
  }
  if (end === undefined) return { text: first, words: dashes + first };
  return { text: `the keys from ${first} to ${shellQuote(end)}`, words: `${dashes}${first} ${shellQuote(end)}` };
}

function userName(user: string): string {
  return user.split(":")[0] ?? user;
}

/** Returns the hint for a TLS error, or undefined if `text` is not a known TLS error. */
export function tlsAdvice(text: string): string | undefined {
  if (!text.includes("TLS: ")) return undefined;
  return tlsRemedies.find(([finding]) => finding.test(text))?.[1];
}

const clientCertificateHint = "Set the client certificate with --cert and --key (ETCDCTL_CERT, ETCDCTL_KEY).";
const caHint =
  "Set the trusted CA with --cacert FILE (ETCDCTL_CACERT). For tests only, --insecure-skip-tls-verify skips the check.";

const tlsRemedies: readonly (readonly [finding: RegExp, remedy: string])[] = [
  [/was not issued by a CA in|was not signed with the key of/, caHint],
  [
    /is not valid for .*, only for/,
    "In --endpoints, use a name that the certificate is valid for, or issue a certificate that includes the name you use.",
  ],
  [
    /the server's certificate .* (?:has expired|is not a server certificate|was revoked)|issuer's certificate .* has expired/,
    "The server needs a new certificate. For tests only, --insecure-skip-tls-verify skips the check.",
  ],
  [
    /is not valid yet: check the clocks/,
    "Check the clocks of this machine and of the machine that issued the certificate.",
  ],
  [/the server requires a client certificate/, clientCertificateHint],
  [
    /may require a client certificate/,
    `${clientCertificateHint}\nIf the endpoint is a peer port (usually 2380), use the client port instead.`,
  ],
  [
    /a plaintext \(http:\/\/\) port/,
    "Check that the server is running and uses TLS on this port. Its log lists rejected connections.",
  ],
  [
    /the client certificate /,
    "The server's log gives the reason. Pass a valid certificate with --cert and --key, or store one with 'litectl context set'.",
  ],
  [
    /does not support HTTP\/2/,
    "Check the port in --endpoints (or ETCDCTL_ENDPOINTS). A proxy in front of etcd must support HTTP/2.",
  ],
  [/the server uses TLS/, `Add https:// to the endpoint. ${caHint}`],
  [
    /does not use TLS/,
    "Use http:// in the endpoint, and remove --cacert, --cert, --key and --insecure-transport=false.",
  ],
  [
    /holds no certificate|cannot be read|is not the key of|holds no private key/,
    "A certificate or key file has changed or is not in PEM format. Check --cacert, --cert and --key.",
  ],
];
