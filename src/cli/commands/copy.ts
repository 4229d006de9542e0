/** `copy`: copies a key or a prefix. `move` takes the same arguments. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { Relocation } from "../../admin/transfer/copy-and-move.js";
import { byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import { endsInName } from "../../base/keys/keys.js";
import { shellQuote } from "../../base/text/shell-quote.js";
import { BaseCommand, type Call } from "../base-command.js";
import type { FlagValues } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import { destContextFlag, openDestination, openDestinationForWrite } from "../transfer/destination.js";

export const relocationFlags = {
  "allow-empty": Flags.boolean({ summary: "with --prefix: succeed even if no key has or had the prefix" }),
  "dry-run": Flags.boolean({ summary: "report what would change without writing" }),
  "no-leases": Flags.boolean({ summary: "drop the keys' leases, so that they never expire" }),
  overwrite: Flags.boolean({ summary: "replace destination keys that differ" }),
  prefix: Flags.boolean({ summary: "treat <from> and <to> as prefixes; <from> must end in a separator such as /" }),
};

export default class Copy extends BaseCommand<typeof Copy> {
  static override summary = "Copies a key or a prefix to another name or cluster";
  static override description =
    "Copies values and leases from a single revision. If a destination key exists and differs, nothing is copied unless\n" +
    "you pass --overwrite. An identical key counts as copied.\n\n" +
    "Up to 128 keys and 1 MiB in total are copied atomically. Larger copies take several transactions, so other clients\n" +
    "can see a partial copy. If the command is interrupted, run it again to finish.\n\n" +
    "--dest-context copies to another cluster, where <to> defaults to <from>. Leases are recreated there with their full\n" +
    "TTL.\n\n" +
    '-w json prints {copied, replaced, unchanged, dry_run}; "copied" includes the replaced and unchanged keys.';
  static override category = "keyValue";
  static override examples = [
    "litectl copy config/web config/web.old",
    "litectl copy --prefix config/ backup/config/",
    "litectl --context staging copy --prefix config/ --dest-context prod --dry-run",
  ];
  static override args = { from: Args.string({ required: true }), to: Args.string({ required: true }) };
  static override flags = { ...destContextFlag, ...relocationFlags };

  protected async execute({ args, flags: values }: Call<typeof Copy>): Promise<void> {
    const isOtherCluster = values["dest-context"] !== "";
    const relocation = parseRelocation(args, values, isOtherCluster ? "elsewhere" : "copy");
    await using session = await this.connect("report");
    const { relocate } = await import("../transfer/copy-and-move.js");
    if (!isOtherCluster) return await relocate(session, relocation);
    const open = values["dry-run"] ? openDestination : openDestinationForWrite;
    await using destination = await open(session, undefined, values);
    await relocate(session, relocation, destination);
  }
}

/**
 * Parses the arguments of `copy` and `move`. `operation` is "elsewhere" for a copy to another cluster. Throws Failure (exit code 128) for
 * an invalid source or destination.
 */
export function parseRelocation(
  args: readonly string[],
  flags: FlagValues<typeof relocationFlags>,
  operation: Relocation["kind"] | "elsewhere",
): Relocation & { readonly allowsEmpty: boolean } {
  const isOtherCluster = operation === "elsewhere";
  const kind = isOtherCluster ? "copy" : operation;
  const [from, typed = isOtherCluster ? from : undefined] = args;
  if (from === undefined || typed === undefined || args.length > 2)
    throw badArguments(`'${kind}' takes two arguments: the source and the destination`);
  const to = flags.prefix && from.endsWith("/") && endsInName(typed) ? `${typed}/` : typed;
  if (!flags.prefix && (from === "" || to === "")) throw badArguments("a key cannot be empty");
  // The prefix "dev" would also rename "devices/".
  if (flags.prefix && from !== to && endsInName(from)) {
    const fixed = [from, to].map((prefix) => shellQuote(endsInName(prefix) ? `${prefix}/` : prefix));
    throw badArguments(`the source prefix must end in a separator such as "/": use ${fixed.join(" ")}`);
  }
  if (!isOtherCluster) checkNames(from, to, flags.prefix);
  return {
    kind,
    range: flags.prefix ? "prefix" : "key",
    move: { prefix: byteTextToBytes(from), destPrefix: byteTextToBytes(to) },
    existing: flags.overwrite ? "overwrite" : "refuse",
    leases: flags["no-leases"] ? "drop" : "keep",
    allowsEmpty: flags["allow-empty"],
    mode: flags["dry-run"] ? "dry-run" : "write",
  };
}

/** Checks a copy or move within one cluster. The destination must differ from the source, and must not start with the source prefix. */
function checkNames(from: string, to: string, isPrefix: boolean): void {
  if (from === to) throw badArguments(`the source and the destination are both ${goQuote(from)}`);
  if (isPrefix && from === "")
    throw badArguments("the source prefix cannot be empty, because it would include the destination");
  if (isPrefix && to.startsWith(from)) {
    const problem = `the destination ${goQuote(to)} is inside the source prefix ${goQuote(from)}`;
    throw badArguments(`${problem}: choose a destination outside of it`);
  }
}
