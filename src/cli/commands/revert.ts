/** `revert`: restores a key, several keys or a Kubernetes namespace to the values at an earlier revision. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { State } from "../../admin/keys/compare-and-swap.js";
import { goQuote } from "../../base/go/go-formats.js";
import { keyText, prefixEnd } from "../../base/keys/keys.js";
import { BaseCommand, type Call } from "../base-command.js";
import { copyFlags } from "../command-line/backup-flags.js";
import { atFlag, integer, list } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import type { RevisionFlags } from "../session/revision-at-time.js";
import type { Session } from "../session/session.js";

export default class Revert extends BaseCommand<typeof Revert> {
  static override summary = "Restores keys to their values at an earlier revision";
  static override description =
    "Restores the key's value at the target revision. If the key did not exist then, it is deleted. Shows the diff at a\n" +
    "terminal or with --values, and otherwise the sizes.\n" +
    "Nothing is written if the key changes concurrently. The key keeps its current lease. A compacted revision needs --from-backup.\n" +
    "--at fails if the keys were written too close to that time, as within its second, and names the revisions to choose from.\n\n" +
    "A key with a lease belongs to a running client, so it is neither deleted nor recreated. A key that now has a different\n" +
    "lease is skipped too. Without --prefix, the exit code is 1 if the key is skipped.\n\n" +
    "With --prefix, deleted keys are restored, and newer keys are kept unless you pass --delete-new. The revert is atomic\n" +
    "if the server accepts it as one transaction (by default 128 keys and 1.5 MiB), up to 16 MiB or the --max-request-bytes\n" +
    "that you pass. A larger revert runs in batches, and its summary shows the number of transactions. If keys change\n" +
    "concurrently, it skips them and exits with code 1.\n\n" +
    "--prefix and --pattern take several arguments. A pattern is a glob, as in 'find', and is reverted like a prefix.\n\n" +
    "--namespace restores the missing objects of a Kubernetes namespace, and changes no existing one. It first prints a plan\n" +
    "by kind, and what Kubernetes will not bring back. Its optional argument is the API server's --etcd-prefix.\n\n" +
    "With --from-backup or --from-snapshot, the old keys are read from there. --to and --at then name a point of that source,\n" +
    "and --until still names a revision of the cluster.\n\n" +
    '-w json prints {key, outcome, revision, dry_run}. "outcome" is written, deleted or unchanged. With --prefix it can also\n' +
    'be kept, conflict, released, held or taken. "revision" is the new revision (the key\'s mod revision in a dry run).\n' +
    "--namespace first prints {kind, restore, exists, expires} for each kind, and {note}.";
  static override usage = "revert [options] <key> (--to <revision> | --at <time>)";
  static override category = "keyValue";
  static override examples = [
    "litectl revert config/colour --to 41",
    "litectl revert --prefix config/ --at 14:00 --dry-run",
    "litectl revert --prefix config/ --at 14:02 --from-backup s3://bucket/prod --identity key.txt",
    "litectl revert --pattern 'apps/*/replicas' --from-snapshot monday.db",
    "litectl revert --namespace shop --at 14:00",
  ];
  static override args = { key: Args.string({ required: true }) };
  static override flags = {
    at: atFlag,
    "delete-new": Flags.boolean({ summary: "with --prefix, also delete keys created after the target revision" }),
    "dry-run": Flags.boolean({ summary: "show the changes without writing" }),
    ...copyFlags,
    namespace: list({ summary: "restore this deleted Kubernetes namespace with its objects" }),
    "no-leases": Flags.boolean({
      summary: "also restore keys that had a lease; deleted keys get no lease and never expire",
    }),
    pattern: Flags.boolean({ summary: "revert all keys that match these glob patterns" }),
    prefix: Flags.boolean({ summary: "revert all keys with these prefixes" }),
    rev: integer({ summary: "same as --to" }),
    to: integer({ summary: "revision to revert to" }),
    until: integer({
      summary: "with --prefix, revert only the changes up to this revision, and skip keys changed after it",
    }),
    values: Flags.boolean({ summary: "show a diff of the values; the default at a terminal" }),
  };

  protected async execute({ args, flags: values }: Call<typeof Revert>): Promise<void> {
    const { "dry-run": isDryRun, "delete-new": deletesNew, "no-leases": ignoresLeases, at, until } = values;
    const mode = this.parseMode(args, values);
    const flag = this.given.has("rev") ? "rev" : "to";
    const to = values[flag];
    // The cluster may have been restored since, so its revisions cannot be compared with those of a copy.
    if (this.readsCopy && this.given.has("until") && until <= 0n)
      throw badArguments("--until needs a revision of 1 or more");
    const { parseSelector, selectKeys } = await import("../keys/revert-selection.js");
    const names = mode === "namespace" ? [(args[0] ?? "/registry").replace(/\/?$/, "/")] : args;
    const selectors = names.map((name) => parseSelector(name, mode === "pattern"));
    const key = selectors[0]?.prefix ?? new Uint8Array();
    const changes = selectors.map(({ prefix }) => ({
      key: prefix,
      rangeEnd: mode === "key" ? new Uint8Array() : prefixEnd(prefix),
    }));
    const resolveRevision = await this.revisionResolver({ revision: to, at, flag: `--${flag}`, changes });
    if (at === "" && to <= 0n && (this.given.has(flag) || !this.given.has("from-snapshot")))
      throw badArguments("'revert' needs --to with a revision of 1 or more, or --at with a time");
    const config = { ...(await this.sessionConfig("report")), sendsLargeRequests: true };
    await using cluster = await this.connect("report", config);
    await using copy = this.readsCopy ? await this.openCopy(cluster, key, { ...values, to }, changes) : undefined;
    const source = copy ?? cluster;
    const revision =
      (await resolveRevision(source)) ||
      (await source.store.list("\0", { ...source.deadline(), keysOnly: true })).header.revision;
    if (copy === undefined && this.given.has("until") && until <= revision)
      throw badArguments(`--until must be later than revision ${revision}`);
    const { readKeyState, reportRevert } = await import("../keys/key-change-report.js");
    if (mode === "key") {
      const old = await readKeyState(source, key, revision);
      if (old === undefined) await (await import("../session/readable-keys.js")).checkKnown(cluster, key);
      return await revertOne(cluster, { key, old, isDryRun, ignoresLeases });
    }
    const origin = copy && (this.given.has("from-backup") ? ("backup" as const) : ("snapshot" as const));
    const options = cluster.longDeadline();
    const plan = { revision, origin, deletesNew, ignoresLeases, isDryRun, options, source: source.client };
    if (mode === "namespace") {
      const { revertNamespace } = await import("../keys/revert-namespace.js");
      const scope = { ...plan, root: keyText(key), name: values.namespace.join(), cluster: cluster.client };
      return await revertNamespace(cluster, scope, plan);
    }
    const { revertKeys } = await import("../../admin/keys/revert.js");
    const selection = { ...(await selectKeys(selectors, { source, revision, cluster })), ...(until > 0n && { until }) };
    await reportRevert(cluster, plan, (onCommit) => revertKeys(cluster.client, { ...plan, ...selection, onCommit }));
  }

  /** Returns what the arguments select. Throws Failure (exit code 128). */
  private parseMode(args: readonly string[], values: RevertFlags): "key" | "prefix" | "pattern" | "namespace" {
    const modes = ["prefix", "pattern", "namespace"] as const;
    const [mode = "key", other] = modes.filter((name) => this.given.has(name) && values[name] !== false);
    if (other !== undefined)
      throw badArguments(`\`--${mode}\` and \`--${other}\` cannot be set at the same time, choose one`);
    if (mode === "namespace") {
      if (!/^[a-z\d-]+$/.test(values.namespace.join()))
        throw badArguments(`invalid name ${goQuote(values.namespace.join())} for --namespace: give one namespace`);
      if (args.length > 1 || values["no-leases"])
        throw badArguments("--namespace takes only the API server's prefix as an argument, and no --no-leases");
    } else if (args.length === 0 || (mode === "key" && (args.length > 1 || args[0] === "")))
      throw badArguments("'revert' takes one argument: the key or prefix; --prefix and --pattern also take several");
    // An unset shell variable must not add all keys to the others.
    else if (args.length > 1 && args.includes("")) throw badArguments(`one ${mode} is empty`);
    const several = values["delete-new"] ? "delete-new" : this.given.has("until") ? "until" : undefined;
    if (several !== undefined && mode !== "prefix" && mode !== "pattern")
      throw badArguments(`--${several} requires --prefix or --pattern`);
    if (this.given.has("rev") && this.given.has("to"))
      throw badArguments("--rev is another name for --to: pass only one");
    return mode;
  }

  private async openCopy(
    cluster: Session,
    key: Uint8Array,
    values: RevertFlags,
    changes: RevisionFlags["changes"],
  ): Promise<Session> {
    const { to, until, timeline, "from-backup": url } = values;
    const findTimeline = async (): Promise<string> => {
      // This read reports a lost quorum, a missing permission or a compacted `until` before the download.
      const probe = { key: key.length > 0 ? key : Uint8Array.of(0), keysOnly: true, revision: until };
      const { header } = await cluster.raw.kv.range(probe, cluster.deadline());
      const { chooseOwnTimeline } = await import("../backup/own-timeline.js");
      return await chooseOwnTimeline(cluster, { url, timeline, clusterId: header?.clusterId ?? 0n });
    };
    return await this.connectOrOpenCopy("report", { rev: to, revisionFlag: "--to", findTimeline, changes });
  }
}

