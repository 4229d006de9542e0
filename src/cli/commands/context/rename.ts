/** `context rename`: renames a context. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { checkContextName } from "../../context/context-flags.js";
import { badArguments } from "../../failure.js";

export default class ContextRename extends BaseCommand<typeof ContextRename> {
  static override summary = "Renames a context";
  static override description =
    'Renames a context. If it was the default, it stays the default.\n\n-w json prints {context, outcome: "renamed"}.';
  static override args = { context: Args.string({ required: true }), name: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof ContextRename>): Promise<void> {
    const [from, to] = args;
    if (from === undefined || to === undefined || args.length !== 2) {
      throw badArguments("'context rename' takes two arguments: the old name and the new name");
    }
    checkContextName(to);
    const printer = await this.reportPrinter();
    const { changeContexts, getContext } = await import("../../../admin/connection/contexts.js");
    await changeContexts(({ contexts, current }) => {
      const context = getContext(from, { contexts });
      if (Object.hasOwn(contexts, to)) throw badArguments(`context ${to} already exists`);
      const { [from]: _, ...others } = contexts;
      const defaultName = current === from ? to : current;
      return { ...(defaultName === undefined ? {} : { current: defaultName }), contexts: { ...others, [to]: context } };
    });
    const { renameCluster } = await import("../../../admin/connection/protected-clusters.js");
    await renameCluster(from, to);
    const data = { context: to, outcome: "renamed" };
    await printer.write({ kind: "report", text: `Context ${from} renamed to ${to}\n`, data });
  }
}
