/** `import`: writes the keys of an `export` to a cluster. etcdctl has no such command. */
import { badArguments, badFeature } from "../../admin/failure.js";
import type { ImportPlan } from "../../admin/transfer/import.js";
import { BaseCommand, type Call, oclifFlags } from "../base-command.js";
import { boolean, type FlagValues, integer, text } from "../command-line/flags.js";
import { moveFlags, parseKeyMove, warnOfUnevenPrefixes } from "../transfer/destination.js";

const flags = {
  auth: boolean("also import users and roles; new users get a random password"),
  ...moveFlags,
  "dry-run": boolean("report what would be written without writing"),
  existing: text("policy for existing keys that differ: refuse, skip or overwrite", { initial: "refuse" }),
  "max-txn-ops": integer("maximum operations per transaction", { initial: 128n, sign: "unsigned" }),
  "no-leases": boolean("import keys without leases, so that they never expire"),
  prefix: text("import only keys with this prefix"),
  "remaining-ttl": boolean("give leases their remaining TTL instead of their full TTL"),
  "skip-hash-check": boolean("do not warn if the export was filtered or edited"),
} as const;

export default class Import extends BaseCommand<typeof flags> {
  static override summary = "Imports the output of 'export' or 'get -w json'";
  static override description =
    "Reads the file or stdin and writes its keys in transactions. Identical existing keys count as imported, so you can\n" +
    "rerun an interrupted import. --existing controls keys that differ. The whole input is read first: if it is\n" +
    "incomplete or a key would be refused, nothing is written. Piped input over 32 MiB is buffered in a temporary file.\n\n" +
    'A handwritten line needs only a key and a value: {"key":"greeting","value":"hello"}.\n' +
    "The output of 'etcdctl get --prefix -w json' is also accepted, even if indented, from the gateway, or reduced to its\n" +
    "list of keys. It has lease IDs but no TTLs, so keys with a lease need --no-leases. Output of --keys-only,\n" +
    "--count-only or --limit is rejected. Output of 'consul kv export' is accepted if all its flags are 0.\n\n" +
    "-w json prints {written, unchanged, replaced, kept, expired, auth, leases}: the number of keys that were new,\n" +
    "identical, overwritten, skipped by --existing or skipped for an expired lease; then the number of users and roles,\n" +
    "and of leases. With --dry-run, the counts show what would happen.";
  static override usage = "import [options] [filename]";
  static override examples = [
    "litectl import --dry-run backup.jsonl",
    "litectl export --endpoints 10.0.0.7:2379 --prefix /config/ | litectl import --dest-prefix /copy/ --prefix /config/",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const [path] = args;
    if (args.length > 1) throw badArguments("import takes at most one file name");
    if ((path ?? "-") === "-" && process.stdin.isTTY)
      throw badArguments("import takes a file name, or an export on stdin");
    const plan = parsePlan(values);
    await warnOfUnevenPrefixes(plan.move);
    await using session = await this.connect("summary");
    const { importFrom } = await import("../transfer/import.js");
    await importFrom(session, path, { plan, hash: values["skip-hash-check"] ? "skip" : "check" });
  }
}

/** Throws Failure (exit code 4) for an unknown policy, and Failure (exit code 128) for conflicting flags. */
function parsePlan(values: FlagValues<typeof flags>): ImportPlan {
  const move = parseKeyMove(values);
  const existing = (["refuse", "skip", "overwrite"] as const).find((policy) => policy === values.existing);
  if (existing === undefined) throw badFeature(`unknown --existing policy ${values.existing}`);
  if (values["max-txn-ops"] === 0n) throw badArguments("--max-txn-ops must be at least 1");
  if (values["no-leases"] && values["remaining-ttl"]) {
    throw badArguments("--no-leases and --remaining-ttl cannot be set at the same time, choose one");
  }
  if (values.auth && Buffer.compare(move.prefix, move.destPrefix) !== 0) {
    throw badArguments("--auth cannot move permissions to another prefix: import keys and users separately");
  }
  return {
    move,
    existing,
    leaseTime: values["no-leases"] ? "none" : values["remaining-ttl"] ? "remaining" : "granted",
    withAuth: values.auth,
    opsMax: Number(values["max-txn-ops"]),
    mode: values["dry-run"] ? "dry-run" : "write",
  };
}
