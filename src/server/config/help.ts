/** Output of `litecd --help` and `litecd --version`, and the sample config file. The man page is generated from the same sections. */
import { litecdVersion, memberVersion, serverVersion } from "../../base/versions.js";
import { pathInFile } from "./config-file.js";
import { type Flag, parseDurationMs } from "./flag-types.js";
import { type FlagName, flagSections } from "./flags.js";

/** Returns the output of `--version`. The first line has etcd's format, because scripts parse that line. */
export function versionText(): string {
  return [
    `etcd Version: ${serverVersion}`,
    `litecd Version: ${litecdVersion}`,
    `Member Version: ${memberVersion}`,
    `Node Version: ${process.version}`,
    `Node OS/Arch: ${process.platform}/${process.arch}`,
    "",
  ].join("\n");
}

export function helpText(): string {
  const sections = Object.entries(flagSections).map(
    ([title, rows]) => `${title}:\n${Object.entries<Flag<unknown>>(rows).map(describeFlag).join("")}`,
  );
  const general = term("--version", "Print the version and exit.") + term("--help, -h", "Print this help and exit.");
  return [usage, sections.join("\n") + general, ...chapters.map(describeChapter), describeExamples()].join("\n");
}

const usage = `Usage: litecd [flags]
       litecd gateway start [flags]
       litecd grpc-proxy start [flags]

Starts an etcd-compatible server. With --dev 3, starts a local three-member cluster for development.
The gateway and grpc-proxy commands run proxies in front of a cluster, and have their own --help.
See also "man litecd", and "litectl --help" for the client.
`;

function describeFlag([name, flag]: readonly [string, Flag<unknown>]): string {
  const initial = flag.defaultText === "" ? "" : ` Default: ${flag.defaultText}`;
  return term(`--${name}${argumentNote(flag)}`, `${flag.meaning}${initial}${effectNote(flag)}`);
}

function argumentNote({ argument, bareText }: Flag<unknown>): string {
  if (argument === undefined) return "[=false]";
  return bareText === undefined ? ` <${argument}>` : ` [<${argument}>]`;
}

function effectNote(flag: Flag<unknown>): string {
  switch (flag.effect) {
    case "now":
      return "";
    case "never":
      return " (ignored)";
  }
}

function describeChapter({ title, text, terms }: Chapter): string {
  const opening = text === "" ? "" : `  ${wrapText(text, 2)}\n`;
  return `${title}:\n${opening}${terms.map(([name, meaning]) => term(name, meaning)).join("")}`;
}

function describeExamples(): string {
  const lines = examples.map(([what, command]) => `  # ${what}\n  ${command.replaceAll("\n", "\n  ")}\n`);
  return `Examples:\n${lines.join("")}`;
}

function term(name: string, meaning: string): string {
  return `  ${name}\n    ${wrapText(meaning, 4)}\n`;
}

const columnsMax = 100;

/** Wraps text to `columnsMax` columns, and indents all lines except the first. */
function wrapText(text: string, margin: number): string {
  const lines: string[] = [];
  for (const word of text.split(" ")) {
    const last = lines.at(-1);
    if (last === undefined || margin + last.length + 1 + word.length > columnsMax) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines.join(`\n${" ".repeat(margin)}`);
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
      "Setting both a flag and its variable is an error. With a config file, all other flags and variables are ignored.",
    terms: [
      ["ETCD_CONFIG_FILE", "Path of the config file, like --config-file."],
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
        "SQLite database of keys, leases, users and members. sqlite3 can read it while the member runs.",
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
        "member/ballast",
        "Reserves up to 64 MiB of disk space. The member deletes this file when the disk is almost full.",
      ],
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
        "Failed to start: the config is invalid, a port or the data directory is in use, or there is no cluster to join.",
      ],
      ["2", "Invalid command line, or --force-new-cluster was refused."],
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
  ["Start a local three-member cluster for development", "litecd --dev 3"],
  ["Start a proxy for thousands of watch clients", "litecd grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379"],
  ["Read all settings from a file", "litecd --config-file /etc/litecd/litecd.conf.yml"],
  [
    "Start the first of three members; the others use their own names and addresses",
    "litecd --name m1 --data-dir /var/lib/litecd \\\n" +
      "  --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls http://10.0.0.1:2380 \\\n" +
      "  --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://10.0.0.1:2379 \\\n" +
      "  --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380",
  ],
];

const preamble = `# All options of the litecd config file, with their defaults. To change an option, remove the "#" from its line and from
# the section that contains it. Then run:
#
#   litecd --config-file /etc/litecd/litecd.conf.yml
#
# With a config file, flags and ETCD_ variables are ignored. Durations are integers in nanoseconds, as in etcd:
# 5000000000 is 5 s. Quote strings that YAML would read as a number or a boolean, such as 1e3, 0123 and yes.
# This file is generated. "litecd --help" lists the same options as flags.
`;

/**
 * Returns the sample config file. It lists every option that has an effect, commented out and set to its default. Lines that start with "#"
 * and a single space are explanations. On the other lines, removing the "#" enables the option.
 */
export function sampleConfig(): string {
  const shown = Object.entries(flagSections).map(([title, rows]) => {
    const section = emptySection();
    for (const [name, flag] of Object.entries<Flag<unknown>>(rows)) {
      const path = flag.effect === "now" ? pathInFile(name as FlagName) : undefined;
      if (path !== undefined) addOption(section, path.split("."), flag);
    }
    const lines = formatSection(section, "#");
    return lines.length === 0 ? "" : `\n# ---- ${title} ----\n${lines.join("\n")}\n`;
  });
  return preamble + shown.join("");
}

interface Section {
  readonly options: Map<string, Flag<unknown>>;
  readonly sections: Map<string, Section>;
}

function emptySection(): Section {
  return { options: new Map(), sections: new Map() };
}

function addOption(section: Section, [name = "", ...rest]: readonly string[], flag: Flag<unknown>): void {
  if (rest.length === 0) {
    section.options.set(name, flag);
    return;
  }
  const inner = section.sections.get(name) ?? emptySection();
  section.sections.set(name, inner);
  addOption(inner, rest, flag);
}

function formatSection({ options, sections }: Section, margin: string): readonly string[] {
  return [
    ...[...options].map(([name, flag]) => `${margin}${name}: ${formatDefault(flag)}  # ${flag.meaning}`),
    ...[...sections].flatMap(([name, section]) => [`${margin}${name}:`, ...formatSection(section, `${margin}  `)]),
  ];
}

/** Returns the flag's default in config file syntax. */
function formatDefault({ argument, defaultText }: Flag<unknown>): string {
  switch (argument) {
    case undefined:
    case "number":
      return defaultText;
    case "duration":
      return String(parseDurationMs(defaultText) * 1e6);
    case "list":
      return `[${defaultText === "" ? "" : defaultText.split(",").map(quoted).join(", ")}]`;
    default:
      // Some defaults contain the member's name. Show them with the default name, "default".
      return quoted(defaultText.replace("${name}", "default"));
  }
}

function quoted(text: string): string {
  return JSON.stringify(text);
}
