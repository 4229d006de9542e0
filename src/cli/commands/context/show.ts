/** `context show`: prints the settings of a context. etcdctl has no such command. */
import * as Args from "@oclif/core/args";
import type { Context } from "../../../admin/connection/contexts.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { globalFlags } from "../../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../../failure.js";
import { resolveSettings } from "../../session/resolve-settings.js";

export default class ContextShow extends BaseCommand<typeof ContextShow> {
  static override summary = "Shows the settings of a context";
  static override description =
    "Shows the given context, or the active one. The exit code is 1 if no context is active.\n\n" +
    "-w json prints {name, endpoints, cacert, cert, key, user, password_command, protected}; unset fields are omitted.";
  static override examples = ["litectl context show", "litectl context show prod -w json"];
  static override args = { context: Args.string() };

  protected async execute({ args }: Call<typeof ContextShow>): Promise<void> {
    if (args.length > 1) throw badArguments("'context show' takes at most one argument: the context name");
    const printer = await this.reportPrinter();
    const { name, ...context } = await this.selectContext(args[0]);
    const { passwordCommand, protected: isProtected = false, ...connection } = context;
    const data = { name, ...connection, password_command: passwordCommand, protected: isProtected };
    const lines = Object.entries({
      ...data,
      endpoints: context.endpoints.join(","),
      password_command: passwordCommand?.join(" "),
    })
      .filter(([, value]) => value !== undefined)
      .map(([what, value]) => `${what.replace("_", " ")}: ${String(value)}\n`);
    await printer.write({ kind: "report", text: lines.join(""), data });
  }

  /** Returns the named context, or else the active one. Throws Failure (exit code 1) if none is active. */
  private async selectContext(named: string | undefined): Promise<Context & { readonly name: string }> {
    const { getContext, readContexts } = await import("../../../admin/connection/contexts.js");
    if (named !== undefined) return { name: named, ...getContext(named, readContexts()) };
    const { context } = await resolveSettings(this.given, globalFlags);
    if (context !== undefined) return context;
    throw new Failure(ExitCode.Error, "no context is active: list the contexts with 'litectl context list'");
  }
}
