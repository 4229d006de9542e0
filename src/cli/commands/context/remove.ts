/** `context remove`: deletes a context. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { recordClusterIdentity } from "../../context/context-flags.js";

export default class ContextRemove extends BaseCommand<typeof ContextRemove> {
  static override summary = "Removes a context";
  static override description =
    'Removes a context, and the certificates and key that were stored for it from a bundle.\n\n-w json prints {context, outcome: "removed"}.';
  static override args = { context: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof ContextRemove>): Promise<void> {
    const name = singleArgument(args, "'context remove' takes one argument: the context name");
    const printer = await this.reportPrinter();
    const { getContext } = await import("../../../admin/connection/contexts.js");
    const { changeContextsAndFiles } = await import("../../../admin/credentials/context-files.js");
    await changeContextsAndFiles(({ contexts, current }) => {
      getContext(name, { contexts });
      const { [name]: _, ...others } = contexts;
      return { ...(current === undefined || current === name ? {} : { current }), contexts: others };
    });
    await recordClusterIdentity(name, undefined);
    const data = { context: name, outcome: "removed" };
    await printer.write({ kind: "report", text: `Context ${name} removed\n`, data });
  }
}
