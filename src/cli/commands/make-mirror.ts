/** `make-mirror`: copies keys to another cluster and follows their changes. */

import { setTimeout as delay } from "node:timers/promises";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { PrefixMapping } from "../../admin/transfer/prefix-mapping.js";
import { byteTextToBytes, goQuote } from "../../base/go/go-formats.js";
import { prefixEnd } from "../../base/keys/keys.js";
import { formatCount, humanSize } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { atFlag, type FlagValues, integer, seconds } from "../command-line/flags.js";
import { badArguments } from "../failure.js";
import type { Session } from "../session/session.js";
import { humanSeconds, ProgressLine } from "../terminal/progress-line.js";
import { isStderrInteractive, writeError, writeOut } from "../terminal/streams.js";
import {
  checkEvenPrefixes,
  destinationAddress,
  destinationFlags,
  moveFlags,
  openDestination,
  openDestinationForWrite,
  parseKeyMove,
} from "../transfer/destination.js";
import type { Mirror, MirrorPlan, MirrorState } from "../transfer/mirror.js";

export default class MakeMirror extends BaseCommand<typeof MakeMirror> {
  static override summary = "Makes a mirror at the destination etcd cluster";
  static override description =
    "Copies the keys at --endpoints to the destination, then mirrors every change until interrupted. Prints the number of\n" +
    "copied changes every 30 s. Leases need --leases, and users and roles need --auth. Keys that exist only at the\n" +
    "destination are kept. The initial copy is written in batches. After that, each revision is one transaction,\n" +
    "unless it exceeds the destination's limits.\n\n" +
    "To move a live cluster, restore a snapshot of it as the destination, and pass --keep-revisions. Revisions, history and\n" +
    "leases then arrive unchanged. --cut-over copies users and passwords, blocks all writes to the source for good, and exits\n" +
    "with code 0 once both clusters are equal; -w json prints {revision}. After a cutover from etcd, the running mirror\n" +
    "guards the fence and the leases until you stop the old members and press Ctrl-C.\n\n" +
    "For a copy that ends, put the --until key after the last write. The mirror exits with code 0 once\n" +
    "the destination is complete. It refuses a destination that has other keys below the prefix, and fails if a key is\n" +
    "written after the --until key. With --until, the mirror merges revisions to keep up, so the destination skips intermediate\n" +
    "states. --until implies --leases; with another destination prefix, it refuses keys with a lease.\n" +
    "Only a summary is printed; -w json prints {revision, leases, users, roles}.\n\n" +
    '--dry-run compares both sides; -w json prints {endpoints, written, replaced, unchanged, deleted, dry_run}. "endpoints"\n' +
    'is the destination. "written" includes replaced and unchanged keys. With --rev, "deleted" counts the keys deleted at\n' +
    "the source since that revision.";
  static override category = "transfer";
  static override isDestructive = false;
  static override examples = [
    "litectl make-mirror --prefix /config/ --dest-prefix /copy/ 10.0.0.7:2379",
    "litectl make-mirror --keep-revisions 10.0.0.7:2379",
    "litectl make-mirror --keep-revisions --cut-over 10.0.0.7:2379",
    "litectl make-mirror --prefix /config/ --until /config/done 10.0.0.7:2379",
  ];
  static override args = { destination: Args.string({ required: true }) };
  static override flags = {
    at: atFlag,
    auth: Flags.boolean({
      summary: "copy users and roles (without passwords) at the start, and again before --until exits",
    }),
    "client-cacert": Flags.string({ summary: "with --client-cert: that client's CA file", default: "" }),
    "client-cert": Flags.string({
      summary: "with --cut-over: certificate file of a client that must keep its access; it is tried on every member",
      default: "",
    }),
    "client-host": Flags.string({
      summary: "with --client-cert: the host name or IP address to which that client connects",
      default: "",
    }),
    "client-key": Flags.string({ summary: "with --client-cert: that client's key file", default: "" }),
    "cut-over": Flags.boolean({
      summary: "with --keep-revisions: fence the source, copy the rest, compare the clusters and exit",
    }),
    ...destinationFlags,
    ...moveFlags,
    "dry-run": Flags.boolean({
      summary:
        "report how many keys would be written and deleted at the destination, or the plan of --cut-over, and exit",
    }),
    "keep-revisions": Flags.boolean({
      summary: "replay every revision with its number; the destination must be restored from a snapshot of the source",
    }),
    leases: Flags.boolean({ summary: "copy leases with their IDs, and renew each copy while the original exists" }),
    "lift-fence": Flags.boolean({
      summary: "with --keep-revisions: reopen a destination that was cut over, to prepare a rollback",
    }),
    "max-txn-ops": integer({
      summary: "maximum operations per transaction at the destination",
      default: 128n,
      sign: "unsigned",
    }),
    prefix: Flags.string({ summary: "copy only keys with this prefix", default: "" }),
    rev: integer({ summary: "if above 1, copy only the changes from this revision on" }),
    "skip-auth": Flags.boolean({
      summary: "with --cut-over: leave the destination's users, roles and passwords as they are",
    }),
    "trusted-clients": Flags.boolean({
      summary:
        "with --cut-over from etcd before 3.5.36: accept that the fence lets any client of the source manage its users",
    }),
    until: Flags.string({
      summary: "exit when this key is put at the source, after copying all earlier changes; the key is not copied",
      default: "",
    }),
    yes: Flags.boolean({
      summary: "do not ask for confirmation; required for --cut-over and --lift-fence in a script",
    }),
  };