type RevertFlags = Call<typeof Revert>["flags"];

interface RevertOptions {
  readonly key: Uint8Array;
  readonly old: State;
  readonly isDryRun: boolean;
  readonly ignoresLeases: boolean;
}

async function revertOne(session: Session, { key, old, isDryRun, ignoresLeases }: RevertOptions): Promise<void> {
  const { apply, isSameValue } = await import("../../admin/keys/compare-and-swap.js");
  const { skipReason } = await import("../../admin/keys/revert-leases.js");
  const { reportChange, skipTexts, readKeyState } = await import("../keys/key-change-report.js");
  const before = await readKeyState(session, key);
  const change = { key, before, after: old?.value, lease: ignoresLeases ? undefined : old?.lease };
  const modRevision = before?.modRevision ?? 0n;
  if (isSameValue(before?.value, change.after))
    return await reportChange(session, change, { revision: modRevision, mode: "done" });
  const reason = skipReason(change);
  if (reason !== undefined) {
    const remedy = reason === "held" ? "use 'del' to delete it anyway" : "use --no-leases to restore the value anyway";
    throw new Failure(ExitCode.Error, `${goQuote(key)} was not reverted, because ${skipTexts[reason]}: ${remedy}`);
  }
  if (isDryRun) return await reportChange(session, change, { revision: modRevision, mode: "dry-run" });
  const revision = await apply(session.store, change, session.deadline()).catch((error: unknown) => {
    if (!session.isError(error, "Conflict")) throw error;
    const problem = `${goQuote(key)} was changed concurrently, so nothing was written: check its value and try again`;
    throw new Failure(ExitCode.Error, problem, { cause: error });
  });
  await reportChange(session, change, { revision, mode: "done" });
}
