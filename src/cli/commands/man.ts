/** `man`: shows or installs the bundled manual pages. etcdctl has no such command. */

import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { utf8Path } from "../../base/files/file-names.js";
import { openFailure } from "../../base/go/system-errors.js";
import { packageFolder } from "../../base/package-folder.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import { withSignalsIgnored } from "../../base/signals.js";
import { closestMatch } from "../../base/text/did-you-mean.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { runCommand } from "../terminal/run-command.js";
import { writeOut } from "../terminal/streams.js";

export default class Man extends BaseCommand<typeof Man> {
  static override summary = "Shows a manual page, or installs all of them";
  static override description =
    "Shows a command's manual page using 'man'. Without a command, shows litectl's page. 'litectl man litecd' shows the\n" +
    "server's page. With --to, installs all pages instead.";
  static override examples = ["litectl man snapshot save", "sudo litectl man --to /usr/local/share/man"];
  static override args = { command: Args.string() };
  static override flags = {
    to: Flags.string({ summary: "install all pages under this man directory", default: "" }),
  };

  protected async execute({ args, flags: { to } }: Call<typeof Man>): Promise<void> {
    const pages = join(packageFolder(), "man");
    const known = this.config.topics.map(({ name }) => name.replaceAll(":", " "));
    if (to === "") return show(pages, args, known);
    if (args.length > 0)
      throw badArguments("--to installs all manual pages, so it cannot be combined with a command name");
    await install(pages, utf8Path(to));
  }
}

async function show(pages: string, words: readonly string[], known: readonly string[]): Promise<void> {
  const page = words.length === 1 && words[0] === "litecd" ? "litecd.8" : `${["litectl", ...words].join("-")}.1`;
  if (!(await readdir(pages)).includes(page)) {
    const typed = words.join(" ");
    const closest = closestMatch(typed, [...known, "litecd"]);
    const suggestion = closest === undefined ? "" : ` (did you mean '${closest}'?)`;
    throw badArguments(`no manual page for '${typed}': list the commands with 'litectl help'${suggestion}`);
  }
  // Copy the page to a temporary file. The page may be embedded in the standalone binary, where `man` cannot read it.
  const directory = await mkdtemp(join(tmpdir(), "litectl-man-"));
  try {
    const path = join(directory, page);
    await writeFile(path, await readFile(join(pages, page)));
    const ending = await withSignalsIgnored(() => runCommand(["man", path], exactEnvironment(), "inherit"));
    if (ending.kind === "notStarted") {
      const advice = `use '${["litectl", ...words].join(" ")} --help' instead`;
      throw new Failure(ExitCode.Error, `${ending.text}: ${advice}`);
    }
    if (ending.kind === "failed") throw new Failure(ExitCode.Error, `man: ${ending.text}`);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

async function install(pages: string, directory: string): Promise<void> {
  const names = await readdir(pages);
  try {
    for (const name of names) {
      const section = join(directory, `man${extname(name).slice(1)}`);
      await mkdir(section, { recursive: true });
      await writeFile(join(section, name), await readFile(join(pages, name)));
    }
  } catch (error) {
    throw new Failure(ExitCode.Error, openFailure(directory, error), { cause: error });
  }
  await writeOut(`${names.length} pages written to ${directory}\n`);
}