  protected async execute({ args, flags: values }: Call<typeof MakeMirror>): Promise<void> {
    const missing = "make-mirror takes one destination argument";
    if (args.length > 1) throw badArguments(missing);
    const address = destinationAddress(args[0], values, missing);
    checkMoveFlags(values);
    if (values["keep-revisions"]) return await this.keepRevisions(address, values);
    const move = parseKeyMove(values);
    checkFlags(values, move);
    if (values.until !== "" && this.given.get("leases") === false)
      throw badArguments(
        "--until cannot be used with --leases=false, which would make locks and expiring keys permanent",
      );
    checkEvenPrefixes(move);
    const changes = [{ key: move.prefix, rangeEnd: prefixEnd(move.prefix) }];
    const resolveRevision = await this.revisionResolver({ revision: values.rev, at: values.at, changes });
    if (values["dry-run"]) {
      await using source = await this.connect("report");
      await using destination = await openDestination(source, address, values);
      const plan = buildPlan(values, move, await resolveRevision(source));
      const { dryRunMirror } = await import("../transfer/mirror-dry-run.js");
      return await dryRunMirror(source, destination, plan);
    }
    await using source = await this.connect(values.until === "" ? undefined : "summary");
    await using destination = await openDestinationForWrite(source, address, values);
    const plan = buildPlan(values, move, await resolveRevision(source));
    if (plan.until !== undefined && (await source.client.count(plan.until, source.longDeadline())) > 0) {
      await writeError(`Warning: ${goQuote(plan.until)} already exists; the mirror exits when the key is put again`);
    }
    const { refuseMirrorOntoItself } = await import("../transfer/mirror-loop-check.js");
    await refuseMirrorOntoItself({ source, destination }, plan);
    const { Mirror } = await import("../transfer/mirror.js");
    const mirror = new Mirror({ source, destination }, plan);
    await runWithProgress(mirror, plan);
    await mirror.checkNothingMissed();
    await summarize(source, mirror);
  }

  private async keepRevisions(address: string | undefined, values: Values): Promise<void> {
    const {
      "cut-over": cutsOver,
      "lift-fence": liftsFence,
      "skip-auth": skipsAuth,
      "trusted-clients": trustsClients,
      "dry-run": isDryRun,
      yes: isConfirmed,
    } = values;
    const { parseClient } = await import("../transfer/move-cluster/cut-over-clients.js");
    const client = parseClient(values);
    await using source = await this.connect(cutsOver ? "summary" : undefined);
    if (cutsOver && !isDryRun) {
      const { confirmDestinationChange } = await import("../session/confirm-destructive-command.js");
      await confirmDestinationChange(source, source.given);
    }
    // A restored cluster starts to expire its leases at once, so the mirror is started first and waits for it.
    const dialTimeout = cutsOver || this.given.has("dial-timeout") ? undefined : seconds(600n);
    const open = isDryRun ? openDestination : openDestinationForWrite;
    await source.waitUntilReachable();
    const { failToConnect } = await import("../transfer/move-cluster/move-errors.js");
    const notice = setTimeout(() => {
      if (!isStderrInteractive()) void writeError("Waiting for the destination to respond").catch(() => {});
    }, 3_000);
    await using destination = await open(source, address, values, { dialTimeout, sendsLargeRequests: true })
      .catch(failToConnect)
      .finally(() => clearTimeout(notice));
    const { keepRevisions } = await import("../transfer/move-cluster/keep-revisions.js");
    const opsMax = Number(values["max-txn-ops"]);
    await keepRevisions(source, destination, {
      opsMax,
      cutsOver,
      liftsFence,
      skipsAuth,
      trustsClients,
      isDryRun,
      isConfirmed,
      client,
    });
  }
}

type Values = FlagValues<typeof MakeMirror.flags>;

/** Throws Failure (exit code 128) for a flag that has no meaning with `--keep-revisions`, or none without it. */
function checkMoveFlags(values: Values): void {
  const refuse = (names: readonly (keyof Values)[], problem: string): void => {
    const name = names.find((one) => values[one]);
    if (name !== undefined) throw badArguments(`--${name} ${problem}`);
  };
  if (!values["cut-over"]) refuse(["client-cacert", "client-cert", "client-host", "client-key"], "needs --cut-over");
  if (!values["keep-revisions"])
    return refuse(["cut-over", "lift-fence", "skip-auth", "trusted-clients", "yes"], "needs --keep-revisions");
  const partial = ["prefix", "dest-prefix", "no-dest-prefix", "rev", "at", "until", "leases", "auth"] as const;
  refuse(partial, "cannot be used with --keep-revisions, which copies the whole cluster");
  if (values["cut-over"]) refuse(["lift-fence"], "cannot be used with --cut-over: prepare the rollback first");
  else refuse(["skip-auth", "trusted-clients", "dry-run"], "needs --cut-over");
}

