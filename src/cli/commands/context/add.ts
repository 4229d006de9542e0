/** `context add`: saves endpoints, certificates and a user under a name. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import {
  buildContext,
  checkContextName,
  contextOwnFlags,
  recordClusterIdentity,
  unreachableNotice,
} from "../../context/context-flags.js";
import { badArguments } from "../../failure.js";
import { isStderrInteractive, writeError } from "../../terminal/streams.js";

export default class ContextAdd extends BaseCommand<typeof ContextAdd> {
  static override summary = "Saves connection settings under a name";
  static override description =
    "Saves --endpoints, --cacert, --cert, --key and --user under a name, in a file that only you can read. Select the\n" +
    "context with --context or LITECTL_CONTEXT, or make it the default with 'context use'.\n\n" +
    "--from takes the endpoints and certificates from a bundle: the admin.json of 'litecd init', or a file from 'cert issue\n" +
    "--bundle'. litectl stores its own copy of the certificates and the key, and asks the cluster for the addresses of all\n" +
    "voters, unless --endpoints is set. Run the command again to update the addresses, or to store a newer bundle of the\n" +
    "same cluster and user.\n\n" +
    "Passwords are not stored. litectl prompts for the password, or reads the first line that --password-command prints.\n" +
    "That command runs without a shell, so use sh -c '...' for pipes and variables.\n\n" +
    "With --protected, you must type the context's name before changing its cluster. This also applies if you select the\n" +
    "cluster by address or as a destination, but not through an unprotected context. Scripts pass --confirm-context\n" +
    "instead of typing the name.\n\n" +
    '-w json prints {context, outcome: "added"}. With --from, it adds "endpoints" and "default", and the outcome may be\n"replaced".';
  static override examples = [
    "litectl context add prod --from admin.json",
    "litectl context add staging --endpoints 10.0.0.7:2379",
    "litectl context add prod --endpoints https://10.1.0.7:2379 --cacert ca.crt --user ada --password-command 'pass show etcd' --protected",
  ];
  static override args = { name: Args.string({ required: true }) };
  static override flags = contextOwnFlags;

  protected async execute({ args }: Call<typeof ContextAdd>): Promise<void> {
    const name = singleArgument(args, "'context add' takes one argument: the context name");
    checkContextName(name);
    const printer = await this.reportPrinter();
    if (this.given.has("from")) {
      const { addFromBundle } = await import("../../context/context-bundle.js");
      return addFromBundle(name, this.given, printer);
    }
    const added = await buildContext(this.given);
    const { changeContexts } = await import("../../../admin/connection/contexts.js");
    await changeContexts((known) => {
      if (!Object.hasOwn(known.contexts, name)) return { ...known, contexts: { ...known.contexts, [name]: added } };
      throw badArguments(`context ${name} already exists; change it with 'litectl context set ${name}'`);
    });
    const isKnown = await recordClusterIdentity(name, added);
    const sentence = `Context ${name} added. To make it the default, run: litectl context use ${name}\n`;
    await printer.write({ kind: "report", text: sentence, data: { context: name, outcome: "added" } });
    if (!isKnown && isStderrInteractive()) await writeError(unreachableNotice);
  }
}
