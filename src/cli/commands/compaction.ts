/** `compaction`: drops the history before a revision. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { parseInteger } from "../../base/go/go-formats.js";
import { BaseCommand, type Call } from "../base-command.js";
import { singleArgument } from "../command-line/argument-checks.js";
import { ExitCode, Failure } from "../failure.js";
import { writeOut } from "../terminal/streams.js";

export default class Compaction extends BaseCommand<typeof Compaction> {
  static override summary = "Compacts the event history in etcd";
  static override category = "keyValue";
  static override examples = ["litectl compaction 1000 --physical"];
  static override args = { revision: Args.string({ required: true }) };
  static override flags = {
    physical: Flags.boolean({ summary: "wait until the old revisions are physically removed" }),
  };

  protected async execute({ args, flags: { physical } }: Call<typeof Compaction>): Promise<void> {
    const revision = parseRevision(singleArgument(args, "compaction command needs 1 argument"));
    await using session = await this.connect();
    await session.raw.kv.compact({ revision, physical }, session.deadline());
    await writeOut(`compacted revision ${revision}\n`);
  }
}

/** Parses the revision. An invalid revision exits with code 1, whereas other invalid arguments exit with 128. */
function parseRevision(text: string): bigint {
  return parseInteger(text, { base: 10, sign: "signed" }, (problem) => new Failure(ExitCode.Error, problem));
}
