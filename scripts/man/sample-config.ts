/** Generates the sample config file from the server's flag table. */
import { pathInFile } from "../../src/server/config/config-file.js";
import { parseDurationMs } from "../../src/server/config/flag-types.js";
import { type FlagName, flagSections } from "../../src/server/config/flags.js";
import type { Flag } from "../../src/serving/flags.js";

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
    for (const [name, flag] of Object.entries<Flag>(rows)) {
      const path = flag.isIgnored ? undefined : pathInFile(name as FlagName);
      if (path !== undefined) addOption(section, path.split("."), flag);
    }
    const lines = formatSection(section, "#");
    return lines.length === 0 ? "" : `\n# ---- ${title} ----\n${lines.join("\n")}\n`;
  });
  return preamble + shown.join("");
}

interface Section {
  readonly options: Map<string, Flag>;
  readonly sections: Map<string, Section>;
}

function emptySection(): Section {
  return { options: new Map(), sections: new Map() };
}

function addOption(section: Section, [name = "", ...rest]: readonly string[], flag: Flag): void {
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
function formatDefault({ argument, defaultText }: Flag): string {
  switch (argument) {
    case undefined:
    case "number":
      return defaultText;
    case "duration":
      return String(parseDurationMs(defaultText) * 1e6);
    case "list":
      return `[${
        defaultText === ""
          ? ""
          : defaultText
              .split(",")
              .map((item) => JSON.stringify(item))
              .join(", ")
      }]`;
    default:
      // Some defaults contain the member's name. Show them with the default name, "default".
      return JSON.stringify(defaultText.replace("${name}", "default"));
  }
}
