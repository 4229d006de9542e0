/** Output of `litecd --help` and `litecd --version`. The man page is generated from the same sections. */
import { litecdCommit, litecdVersion, memberVersion, serverVersion } from "../../base/versions.js";
import { type FlagTable, formatFlags, formatParagraph, formatTerm, helpEntry } from "../../serving/flags.js";
import { flagSections } from "./flags.js";
import { managedFlagSections } from "./managed-flags.js";

/** Returns the output of `--version`. The first line has etcd's format, because scripts parse that line. */
export function versionText(): string {
  return [
    `etcd Version: ${serverVersion}`,
    `litecd Version: ${litecdVersion}`,
    `Member Version: ${memberVersion}`,
    `Node Version: ${process.version}`,
    `Node OS/Arch: ${process.platform}/${process.arch}`,
    `Git SHA: ${litecdCommit}`,
    "",
  ].join("\n");
}

/** All flags by heading. */
export const documentedFlags: Readonly<Record<string, FlagTable>> = { ...managedFlagSections, ...flagSections };

export function helpText(): string {
  const sections = Object.entries(documentedFlags).map(([title, rows]) => `${title}:\n${formatFlags(rows)}`);
  const general = formatTerm("--version", "Print the version and exit.") + helpEntry;
  return [usage, sections.join("\n") + general, ...chapters.map(describeChapter), describeExamples()].join("\n");
}

const usage = `Usage: litecd [flags]
       litecd init --advertise HOST --data-dir DIR [flags]
       litecd join MEMBER... --token-file FILE --advertise HOST --data-dir DIR [flags]
       litecd gateway start [flags]
       litecd grpc-proxy start [flags]

Starts an etcd-compatible server. With --dev 3, starts a local three-member cluster for development.
init creates a cluster with TLS and authentication, once. join adds a member to that cluster, and
starts any of its members again. MEMBER is the HOST or HOST:PEER-PORT of a member.
The gateway and grpc-proxy commands run proxies in front of a cluster, and have their own --help.
The Helm chart runs the command kubernetes-agent next to each member.
See also "man litecd", and "litectl --help" for the client.
`;

function describeChapter({ title, text, terms }: Chapter): string {
  const opening = text === "" ? "" : formatParagraph(text, 2);
  return `${title}:\n${opening}${terms.map(([name, meaning]) => formatTerm(name, meaning)).join("")}`;
}

function describeExamples(): string {
  const lines = examples.map(([what, command]) => `  # ${what}\n  ${command.replaceAll("\n", "\n  ")}\n`);
  return `Examples:\n${lines.join("")}`;
}

/** A help section other than the flags: a heading, an introduction, and a list of terms with descriptions. */
export interface Chapter {
  readonly title: string;
  readonly text: string;
  readonly terms: readonly (readonly [term: string, meaning: string])[];
}

export const chapters: readonly Chapter[] = [
  {
    title: "Environment",
    text:
      "Every flag has an environment variable, such as ETCD_DATA_DIR for --data-dir. " +
      "The server does not start if ignoring a misspelled or overridden setting would weaken backup, TLS or authentication. " +
      "Setting both a flag and its variable is an error. With a config file, all other flags and variables are ignored, " +
      "except those of init and join, which a config file cannot set.",
    terms: [
      ["ETCD_CONFIG_FILE", "Path of the config file, like --config-file."],
      ["LITECD_JOIN_TOKEN", "The token for litecd join, instead of --token-file."],
      [
        "NOTIFY_SOCKET",
        "Set by systemd for Type=notify services. litecd reports readiness and shutdown on this socket. Requires NotifyAccess=all.",
      ],
    ],
  },
  {
    title: "Files",
    text: "A member stores its data in --data-dir, which should be readable only by its owner.",
    terms: [
      ["member/raft.db", "The Raft log and the member's identity. With --wal-dir, this is a symbolic link."],
      [
        "member/state-N.db",
        "SQLite database of keys, leases, users and members. sqlite3 can read it; see the storage reference.",
      ],
      [
        "member/origin.json",
        "Identifies the data that the cluster started from. Exists only after a snapshot restore or --force-new-cluster, " +
          "and on a member that joined a running cluster.",
      ],
      [
        "member/raft.sentinel",
        "The last durable position of the Raft log and the latest vote. Used at startup to detect that the end of the log was lost.",
      ],
      [
        "member/files.identity, member/files.stamp",
        "File times by which the only voter of a cluster recognizes a copy of its directory, and raises the revision.",
      ],
      [
        "member/entries-lost, member/emptied, member/ahead-of-leader, member/copied",
        "Exists only if the member has lost acknowledged log entries, has entries that the leader lost, or is a copy. The member then refuses to start.",
      ],
      [
        "member/ballast",
        "Reserves up to 64 MiB of disk space. The member deletes this file when the disk is almost full.",
      ],
      ["pki/", "After init or join: the member's key, and the cluster's CAs with their keys. Gives root access."],
      ["volume-size", "With the Helm chart: the size of the volume claim, which limits the default quota."],
      ["join-token, admin.json", "After init: the first join token, and root's certificate for litectl context add."],
      ["fixtures/", "Certificates generated by --auto-tls and --peer-auto-tls."],
      [
        "litecd.conf.yml",
        "Sample config file with every option and its default. Found in deploy/, or in /usr/share/litecd/ on Debian.",
      ],
    ],
  },
  {
    title: "Signals",
    text: "",
    terms: [
      [
        "SIGTERM, SIGINT",
        "Shut down gracefully: transfer leadership, finish calls in flight and close files. " +
          "A second signal exits immediately.",
      ],
      [
        "SIGHUP",
        "Ignored unless a standard stream is a terminal, so that nohup works. Always ignored with --access-log.",
      ],
      ["SIGUSR2", "Toggle a member's debug logging on or off, without a restart."],
    ],
  },
  {
    title: "Exit status",
    text: "The last line on stderr gives the reason for the exit.",
    terms: [
      ["0", "Stopped by a signal, or because this member was removed from the cluster."],
      [
        "1",
        "Failed to start: the config is invalid, a port or the data directory is in use, there is no cluster to join, " +
          "or the join token was refused.",
      ],
      ["2", "Invalid command line, or init or --force-new-cluster was refused."],
      [
        "70",
        "Storage failure, corrupt data or internal error. Check the log and the disk before replacing this member.",
      ],
      ["130, 143", "Stopped immediately by a second SIGINT or SIGTERM."],
      ["141", "Shut down gracefully because stdout or stderr was closed, as in `litecd 2>&1 | head`."],
    ],
  },
];

export const examples: readonly (readonly [what: string, command: string])[] = [
  ["Start a single-member cluster", "litecd --data-dir /var/lib/litecd"],
  ["Create a cluster with TLS and authentication", "litecd init --advertise 10.0.0.1 --data-dir /var/lib/litecd"],
  [
    "Add a member to that cluster, or start it again",
    "litecd join 10.0.0.1 --token-file token --advertise 10.0.0.2 --data-dir /var/lib/litecd",
  ],
  ["Start a local three-member cluster for development", "litecd --dev 3"],
  ["Start a proxy for thousands of watch clients", "litecd grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379"],
  ["Read all settings from a file", "litecd --config-file /etc/litecd/litecd.conf.yml"],
  [
    "With etcd's flags, start the first of three members; the others use their own addresses",
    "litecd --name m1 --data-dir /var/lib/litecd \\\n" +
      "  --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls http://10.0.0.1:2380 \\\n" +
      "  --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://10.0.0.1:2379 \\\n" +
      "  --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380",
  ],
];
