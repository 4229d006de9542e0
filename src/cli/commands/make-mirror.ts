/** `make-mirror`: copies keys to another cluster and follows their changes. */
import { setTimeout as delay } from "node:timers/promises";
import { humanSize } from "../../base/shown-numbers.js";
import { badArguments } from "../../explore/failure.js";
import { type KeyMove } from "../../explore/transfer/moved-keys.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { atFlag, boolean, type FlagValues, integer, text } from "../command-line/flags.js";
import { humanSeconds, ProgressLine, showsProgress } from "../terminal/progress-line.js";
import { writeOut } from "../terminal/streams.js";
import {
  destinationAddress,
  destinationFlags,
  keyMoveOf,
  moveFlags,
  openDestination,
  openToChange,
} from "../transfer/key-move.js";
import type { Mirror, MirrorPlan, MirrorState } from "../transfer/mirror.js";

const flags = {
  at: atFlag,
  ...destinationFlags,
  ...moveFlags,
  "dry-run": boolean("copy nothing, say how many keys it would write and delete at the destination, and end"),
  "max-txn-ops": integer("most operations in one transaction at the destination", { initial: 128n, sign: "unsigned" }),
  prefix: text("copy the keys with this prefix only"),
  rev: integer("copy only changes from this revision on, if it is above 1"),
} as const;

export default class MakeMirror extends BaseCommand<typeof flags> {
  static override summary = "Makes a mirror at the destination etcd cluster";
  static override description =
    "Copies the keys of --endpoints to the destination, and then every change, until it is interrupted.\n" +
    "Prints every 30 s how many changes were copied. Values are copied and leases are not; keys that only the\n" +
    "destination has stay there.\n\n" +
    "--dry-run compares both sides and prints in JSON: {endpoints, written, replaced, unchanged, deleted, dry_run}. The\n" +
    "endpoints are the destination's; written are all keys, among them those that replace another value and those that are\n" +
    "there already. With --rev, keys are deleted that the source has deleted since.";
  static override usage = "make-mirror [options] <destination>";
  static override examples = ["litectl make-mirror --prefix /config/ --dest-prefix /copy/ 10.0.0.7:2379"];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const missing = "make-mirror takes one destination argument";
    if (args.length > 1) throw badArguments(missing);
    const address = destinationAddress(args[0], values, missing);
    const move = keyMoveOf(values);
    const then = await this.lookBack({ revision: values.rev, at: values.at });
    if (values["dry-run"]) {
      await using source = await this.connect("report");
      await using destination = await openDestination(source, address, values);
      const plan = planOf(values, move, await then(source));
      const { rehearseMirror } = await import("../transfer/mirror-dry-run.js");
      return await rehearseMirror(source, destination, plan);
    }
    await using source = await this.connect();
    await using destination = await openToChange(source, address, values);
    const plan = planOf(values, move, await then(source));
    const { Mirror } = await import("../transfer/mirror.js");
    await report(new Mirror(source.client, destination.raw, plan));
  }
}

function planOf(values: FlagValues<typeof flags>, move: KeyMove, revision: bigint): MirrorPlan {
  // What was made by a time is copied already, as by a revision it is not.
  const since = values.at === "" ? revision : revision + 1n;
  return { ...move, since: since > 1n ? since : undefined, opsMax: Number(values["max-txn-ops"]) };
}

/** Runs the mirror, which ends only by throwing. Prints totals on stdout, and progress on a terminal. */
async function report(mirror: Mirror): Promise<never> {
  if (showsProgress()) await mirror.measure();
  using progress = new ProgressLine(progressText(mirror));
  const ending = new AbortController();
  try {
    return await Promise.race([mirror.run(), totals(mirror, progress, ending.signal)]);
  } finally {
    ending.abort();
  }
}

/** Time between two totals on stdout. */
const totalIntervalMs = 30_000;

async function totals({ state }: Mirror, progress: ProgressLine, signal: AbortSignal): Promise<never> {
  for (;;) {
    await delay(totalIntervalMs, undefined, { signal });
    progress.clear();
    await writeOut(`${state.changes}\n`);
  }
}

/** Returns a function for the text of the progress line, with the rate since its last call. */
function progressText({ state }: Mirror): () => string {
  const startedMs = performance.now();
  let before = { changes: 0, sizeBytes: 0, atMs: startedMs };
  return () => {
    const { phase, changes, sizeBytes, baseKeys, revision } = state;
    const nowMs = performance.now();
    const seconds = (nowMs - before.atMs) / 1_000;
    const perSecond = Math.round((changes - before.changes) / seconds);
    const bytesPerSecond = BigInt(Math.round((sizeBytes - before.sizeBytes) / seconds));
    before = { changes, sizeBytes, atMs: nowMs };
    const rate = `${humanSize(BigInt(sizeBytes))}, ${perSecond}/s, ${humanSize(bytesPerSecond)}/s`;
    if (phase === "follow") return `following, at revision ${revision}: ${changes} changes, ${rate}`;
    const total = baseKeys === undefined ? "" : ` of ${baseKeys}`;
    return `copying what is there: ${changes}${total} keys, ${rate}${timeLeft(state, nowMs - startedMs)}`;
  };
}

/** The time until all keys that were there at the start are copied, at the average rate. */
function timeLeft({ baseKeys, changes }: MirrorState, passedMs: number): string {
  if (baseKeys === undefined || changes === 0 || changes > baseKeys) return "";
  return `, ${humanSeconds(((baseKeys - changes) * passedMs) / changes / 1_000)} left`;
}
