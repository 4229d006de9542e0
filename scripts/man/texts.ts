/** Text that the man pages and the Markdown reference share, and that no `--help` prints. */

import { environmentName } from "../../src/cli/command-line/flags.js";
import { ExitCode } from "../../src/cli/failure.js";

export type Term = readonly [name: string, meaning: string];

export const litecdDescription = `
litecd runs one member of a replicated key-value store with the etcd v3 API. It uses Raft for consensus and SQLite for storage. It
accepts etcd's flags, and etcd v3 clients work with it unchanged.

A flag marked "ignored" configures a part of etcd that litecd does not have.`;

export const litectlDescription = `
litectl reads, writes and watches the keys of an etcd or litecd cluster, and administers the cluster. It has etcdctl's command lines,
output and exit codes, so scripts for etcdctl work unchanged.

Flags can come before or after the command and its arguments. Everything after -- is an argument. A command can be abbreviated to any
unambiguous prefix. Results go to stdout and everything else to stderr. Control characters are escaped on a terminal; pipes and files
get the exact bytes.`;

export const environmentRule =
  `Each of etcdctl's global flags has an environment variable: ${environmentName("endpoints")} for --endpoints, ` +
  `${environmentName("write-out")} for --write-out, and so on. Setting both a flag and its variable is an error.`;

export const environmentVariables: readonly Term[] = [
  ["ETCDCTL_WATCH_KEY, ETCDCTL_WATCH_RANGE_END", "Key and range end for watch."],
  ["LITECTL_CLIENT_NAME", "Name of the calling script in the list of clients and in the access log."],
  ["LITECTL_COMPLETION_TIMEOUT", "Timeout for the requests of shell completion, such as 1s; 0 disables them."],
  ["LITECTL_CONTEXT", "Context to use if no flag or variable sets the endpoints."],
];

const exitMeanings: Readonly<Record<keyof typeof ExitCode, string>> = {
  Success: "Success, including a get that finds no key.",
  Error: "A server error, a timeout, or a command line that cannot be parsed.",
  BadConnection: "No endpoint is available, authentication failed, or a lease lookup failed.",
  InvalidInput: "Invalid input on stdin or in a file.",
  BadFeature: "Unsupported value or output format.",
  Interrupted: "The server cancelled a watch, or a snapshot could not be saved.",
  LockBusy: "'lock --wait' did not get the lock in time.",
  TimedOut: "The condition of 'wait' was not met in time.",
  BadArguments: "Invalid arguments, or unusable TLS files.",
  BrokenPipe: "The reader of the output closed the pipe.",
};

export const exitCodes: readonly Term[] = Object.entries(ExitCode).map(([name, code]) => [
  String(code),
  exitMeanings[name as keyof typeof ExitCode],
]);
