/** `context set`: changes the settings of a context. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import {
  buildContext,
  contextOwnFlags,
  recordClusterIdentity,
  unreachableNotice,
} from "../../context/context-flags.js";
import { isStderrInteractive, writeError } from "../../terminal/streams.js";

export default class ContextSet extends BaseCommand<typeof ContextSet> {
  static override summary = "Changes the settings of a context";
  static override description =
    "Takes the flags of 'context add' and changes only the given settings. An empty value clears a setting. Setting\n" +
    "--user clears the previous --password-command. --from replaces the certificates and the key, and keeps the endpoints.\n\n" +
    '-w json prints {context, outcome: "set"}.';
  static override examples = [
    "litectl context set prod --endpoints https://10.1.0.7:2379,https://10.1.0.8:2379",
    "litectl cert issue root --bundle - | litectl context set prod --from -",
    "litectl context set staging --protected=false --cacert ''",
  ];
  static override args = { context: Args.string({ required: true }) };
  static override flags = contextOwnFlags;

  protected async execute({ args }: Call<typeof ContextSet>): Promise<void> {
    const name = singleArgument(args, "'context set' takes one argument: the context name");
    const printer = await this.reportPrinter();
    const { getContext, readContexts } = await import("../../../admin/connection/contexts.js");
    const { changeContextsAndFiles } = await import("../../../admin/credentials/context-files.js");
    const { checkUnchanged, contextFromBundle } = await import("../../context/context-bundle.js");
    const before = getContext(name, readContexts());
    using imported = this.given.has("from")
      ? await contextFromBundle(this.given, { before, findsEndpoints: false })
      : undefined;
    const context = imported?.context ?? (await buildContext(this.given, before));
    await changeContextsAndFiles((known) => {
      checkUnchanged(name, known, before);
      return { ...known, contexts: { ...known.contexts, [name]: context } };
    });
    if (imported?.warning !== undefined) await writeError(imported.warning);
    const isKnown = await recordClusterIdentity(name, context);
    await printer.write({ kind: "report", text: `Context ${name} set\n`, data: { context: name, outcome: "set" } });
    if (!isKnown && isStderrInteractive()) await writeError(unreachableNotice);
  }
}
