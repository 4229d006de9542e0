/** `import`: writes the keys of an `export` to a cluster. etcdctl has no such command. */
import { badArguments, badFeature } from "../../explore/failure.js";
import type { ImportPlan } from "../../explore/transfer/import.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { boolean, type FlagValues, integer, text } from "../command-line/flags.js";
import { keyMoveOf, moveFlags, warnOfUnevenPrefixes } from "../transfer/key-move.js";

const flags = {
  auth: boolean("import users and roles, too; new users get a password that nobody knows"),
  ...moveFlags,
  "dry-run": boolean("write nothing, and say what would be written"),
  existing: text("keys that are there and differ: refuse, skip or overwrite", { initial: "refuse" }),
  "max-txn-ops": integer("most operations in one transaction", { initial: 128n, sign: "unsigned" }),
  "no-leases": boolean("import keys without their leases, so that they stay"),
  prefix: text("import the keys with this prefix only"),
  "remaining-ttl": boolean("give leases the time that they had left, instead of all of it"),
  "skip-hash-check": boolean("do not warn of an export that was filtered or edited"),
} as const;

export default class Import extends BaseCommand<typeof flags> {
  static override summary = "Imports keys that 'export' or 'get -w json' has written";
  static override description =
    "Reads the file, or stdin, and writes its keys in transactions. A key that is there already and is the same counts as\n" +
    "imported, so that an import that was interrupted is simply repeated; one that differs is refused, or what --existing\n" +
    "says. The input is read to its end before anything is written: if it is not whole, or a key would be refused, nothing\n" +
    "is. More than 32 MiB from a pipe are buffered in a temporary file.\n\n" +
    'Lines by hand or of a script need no more than a key and a value: {"key":"greeting","value":"hello"}.\n' +
    "What 'etcdctl get --prefix -w json' has printed is taken, too, also indented, from the gateway, or as the list of its\n" +
    "keys alone. It says nothing of leases but their ids, so that keys with one need --no-leases. Output of --keys-only,\n" +
    "--count-only or --limit is refused. The file of 'consul kv export' is read too, if all its flags are 0.\n\n" +
    "-w json prints {written, unchanged, replaced, kept, expired, auth, leases}: how many keys were new, were there already,\n" +
    "replaced another value, gave way to one, or had a lease that had ended; how many users and roles, and how many leases.\n" +
    "With --dry-run it is what would become of them.";
  static override usage = "import [options] [filename]";
  static override examples = [
    "litectl import --dry-run backup.jsonl",
    "litectl export --endpoints 10.0.0.7:2379 --prefix /config/ | litectl import --dest-prefix /copy/ --prefix /config/",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const [path] = args;
    if (args.length > 1) throw badArguments("import takes one file name at most");
    if ((path ?? "-") === "-" && process.stdin.isTTY)
      throw badArguments("import takes a file name, or an export on stdin");
    const plan = planOf(values);
    await warnOfUnevenPrefixes(plan.move);
    await using session = await this.connect("summary");
    const { importFrom } = await import("../transfer/import.js");
    await importFrom(session, path, { plan, hash: values["skip-hash-check"] ? "skip" : "check" });
  }
}

/** Throws Failure (4) for an unknown policy, and Failure (128) for flags that contradict each other. */
function planOf(values: FlagValues<typeof flags>): ImportPlan {
  const move = keyMoveOf(values);
  const existing = (["refuse", "skip", "overwrite"] as const).find((policy) => policy === values.existing);
  if (existing === undefined) throw badFeature(`unknown policy for existing keys ${values.existing}`);
  if (values["max-txn-ops"] === 0n) throw badArguments("--max-txn-ops is 1 or more");
  if (values["no-leases"] && values["remaining-ttl"]) {
    throw badArguments("--no-leases leaves no leases for --remaining-ttl, choose one");
  }
  if (values.auth && Buffer.compare(move.prefix, move.destPrefix) !== 0) {
    throw badArguments("--auth cannot move permissions to another prefix: import keys and users one after the other");
  }
  return {
    move,
    existing,
    leaseTime: values["no-leases"] ? "none" : values["remaining-ttl"] ? "remaining" : "granted",
    withAuth: values.auth,
    opsMax: Number(values["max-txn-ops"]),
    mode: values["dry-run"] ? "look" : "write",
  };
}
