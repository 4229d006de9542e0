/** `copy`: gives keys a second name. `move` takes the same arguments. etcdctl has no such command. */
import { bytesOf, goQuote } from "../../base/go.js";
import { badArguments } from "../../explore/failure.js";
import type { Relocation } from "../../explore/transfer/relocation.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { boolean, type FlagValues } from "../command-line/flags.js";
import { destContextFlag, endsInName, openDestination, openToChange } from "../transfer/key-move.js";

export const relocationFlags = {
  "dry-run": boolean("write nothing, and say what would become of the keys"),
  "no-leases": boolean("leave the leases of the keys behind, so that they stay"),
  overwrite: boolean("replace keys that are at the destination and differ"),
  prefix: boolean("all keys that start with <from>, which <to> replaces; from dev/ to qa means to qa/"),
} as const;

const copyFlags = { ...destContextFlag, ...relocationFlags } as const;

export default class Copy extends BaseCommand<typeof copyFlags> {
  static override summary = "Copies a key, or all keys below a prefix, to another name or another cluster";
  static override description =
    "Copies values and leases as they are at one revision. A key that is at the destination and differs is not overwritten\n" +
    "without --overwrite: nothing is copied then. One that is the same counts as copied.\n\n" +
    "Up to 128 keys, of up to 1 MiB together, are copied in one transaction: all or none. More take several, one after the\n" +
    "other: others see a part of them meanwhile, and so it stays if the run is interrupted. Repeat it then: it goes on.\n\n" +
    "--dest-context copies into another cluster, where <to> may be left out for the same name; leases come along there and\n" +
    "begin anew.\n\n" +
    "-w json prints {copied, replaced, unchanged, dry_run}: copied are all, among them those that were replaced and those\n" +
    "that were there already.";
  static override usage = "copy [options] <from> <to>";
  static override examples = [
    "litectl copy config/web config/web.old",
    "litectl copy --prefix config/ backup/config/",
    "litectl --context staging copy --prefix config/ --dest-context prod --dry-run",
  ];
  static override flags = oclifFlags(copyFlags);
  protected readonly tables = { own: copyFlags };

  protected async execute({ args, flags: values }: Call<typeof copyFlags>): Promise<void> {
    const isElsewhere = values["dest-context"] !== "";
    const relocation = relocationOf(args, values, isElsewhere ? "elsewhere" : "copy");
    await using session = await this.connect("report");
    const { relocate } = await import("../transfer/copy-and-move.js");
    if (!isElsewhere) return await relocate(session, relocation);
    const open = values["dry-run"] ? openDestination : openToChange;
    await using destination = await open(session, undefined, values);
    await relocate(session, relocation, destination);
  }
}

/** Throws Failure (128) for names that make no sense together. "elsewhere" is a copy to another cluster. */
export function relocationOf(
  args: readonly string[],
  flags: FlagValues<typeof relocationFlags>,
  how: Relocation["kind"] | "elsewhere",
): Relocation {
  const isElsewhere = how === "elsewhere";
  const kind = isElsewhere ? "copy" : how;
  const [from, typed = isElsewhere ? from : undefined] = args;
  if (from === undefined || typed === undefined || args.length > 2)
    throw badArguments(`${kind} takes two keys: FROM TO`);
  const to = flags.prefix && from.endsWith("/") && endsInName(typed) ? `${typed}/` : typed;
  if (!flags.prefix && (from === "" || to === "")) throw badArguments("a key has at least one character");
  if (!isElsewhere) checkNames(from, to, flags.prefix);
  return {
    kind,
    range: flags.prefix ? "prefix" : "key",
    move: { prefix: bytesOf(from), destPrefix: bytesOf(to) },
    existing: flags.overwrite ? "overwrite" : "refuse",
    leases: flags["no-leases"] ? "drop" : "keep",
    mode: flags["dry-run"] ? "look" : "write",
  };
}

/** In one cluster the keys have to go somewhere else than where they are. */
function checkNames(from: string, to: string, isPrefix: boolean): void {
  if (from === to) throw badArguments(`${goQuote(from)} is both where the keys are and where they would go`);
  if (isPrefix && from === "") throw badArguments("all keys cannot go anywhere else: --prefix takes a part of them");
  if (isPrefix && to.startsWith(from)) {
    const problem = `${goQuote(to)} begins with ${goQuote(from)}, so that what arrives there would be taken again`;
    throw badArguments(`${problem}: end both with what sets them apart, such as /`);
  }
}