/** Throws Failure (exit code 128) for conflicting flags. */
function checkFlags(values: Values, { prefix, destPrefix }: PrefixMapping): void {
  const { auth, leases, until } = values;
  if (values["dry-run"] && (auth || leases || until !== "")) {
    throw badArguments("--dry-run only compares keys: remove --auth, --leases and --until");
  }
  // With a different destination prefix, copied permissions would refer to the wrong keys. The source and destination could also be the
  // same cluster. `--leases` would then renew the original leases forever.
  if ((auth || leases) && Buffer.compare(prefix, destPrefix) !== 0) {
    throw badArguments("--auth and --leases cannot be used with a different destination prefix");
  }
  if (until !== "" && !until.startsWith(values.prefix)) {
    throw badArguments("the --until key must start with --prefix, because the mirror watches only that prefix");
  }
}

async function summarize(source: Session, mirror: Mirror): Promise<void> {
  const { revision } = mirror.state;
  const { leases, users, roles } = mirror.counts;
  const others = `${formatCount(leases, "lease")}, ${formatCount(users, "user")} and ${formatCount(roles, "role")}`;
  const message = `Mirrored the keys up to revision ${revision}, ${others}`;
  await source.print({ kind: "summary", message, counts: { revision, leases, users, roles } });
  if (mirror.newUsers.length > 0) {
    const names = mirror.newUsers.map((name) => goQuote(name)).join(", ");
    await writeError(
      `Passwords were not copied. Set the passwords of ${names} at the destination before you run 'auth enable' there.`,
    );
  }
}

function buildPlan(values: Values, move: PrefixMapping, revision: bigint): MirrorPlan {
  // `--rev` is the first revision to copy. With `--at`, the revision at that time counts as already copied, so copying starts one revision
  // later.
  const since = values.at === "" ? revision : revision + 1n;
  return {
    ...move,
    since: since > 1n ? since : undefined,
    opsMax: Number(values["max-txn-ops"]),
    until: values.until === "" ? undefined : byteTextToBytes(values.until),
    withLeases: values.leases || (values.until !== "" && Buffer.compare(move.prefix, move.destPrefix) === 0),
    withAuth: values.auth,
  };
}

/**
 * Runs the mirror and shows progress on a terminal. Without `--until`, also prints the number of copied changes to stdout every 30 s, as
 * etcdctl does.
 */
async function runWithProgress(mirror: Mirror, { until }: MirrorPlan): Promise<void> {
  if (isStderrInteractive()) await mirror.measure();
  using progress = new ProgressLine(progressText(mirror));
  if (until !== undefined) return await mirror.run();
  const ending = new AbortController();
  try {
    return await Promise.race([mirror.run(), printTotals(mirror, progress, ending.signal)]);
  } finally {
    ending.abort();
  }
}

/** Interval between the totals printed to stdout. */
const totalIntervalMs = 30_000;

async function printTotals({ state }: Mirror, progress: ProgressLine, signal: AbortSignal): Promise<never> {
  for (;;) {
    await delay(totalIntervalMs, undefined, { signal });
    progress.clear();
    await writeOut(`${state.changes}\n`);
  }
}

/** Returns a function that formats the progress line. Each call reports the rate since the previous call. */
function progressText({ state }: Mirror): () => string {
  const startedMs = performance.now();
  let before = { changes: 0, sizeBytes: 0, atMs: startedMs };
  return () => {
    const { phase, changes, sizeBytes, baseKeys, revision } = state;
    const nowMs = performance.now();
    const elapsedSeconds = (nowMs - before.atMs) / 1_000;
    const perSecond = Math.round((changes - before.changes) / elapsedSeconds);
    const bytesPerSecond = BigInt(Math.round((sizeBytes - before.sizeBytes) / elapsedSeconds));
    before = { changes, sizeBytes, atMs: nowMs };
    const rate = `${humanSize(BigInt(sizeBytes))}, ${perSecond}/s, ${humanSize(bytesPerSecond)}/s`;
    if (phase === "follow") return `mirroring at revision ${revision}: ${changes} changes, ${rate}`;
    const total = baseKeys === undefined ? "" : ` of ${baseKeys}`;
    return `copying existing keys: ${changes}${total} keys, ${rate}${timeLeft(state, nowMs - startedMs)}`;
  };
}

/** Estimates the time left for the initial copy from the average rate. */
function timeLeft({ baseKeys, changes }: MirrorState, passedMs: number): string {
  if (baseKeys === undefined || changes === 0 || changes > baseKeys) return "";
  return `, ${humanSeconds(((baseKeys - changes) * passedMs) / changes / 1_000)} left`;
}
