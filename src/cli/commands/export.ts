/** `export`: writes the keys at one revision as JSON Lines, for `import` into another cluster. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { ExportState } from "../../admin/transfer/export.js";
import { isStandardOutput } from "../../base/file-names.js";
import { formatCount } from "../../base/format-numbers.js";
import { byteTextToBytes } from "../../base/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { atFlag, type FlagValues, integer } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { ProgressLine, ProgressMeter } from "../terminal/progress-line.js";
import { writeOut } from "../terminal/streams.js";

export default class ExportCommand extends BaseCommand<typeof ExportCommand> {
  static override summary = "Exports keys and their leases as JSON Lines";
  static override description =
    "Writes all keys, or those with a prefix, to the file or to stdout (-). The keys are read at a single revision.\n" +
    "Each line is a JSON object. The last line is a hash of the other lines, so that 'import' can detect edits.\n" +
    "The file appears only when complete, and only its owner can read it. Output to a pipe is streamed.";
  static override isDestructive = false;
  static override examples = [
    "litectl export backup.jsonl",
    "litectl export --prefix /config/ | jq -r 'select(.key) | .key'",
  ];
  static override args = { filename: Args.string() };
  static override flags = {
    at: atFlag,
    auth: Flags.boolean({ summary: "also export users and roles, without passwords" }),
    prefix: Flags.string({ summary: "export only keys with this prefix", default: "" }),
    rev: integer({ summary: "export the keys as of this revision" }),
    times: Flags.boolean({
      summary: "also export when and by whom each key was last written; needs litectl 1.0 or later to import",
    }),
  };

  protected async execute({ args, flags: values }: Call<typeof ExportCommand>): Promise<void> {
    const [path] = args;
    if (args.length > 1) throw badArguments("'export' takes at most one file name");
    if (values.rev < 0n) throw badArguments("--rev must not be negative");
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using session = await this.connect("summary");
    const plan = { ...values, rev: await resolveRevision(session) };
    if (path === undefined || isStandardOutput(path)) {
      await run(session, plan, { sink: writeOut, onSignal: "dies" });
      return;
    }
    const { writeLines } = await import("../transfer/export.js");
    const state = await writeLines(path, (sink) => run(session, plan, { sink, onSignal: "ends-itself" }));
    const { keys, leases, revision } = state;
    const message = `Exported ${formatCount(keys, "key")} and ${formatCount(leases, "lease")} at revision ${revision} to ${path}`;
    await session.print({ kind: "summary", message, counts: { keys, leases, revision } });
  }
}

/** Writes the export to `sink`, and shows progress on a terminal. */
async function run(
  session: Session,
  { auth, prefix, rev, times }: FlagValues<typeof ExportCommand.flags>,
  { sink, onSignal }: { sink: (lines: string) => Promise<void>; onSignal: "dies" | "ends-itself" },
): Promise<ExportState> {
  const { Export } = await import("../../admin/transfer/export.js");
  const { readerForPrefix } = await import("../session/readable-keys.js");
  const reader = await readerForPrefix(session, byteTextToBytes(prefix));
  const lines = new Export(
    session,
    reader,
    { prefix: byteTextToBytes(prefix), revision: rev, withAuth: auth, withTimes: times },
    sink,
  );
  const meter = new ProgressMeter(String);
  const progress = (): string => `exporting keys: ${meter.text({ done: lines.state.keys, total: lines.state.total })}`;
  await ProgressLine.during(progress, () => lines.run(), onSignal);
  return lines.state;
}
