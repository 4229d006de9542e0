/** `context use`: sets the default context. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { globalFlags } from "../../command-line/flags.js";
import { resolveSettings } from "../../session/resolve-settings.js";
import { isStderrInteractive, writeError } from "../../terminal/streams.js";

export default class ContextUse extends BaseCommand<typeof ContextUse> {
  static override summary = "Sets the default context";
  static override description =
    "Later commands use this context, unless --endpoints, --context, ETCDCTL_ENDPOINTS or LITECTL_CONTEXT selects\n" +
    "another cluster. An empty name clears the default.\n\n" +
    '-w json prints {context, outcome: "used"}.';
  static override examples = ["litectl context use prod", "litectl context use ''"];
  static override args = { context: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof ContextUse>): Promise<void> {
    const name = singleArgument(args, "'context use' takes one argument: the context name");
    const printer = await this.reportPrinter();
    const print = (text: string): Promise<void> => {
      return printer.write({ kind: "report", text, data: { context: name, outcome: "used" } });
    };
    const { changeContexts, getContext, readContexts } = await import("../../../admin/connection/contexts.js");
    if (name === "") {
      await changeContexts(({ contexts }) => ({ contexts }));
      return print("Default context cleared\n");
    }
    const { endpoints } = getContext(name, readContexts());
    await changeContexts((known) => {
      getContext(name, known);
      return { ...known, current: name };
    });
    await print(`Using context ${name}: ${endpoints.join(",")}\n`);
    if (!isStderrInteractive()) return;
    const { context } = await resolveSettings(this.given, globalFlags);
    if (context?.name === name) return;
    await writeError("Note: a flag, LITECTL_CONTEXT or ETCDCTL_ENDPOINTS currently overrides the default context.");
  }
}
