/** `revert`: gives a key, or all keys with a prefix, the values that they had at an earlier revision. etcdctl has no such command. */
import { bytesOf, goQuote } from "../../base/go.js";
import { badArguments, ExitCode, Failure } from "../../explore/failure.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { atFlag, boolean, integer } from "../command-line/flags.js";
import type { Session } from "../session/session.js";

const flags = {
  at: atFlag,
  "delete-new": boolean("with --prefix, also delete the keys that were created since"),
  "dry-run": boolean("write nothing, and show the difference"),
  "no-leases": boolean(
    "also restore keys whose lease has ended; deleted keys come back without a lease and never expire",
  ),
  prefix: boolean("revert all keys that start with this key"),
  to: integer("the revision whose value the key gets"),
} as const;

export default class Revert extends BaseCommand<typeof flags> {
  static override summary = "Gives keys the values that they had at an earlier revision";
  static override description =
    "Puts the value that the key had at that revision of the store, or deletes the key if it was not there then. Shows the\n" +
    "difference. Nothing is written if somebody changes the key meanwhile. The key keeps the lease that it has; what the\n" +
    "store was compacted to is gone.\n\n" +
    "A deleted key comes back under the lease that it had. It is skipped if that lease has ended, or if it was a place in\n" +
    "the queue of a lock or an election (it is named after its lease). A key that is in such a queue now is never deleted.\n" +
    "A key that has passed from one lease to another is skipped. Without --prefix, a skipped key gives exit code 1.\n\n" +
    "With --prefix, keys that were deleted since come back, and those that were created since stay, unless --delete-new is\n" +
    "given. All keys change in one transaction or not at all, if the server accepts one that large (by default 128 keys and\n" +
    "1.5 MiB). Otherwise they change in batches; a key that somebody else changes meanwhile is left alone, with exit code 1.\n\n" +
    "-w json prints {key, outcome, revision, dry_run}: outcome is written, deleted or unchanged, and with --prefix also kept,\n" +
    "conflict, expired, lock or held; revision is the one of the change, or with dry_run the one that the key is at.";
  static override usage = "revert [options] <key> (--to <revision> | --at <time>)";
  static override examples = [
    "litectl revert config/colour --to 41",
    "litectl revert --prefix config/ --at 14:00 --dry-run",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const [name] = args;
    const {
      prefix: isPrefix,
      "dry-run": isRehearsal,
      "delete-new": deletesNew,
      "no-leases": ignoresLeases,
      at,
      to,
    } = values;
    if (name === undefined || args.length !== 1 || (name === "" && !isPrefix))
      throw badArguments("revert takes one key");
    if (deletesNew && !isPrefix) throw badArguments("--delete-new is only for --prefix");
    const then = await this.lookBack({ revision: to, at, flag: "--to" });
    if (at === "" && to <= 0n)
      throw badArguments("--to says which revision to go back to, from 1 on, and --at which time");
    await using session = await this.connect("report");
    const revision = await then(session);
    if (!isPrefix) return await revertOne(session, { key: bytesOf(name), revision, isRehearsal, ignoresLeases });
    const plan = {
      prefix: bytesOf(name),
      revision,
      deletesNew,
      ignoresLeases,
      isRehearsal,
      options: session.longDeadline(),
    };
    const { revertPrefix } = await import("../tasks/key-change.js");
    await revertPrefix(session, plan);
  }
}

interface Step {
  readonly key: Uint8Array;
  readonly revision: bigint;
  readonly isRehearsal: boolean;
  readonly ignoresLeases: boolean;
}

async function revertOne(session: Session, { key, revision: to, isRehearsal, ignoresLeases }: Step): Promise<void> {
  const { apply, isSameValue } = await import("../../explore/keys/key-change.js");
  const { skipReasons } = await import("../../explore/keys/old-leases.js");
  const { report, skipTexts, stateOf } = await import("../tasks/key-change.js");
  const [old, before] = [await stateOf(session, key, to), await stateOf(session, key)];
  const change = { key, before, after: old?.value, lease: ignoresLeases ? undefined : old?.lease };
  const refusal = (reason: keyof typeof skipTexts): Failure => {
    const remedy = reason === "held" ? "del deletes it anyway" : "--no-leases restores the value anyway";
    return new Failure(ExitCode.Error, `${goQuote(key)} was not reverted, because ${skipTexts[reason]}: ${remedy}`);
  };
  const seen = before?.modRevision ?? 0n;
  if (isSameValue(before?.value, change.after)) return await report(session, change, { revision: seen, mode: "done" });
  const [skipped] = await skipReasons(session.client, [change], session.deadline());
  if (skipped !== undefined) throw refusal(skipped);
  if (isRehearsal) return await report(session, change, { revision: seen, mode: "rehearsed" });
  const revision = await apply(session.store, change, session.deadline()).catch((error: unknown) => {
    if (session.isError(error, "LeaseNotFound")) throw refusal("expired");
    if (!session.isError(error, "Conflict")) throw error;
    const problem = `${goQuote(key)} was changed at this moment, so nothing was written: look at it and try again`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  });
  await report(session, change, { revision, mode: "done" });
}
