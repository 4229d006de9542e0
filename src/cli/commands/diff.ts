/** `diff`: compares the keys of two clusters, or of two revisions of one cluster. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { Comparison, ComparisonState } from "../../admin/keys/compare-keys.js";
import { formatCount } from "../../base/format-numbers.js";
import { BaseCommand, type Call, toErrorExitCode } from "../base-command.js";
import { atFlag, integer } from "../command-line/flags.js";
import { badArguments, ExitCode, quietFailure } from "../failure.js";
import type { Session } from "../session/session.js";
import { escapeToOneLine } from "../terminal/control-characters.js";
import { ProgressLine, ProgressMeter } from "../terminal/progress-line.js";
import {
  createComparison,
  destinationAddress,
  destinationFlags,
  moveFlags,
  openDestination,
  parseKeyMove,
} from "../transfer/destination.js";

export default class DiffCommand extends BaseCommand<typeof DiffCommand> {
  static override summary = "Compares the keys of two clusters, or of two revisions of one cluster";
  static override description =
    'Lists every key that differs: "-" if missing at the destination, "+" if only there, "~" if the value differs.\n' +
    "The exit code is 0 if there are no differences, 1 if there are some, and 2 or more on error.\n" +
    "Each side is read at a single revision, so concurrent writes may show up as differences.\n" +
    "With --at or --rev and no destination, compares the cluster's past state with its current state.";
  static override isDestructive = false;
  static override examples = [
    "litectl diff --endpoints 10.0.0.7:2379 127.0.0.1:2379",
    "litectl diff --at 14:00 --prefix config/",
  ];
  static override args = { destination: Args.string() };
  static override flags = {
    at: atFlag,
    ...destinationFlags,
    ...moveFlags,
    leases: Flags.boolean({ summary: "also compare lease IDs" }),
    prefix: Flags.string({ summary: "compare only keys with this prefix", default: "" }),
    rev: integer({ summary: "read the source at this revision; 0 is the latest" }),
  };

  private isDifferent = false;

  override async run(): Promise<void> {
    try {
      await super.run();
    } catch (error) {
      throw await toErrorExitCode(error);
    }
    if (this.isDifferent) throw quietFailure(ExitCode.Error);
  }

  protected async execute({ args, flags: values }: Call<typeof DiffCommand>): Promise<void> {
    const isHistorical = values.at !== "" || values.rev !== 0n;
    const hasDestination = args.length > 0 || values["dest-context"] !== "" || !isHistorical;
    const missing =
      "'diff' needs either one destination argument, or --at or --rev to compare with an earlier revision";
    if (args.length > 1) throw badArguments(missing);
    const address = hasDestination ? destinationAddress(args[0], values, missing) : undefined;
    const move = parseKeyMove(values);
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at });
    await using source = await this.connect("difference");
    await using other = hasDestination ? await openDestination(source, address, values) : undefined;
    const plan = { ...move, withLeases: values.leases, revision: await resolveRevision(source) };
    const { comparisonReaders } = await import("../session/readable-keys.js");
    const readers = await comparisonReaders(source, other ?? source, move);
    const diff = await createComparison(source, other ?? source, plan, readers);
    await report(source, diff);
    const { state } = diff;
    await source.print({ kind: "summary", message: formatSummary(state), counts: { ...state } });
    this.isDifferent = state.missing + state.surplus + state.changed > 0;
  }
}

/** Prints the differences as they are found, and shows progress on a terminal. */
async function report(session: Session, diff: Comparison): Promise<void> {
  const meter = new ProgressMeter(String);
  using progress = new ProgressLine(() => {
    return `comparing keys: ${meter.text({ done: comparedKeys(diff.state), total: undefined })}`;
  });
  for await (const differences of diff.run()) {
    if (differences.length > 0) progress.clear();
    for (const { difference, key } of differences) {
      const isEscaped = session.isHumanReadable && !session.values.hex;
      await session.print({ kind: "difference", difference, key: isEscaped ? Buffer.from(escapeToOneLine(key)) : key });
    }
  }
}

function comparedKeys({ same, missing, surplus, changed }: ComparisonState): number {
  return same + missing + surplus + changed;
}

function formatSummary(state: ComparisonState): string {
  const { same, missing, surplus, changed } = state;
  if (comparedKeys(state) === same) return `${formatCount(same, "key")} compared, all identical`;
  const parts = [`${missing} missing`, `${surplus} surplus`, `${changed} changed`];
  return `${formatCount(comparedKeys(state), "key")} compared: ${same} identical, ${parts.join(", ")}`;
}
