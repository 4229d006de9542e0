/** `import`: writes the keys of an export or a configuration file to a cluster. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { inputFormats } from "../../admin/config/detect-format.js";
import { parseReadOptions } from "../../admin/config/read-options.js";
import type { ImportPlan } from "../../admin/transfer/import.js";
import { BaseCommand, type Call } from "../base-command.js";
import { type FlagValues, integer } from "../command-line/flags.js";
import { badArguments, badFeature } from "../failure.js";
import { parseFormatFlag, readFlags } from "../transfer/config-flags.js";
import { checkEvenPrefixes, moveFlags, parseKeyMove } from "../transfer/destination.js";

export default class Import extends BaseCommand<typeof Import> {
  static override summary = "Imports an export or a configuration file";
  static override description =
    "Reads the file or stdin and writes the keys in transactions. Keys that already exist unchanged count as imported, so you\n" +
    "can rerun an interrupted import. The whole input is checked first. If it is incomplete or fails its hash, or --existing\n" +
    "refuses a key, nothing is written. Piped input over 32 MiB is buffered in a temporary file.\n\n" +
    'A handwritten line needs only a key and a value: {"key":"greeting","value":"hello"}.\n' +
    "Also accepts the output of 'etcdctl get --prefix -w json' or the JSON gateway, even if indented or reduced to the list\n" +
    "of keys. That output has no TTLs, so keys with a lease need --no-leases. Output of --keys-only, --count-only or --limit\n" +
    "is rejected. Output of 'consul kv export' is accepted if every \"flags\" field is 0.\n\n" +
    "Configuration files and folders are read as by 'apply', and their keys are placed below --prefix.\n\n" +
    '-w json counts keys as "written" (new), "unchanged", "replaced", "kept" (skipped by --existing) or "expired" (lease\n' +
    'expired). It also counts "auth" (users and roles) and "leases". With --dry-run, the counts show what would happen.';
  static override category = "transfer";
  static override examples = [
    "litectl import --dry-run backup.jsonl",
    "litectl export --endpoints 10.0.0.7:2379 --prefix /config/ | litectl import --dest-prefix /copy/ --prefix /config/",
  ];
  static override args = { filename: Args.string() };
  static override flags = {
    auth: Flags.boolean({ summary: "also import users and roles; new users get a random password" }),
    ...moveFlags,
    "dry-run": Flags.boolean({ summary: "report what would be written without writing" }),
    existing: Flags.string({
      summary: "what to do if a key exists and differs: refuse, skip or overwrite",
      default: "refuse",
    }),
    ...readFlags,
    "max-txn-ops": integer({ summary: "maximum operations per transaction", default: 128n, sign: "unsigned" }),
    "no-leases": Flags.boolean({ summary: "import keys without leases, so that they never expire" }),
    prefix: Flags.string({
      summary: "import only keys with this prefix; for a configuration file, the prefix of its keys",
      default: "",
    }),
    "remaining-ttl": Flags.boolean({ summary: "give leases their remaining TTL instead of their full TTL" }),
  };

  protected async execute({ args, flags: values }: Call<typeof Import>): Promise<void> {
    const [path = "-"] = args;
    if (args.length > 1) throw badArguments("'import' takes at most one file name");
    if (path === "-" && process.stdin.isTTY)
      throw badArguments("'import' needs input: give a file name, or pipe an export to stdin");
    const plan = parsePlan(values);
    const format = parseFormatFlag(values.format, inputFormats);
    const reading = parseReadOptions(values);
    checkEvenPrefixes(plan.move);
    await using session = await this.connect("summary");
    const { importFrom } = await import("../transfer/import.js");
    await importFrom(session, path, { plan, format, reading });
  }
}

/**
 * Builds the import plan from the flags. Throws Failure with exit code 4 for an unknown `--existing` policy, or 128 for conflicting flags.
 */
function parsePlan(values: FlagValues<typeof Import.flags>): ImportPlan {
  const move = parseKeyMove(values);
  const existing = (["refuse", "skip", "overwrite"] as const).find((policy) => policy === values.existing);
  if (existing === undefined) throw badFeature(`unknown --existing policy ${values.existing}`);
  if (values["max-txn-ops"] === 0n) throw badArguments("--max-txn-ops must be at least 1");
  if (values["no-leases"] && values["remaining-ttl"]) {
    throw badArguments("--no-leases and --remaining-ttl cannot be set at the same time, choose one");
  }
  if (values.auth && Buffer.compare(move.prefix, move.destPrefix) !== 0) {
    throw badArguments("--auth cannot be used with a different destination prefix: import keys and users separately");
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
