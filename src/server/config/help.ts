/**
 * The texts of `litecd --help` and `litecd --version`, and the sample of a config file. The manual page has the same chapters.
 */
import { litecdVersion, memberVersion, serverVersion } from "../../base/versions.js";
import { pathInFile } from "./file.js";
import { type Flag, parseDurationMs } from "./flag-types.js";
import { type FlagName, flagSections } from "./flags.js";

/** The first line is etcd's, because scripts read it. */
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
  const general = term("--version", "Print the version and exit.") + term("--help, -h", "Print this text and exit.");
  return [usage, sections.join("\n") + general, ...chapters.map(describeChapter), describeExamples()].join("\n");
}

const usage = `Usage: litecd [flags]
       litecd gateway start [flags]
       litecd grpc-proxy start [flags]

Starts a member that speaks etcd's API, or with --dev 3 a whole cluster for development.
The gateway and the gRPC proxy stand in front of members, and have a --help of their own.
"man litecd" says the same, "litectl --help" is the client.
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
    case "later":
      return " (no effect yet)";
    case "never":
      return " (ignored)";
  }
}

function describeChapter({ title, text, terms }: Chapter): string {
  const opening = text === "" ? "" : `  ${folded(text, 2)}\n`;
  return `${title}:\n${opening}${terms.map(([name, meaning]) => term(name, meaning)).join("")}`;
}

function describeExamples(): string {
  const lines = examples.map(([what, command]) => `  # ${what}\n  ${command.replaceAll("\n", "\n  ")}\n`);
  return `Examples:\n${lines.join("")}`;
}

function term(name: string, meaning: string): string {
  return `  ${name}\n    ${folded(meaning, 4)}\n`;
}

const columnsMax = 100;

/** Breaks a text into lines that fit a terminal, and indents all but the first. */
function folded(text: string, margin: number): string {
  const lines: string[] = [];
  for (const word of text.split(" ")) {
    const last = lines.at(-1);
    if (last === undefined || margin + last.length + 1 + word.length > columnsMax) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines.join(`\n${" ".repeat(margin)}`);
}

/** A part of the help besides the flags: a heading, a sentence, and terms with their meanings. */
export interface Chapter {
  readonly title: string;
  readonly text: string;
  readonly terms: readonly (readonly [term: string, meaning: string])[];
}

export const chapters: readonly Chapter[] = [
  {
    title: "Environment",
    text:
      "Every flag has a variable: --data-dir is ETCD_DATA_DIR. A flag and its variable must not both be set. " +
      "A config file is used alone: beside it all other flags and variables count for nothing.",
    terms: [
      ["ETCD_CONFIG_FILE", "Names the config file, as --config-file does."],
      [
        "NOTIFY_SOCKET",
        "Set by systemd for Type=notify, and told when the member serves and when it ends. The unit needs NotifyAccess=all.",
      ],
    ],
  },
  {
    title: "Files",
    text: "All of a member is in its --data-dir; only its owner may read it.",
    terms: [
      ["member/raft.db", "The log, and who this member is. With --wal-dir a link to it."],
      ["member/state-N.db", "Keys, leases, users and members: SQLite, to be read with sqlite3 while it runs."],
      ["member/origin.json", "Which data the cluster started from, and whether --force-new-cluster was used."],
      ["fixtures/", "Certificates that --auto-tls and --peer-auto-tls have made."],
      [
        "litecd.conf.yml",
        "A config file with every option and its default: in deploy/, or on Debian in /usr/share/litecd/.",
      ],
    ],
  },
  {
    title: "Signals",
    text: "",
    terms: [
      [
        "SIGTERM, SIGINT",
        "End: hand leadership over, finish the calls under way, close the files. The second one ends at once.",
      ],
    ],
  },
  {
    title: "Exit status",
    text: "The last line on stderr says why.",
    terms: [
      ["0", "Ended after a signal, or because the cluster has removed this member."],
      ["1", "Could not start: a bad config, a port or a data directory in use, no cluster to join."],
      ["2", "The command line could not be read, or --force-new-cluster was refused."],
      ["70", "What is on the disk cannot be trusted. Look at the disk first, then replace this member."],
      ["130, 143", "Ended at once by a second signal."],
      ["141", "Ended in order, because nobody read its stdout or stderr any more, as after `litecd 2>&1 | head`."],
    ],
  },
];

export const examples: readonly (readonly [what: string, command: string])[] = [
  ["A cluster of one", "litecd --data-dir /var/lib/litecd"],
  ["Three members on this machine, to try things out", "litecd --dev 3"],
  ["A proxy for thousands of clients that watch", "litecd grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379"],
  ["Everything from a file", "litecd --config-file /etc/litecd/litecd.conf.yml"],
  [
    "The first of three members; the others say their own names and addresses",
    "litecd --name m1 --data-dir /var/lib/litecd \\\n" +
      "  --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls http://10.0.0.1:2380 \\\n" +
      "  --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls http://10.0.0.1:2379 \\\n" +
      "  --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380",
  ],
];

const preamble = `# Everything that litecd can be told in a file, with its defaults. Take the "#" away from what you change, and from the
# section that it stands in:
#
#   litecd --config-file /etc/litecd/litecd.conf.yml
#
# The file is used alone: beside it flags and ETCD_ variables count for nothing. Durations are whole nanoseconds, as in
# etcd: 5000000000 is 5 s. Text that YAML takes for a number or a boolean, such as 1e3, 0123 and yes, needs quotes.
# This file is generated; "litecd --help" has the same options as flags.
`;

/**
 * A config file with every option that has an effect, each commented out with its default. A line that begins with "# " is prose;
 * every other "#" at the beginning of a line can be taken away.
 */
export function sampleConfig(): string {
  const shown = Object.entries(flagSections).map(([title, rows]) => {
    const section = emptySection();
    for (const [name, flag] of Object.entries<Flag<unknown>>(rows)) {
      const path = flag.effect === "now" ? pathInFile(name as FlagName) : undefined;
      if (path !== undefined) place(section, path.split("."), flag);
    }
    const lines = linesOf(section, "#");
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

function place(section: Section, [name = "", ...rest]: readonly string[], flag: Flag<unknown>): void {
  if (rest.length === 0) {
    section.options.set(name, flag);
    return;
  }
  const inner = section.sections.get(name) ?? emptySection();
  section.sections.set(name, inner);
  place(inner, rest, flag);
}

function linesOf({ options, sections }: Section, margin: string): readonly string[] {
  return [
    ...[...options].map(([name, flag]) => `${margin}${name}: ${defaultOf(flag)}  # ${flag.meaning}`),
    ...[...sections].flatMap(([name, section]) => [`${margin}${name}:`, ...linesOf(section, `${margin}  `)]),
  ];
}

/** The default, as the config file spells it. */
function defaultOf({ argument, defaultText }: Flag<unknown>): string {
  switch (argument) {
    case undefined:
    case "number":
      return defaultText;
    case "duration":
      return String(parseDurationMs(defaultText) * 1e6);
    case "list":
      return `[${defaultText === "" ? "" : defaultText.split(",").map(quoted).join(", ")}]`;
    default:
      // A default that depends on the member's name is shown for the default name.
      return quoted(defaultText.replace("${name}", "default"));
  }
}

function quoted(text: string): string {
  return JSON.stringify(text);
}
