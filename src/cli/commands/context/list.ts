/** `context list`: lists the contexts and marks the active one. */

import { type Context, readContexts } from "../../../admin/connection/contexts.js";
import { OperationError } from "../../../admin/operation-error.js";
import { BaseCommand } from "../../base-command.js";
import { globalFlags } from "../../command-line/flags.js";
import { resolveSettings } from "../../session/resolve-settings.js";
import { isStderrInteractive, writeError } from "../../terminal/streams.js";

/** One entry of the list. */
interface ContextEntry {
  readonly name: string;
  readonly isUsed: boolean;
  readonly context: Context;
}

export default class ContextList extends BaseCommand<typeof ContextList> {
  static override strict = true;
  static override summary = "Lists the contexts";
  static override description =
    "Lists the contexts and marks the active one with *.\n\n" +
    'With -w json: {"contexts":[{"name":…,"used":true|false,"endpoints":[…],"user":…,"protected":true|false}]}.';

  protected async execute(): Promise<void> {
    const { contexts, current } = readContexts();
    const { used, remark } = await this.activeContext(current);
    const printer = await this.reportPrinter();
    const entries = Object.entries(contexts)
      .toSorted(([left], [right]) => (left < right ? -1 : 1))
      .map(([name, context]): ContextEntry => ({ name, isUsed: name === used, context }));
    const data = { contexts: entries.map(toJson) };
    await printer.write({ kind: "report", text: formatList(entries), data, ...toTable(entries) });
    if (!isStderrInteractive()) return;
    if (entries.length === 0)
      await writeError("No contexts yet. To learn how to add one, run: litectl help context add");
    else if (remark !== undefined) await writeError(remark);
  }

  /** Returns the active context, or a remark that explains why the default context is not in use. */
  private async activeContext(defaultName: string | undefined): Promise<{ used?: string; remark?: string }> {
    try {
      const { context } = await resolveSettings(this.given, globalFlags);
      if (context !== undefined) return { used: context.name };
      return defaultName === undefined
        ? {}
        : { remark: "No context is active, because a flag or ETCDCTL_ENDPOINTS selects the cluster." };
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      return { remark: `No context is active: ${error.message}` };
    }
  }
}

function formatList(entries: readonly ContextEntry[]): string {
  const width = Math.max(...entries.map(({ name }) => name.length));
  return entries
    .map(({ name, isUsed, context }) => {
      const user = context.user === undefined ? "" : `  as ${context.user}`;
      const mark = context.protected === true ? "  protected" : "";
      return `${isUsed ? "*" : " "} ${name.padEnd(width)}  ${context.endpoints.join(",")}${user}${mark}\n`;
    })
    .join("");
}

function toJson({ name, isUsed, context }: ContextEntry) {
  const { endpoints, user, protected: isProtected = false } = context;
  return { name, used: isUsed, endpoints, ...(user === undefined ? {} : { user }), protected: isProtected };
}

function toTable(entries: readonly ContextEntry[]) {
  const rows = entries.map(({ name, isUsed, context: { endpoints, user = "", protected: isProtected = false } }) => {
    return [name, String(isUsed), endpoints.join(","), user, String(isProtected)];
  });
  return { table: { columns: ["NAME", "USED", "ENDPOINTS", "USER", "PROTECTED"], rows } };
}
