/** `top`: what a cluster does at the moment, again and again. */
import { setTimeout as delay } from "node:timers/promises";
import { formatDuration, milliseconds } from "../../base/go.js";
import { aborted } from "../../base/signals.js";
import { timerMsMax } from "../../base/timers.js";
import { badArguments, Failure } from "../../explore/failure.js";
import type { Measurer } from "../../explore/members/load.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { boolean, durationWithDays } from "../command-line/flags.js";
import type { Session } from "../session/session.js";

const flags = {
  interval: durationWithDays("time between two measurements", 2n),
  once: boolean("print one measurement and end"),
} as const;

/** Measuring takes calls, too. */
const intervalMin = 100_000_000n;

export default class Top extends BaseCommand<typeof flags> {
  static override summary =
    "Shows what the cluster does: members, calls, latency, space, and the keys that are written most";
  static override description =
    `Measures the members every two seconds, and redraws the screen until q or Ctrl-C. Into a pipe or with -w, it prints each measurement.

CALLS/S and FSYNC (the mean time to store a batch of the log) come from the members' /metrics, and are - where that cannot be read.
READ is what a linearizable read takes from here. Keys are counted by their two upper folders, from a watch on all keys: every value
that is written is sent to this program.

-w json prints an object a line: {"time", "seconds", "revision", "revisions_per_second", "members": [{"id", "name", "role": "leader",
"follower", "learner", "silent" or "unknown", "error", "calls_per_second", "read_ms", "fsync_ms", "size_bytes", "in_use_bytes", "quota_bytes"}],
"keys": [{"prefix", "writes_per_second"}], "keys_error"}. What is not known is left out.`;
  static override usage = "top [options]";
  static override examples = ["litectl top", "litectl top --once -w json | jq .revisions_per_second"];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: { interval, once } }: Call<typeof flags>): Promise<void> {
    if (args.length > 0) throw badArguments("top takes no arguments: --endpoints says which cluster to look at");
    if (milliseconds(interval) > timerMsMax) throw badArguments("--interval is at most 596h");
    if (interval < intervalMin) throw badArguments(`--interval is at least ${formatDuration(intervalMin)}`);
    await using session = await this.connect("report");
    await measureAgain(session, { intervalMs: milliseconds(interval), once });
  }
}

interface Rhythm {
  readonly intervalMs: number;
  /** Ends after one measurement. */
  readonly once: boolean;
}

/** Throws Failure if no endpoint tells who the members are. */
export async function measureAgain(session: Session, { intervalMs, once }: Rhythm): Promise<void> {
  const [{ WriteCounter }, { Measurer }, { reportOf }] = await Promise.all([
    import("../../explore/keys/write-counter.js"),
    import("../../explore/members/load.js"),
    import("../output/top-lines.js"),
  ]);
  await using counter = await WriteCounter.start(session, watchMsMax);
  const measurer = await Measurer.start(session, counter);
  if (session.isForPerson && !once) {
    session.hush();
    return await live(measurer, intervalMs);
  }
  for (;;) {
    await delay(intervalMs);
    await session.print(reportOf(await measurer.measure()));
    if (once) return;
  }
}

/** How long to wait for a watch before the first measurement. */
const watchMsMax = 2_000;

/** Draws measurements until the user leaves. What fails is shown in their place: the next one may succeed. */
async function live(measurer: Measurer, intervalMs: number): Promise<void> {
  const { linesOf } = await import("../output/top-lines.js");
  const { Screen } = await import("../terminal/full-screen.js");
  using screen = new Screen();
  const left = aborted(screen.left);
  screen.show(() => ["measuring ..."]);
  for (;;) {
    // Rejects only when the user leaves.
    await delay(intervalMs, undefined, { signal: screen.left }).catch(() => undefined);
    if (screen.left.aborted) return;
    const result = await Promise.race([measurer.measure().catch(asFailure), left]);
    if (result === "interrupted") return;
    screen.show((rows) => (result instanceof Failure ? result.message.split("\n") : linesOf(result, rows)));
  }
}

function asFailure(error: unknown): Failure {
  if (error instanceof Failure) return error;
  throw error;
}
