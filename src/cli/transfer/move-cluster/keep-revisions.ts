/** `make-mirror --keep-revisions`: checks the state of both clusters, and then follows the source or cuts over. */
import { AlarmType } from "../../../../proto/gen/etcd/rpc.js";
import { fenceId, isFence, isMoved, mirrorLockId, movedId } from "../../../../proto/status.js";
import { sleep } from "../../../base/async/abort.js";
import { formatCount, hexId } from "../../../base/text/format-numbers.js";
import { isEtcdError } from "../../../client/index.js";
import { badArguments, ExitCode, Failure } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { ProgressLine } from "../../terminal/progress-line.js";
import { canPrompt, requireConfirmation } from "../../terminal/prompts.js";
import { isStderrInteractive, writeError, writeOut } from "../../terminal/streams.js";
import { forEach } from "../mirror-leases.js";
import { CutOver } from "./cut-over.js";
import type { AccessPlan } from "./cut-over-clients.js";
import { Guard } from "./guard.js";
import { LagMeter } from "./lag-meter.js";
import { describeSilence, moveErrorText, restartAdvice } from "./move-errors.js";
import { isTransient, type Move, MovingCluster } from "./moving-cluster.js";
import { isLocked } from "./replay-lock.js";
import { RevisionMirror } from "./revision-mirror.js";

export interface MovePlan extends AccessPlan {
  readonly opsMax: number;
  readonly cutsOver: boolean;
  readonly liftsFence: boolean;
  readonly trustsClients: boolean;
  readonly isDryRun: boolean;
  readonly isConfirmed: boolean;
}

const sampleMs = 1_000;
/** A cutover waits for the mirror to notice its end. */
const alarmsMs = 200;
/** The time in which a guard normally notices that its fence is being lifted. */
const guardEndMs = 1_000;
/** Interval between the lines on stdout. A terminal shows the lag continuously instead. */
const lineMs = 10_000;

export async function keepRevisions(source: Session, destination: Session, plan: MovePlan): Promise<void> {
  const move = { source: new MovingCluster(source), destination: new MovingCluster(destination) };
  try {
    await run(move, plan);
  } catch (error) {
    throw isEtcdError(error) ? new Failure(ExitCode.Error, moveErrorText(error, move)) : error;
  }
}

async function run(move: Move, plan: MovePlan): Promise<void> {
  const confirm = async (description: string): Promise<void> => {
    if (!plan.isConfirmed && !canPrompt())
      throw badArguments("nothing was changed: pass --yes to go ahead without a terminal");
    await requireConfirmation({ description, isConfirmed: plan.isConfirmed });
  };
  const [here, there] = await Promise.all([move.source.fence.alarms(), move.destination.fence.alarms()]);
  // A source that is out of space is a good reason to move.
  const [alarm] = [...there.others, ...here.others.filter((one) => one.alarm === AlarmType.CORRUPT)];
  if (alarm !== undefined) {
    const kind = alarm.alarm === AlarmType.CORRUPT ? "CORRUPT" : "NOSPACE";
    throw new Failure(
      ExitCode.Error,
      `the ${there.others.length > 0 ? "destination" : "source"} has a ${kind} alarm: run 'litectl doctor' there`,
    );
  }
  const [from, to] = await Promise.all([move.source.header(), move.destination.header()]);
  // Clients such as Patroni would reject the lower Raft term, and a guard could not tell the clusters apart.
  if (from?.clusterId === to?.clusterId)
    throw badArguments(
      "the destination has the source's cluster ID: it is the same cluster, or must be restored with another --initial-cluster-token",
    );
  if (here.fences.length === 0 && (await isLocked(move.source, mirrorLockId)))
    throw new Failure(
      ExitCode.Error,
      "the source is the destination of a running mirror: check whether the addresses are swapped",
    );
  const mirror = new RevisionMirror(move, plan.opsMax);
  if (there.fences.length > 0) {
    if (!plan.liftsFence)
      throw new Failure(
        ExitCode.Error,
        "the destination is fenced by a cutover. To prepare a rollback, cut its clients off, restart it, and run the mirror with --lift-fence and without --cut-over.",
      );
    if (there.fences.some(isMoved) && !there.fences.includes(movedId(from?.clusterId ?? 0n)))
      throw new Failure(
        ExitCode.Error,
        "the destination's data has moved to another cluster than this source, so its fence stays. For details, run 'litectl doctor' there.",
      );
    await liftFence(move.destination, mirror, confirm);
  } else if (!plan.cutsOver && !plan.isConfirmed && here.fences.length === 0 && (await looksSwapped(move))) {
    await mirror.prepare();
    await writeError(
      "Warning: the source looks like a restored copy of the destination, so the addresses may be swapped",
    );
    await confirm(`Mirror to ${move.destination.session.endpoints.join(",")}`);
  }
  if (plan.cutsOver) await new CutOver(move, mirror).run({ ...plan, confirm }, here);
  else await guard(move, mirror, here.fences.find(isMoved) ?? (await follow(move, mirror)));
}

async function liftFence(
  old: MovingCluster,
  mirror: RevisionMirror,
  confirm: (text: string) => Promise<void>,
): Promise<void> {
  const isSealed = await old.fence.isSealed();
  await checkLeasesAlive(old);
  await mirror.check.latest();
  await confirm("Lift the destination's fence, so that any client that can still reach it can write to it");
  if (isSealed) {
    // Leases can be renewed only without the seal, and must not expire until they are.
    await old.fence.raise(fenceId(1), false);
    await old.fence.lift(isMoved);
  }
  // A guard that has not ended yet would take the mirror's renewals for those of a client.
  const renewing = sleep(isSealed ? 0 : guardEndMs, undefined).then(() => mirror.prepare());
  await Promise.all([old.fence.dismissGuard(), renewing]);
  await checkLeasesAlive(old);
  await old.fence.lift(isFence);
}

/** Does what is left for the mirror once the source has the alarm `moved`. */
async function guard(move: Move, mirror: RevisionMirror, moved: bigint): Promise<void> {
  const { source, destination } = move;
  if (moved !== movedId((await destination.header())?.clusterId ?? 0n))
    throw new Failure(
      ExitCode.Error,
      "the source is fenced, because its data has moved to another cluster than this destination",
    );
  if (!(await source.fence.isSealed())) return await new Guard(move, mirror, moved).run();
  await mirror.leases.renew(await source.leases());
  await writeOut(`The source has moved at revision ${await source.revision()}, and needs no guard.\n`);
}

/**
 * Equal clusters pass every check in both directions, but a restored copy that mirrors to its original would replay the expiry of leases
 * whose holders are alive. A restore starts a new Raft log, which is then shorter than the history.
 */
async function looksSwapped({ source, destination }: Move): Promise<boolean> {
  const [here, there] = await Promise.all(
    [source, destination].map((one) => one.raw.maintenance.status({}, one.call())),
  );
  const [revision = 0n, index = 0n] = [here?.header?.revision, here?.raftIndex];
  const thereIndex = there?.raftIndex ?? 0n;
  // If both were once restored, the copy has the shorter log. So may the source of a resumed mirror, but rarely at an equal revision.
  return index < revision && (revision <= thereIndex || (index < thereIndex && revision === there?.header?.revision));
}

/** A lease that fell due under the fence cannot be renewed, and its keys would be deleted as soon as the fence is lifted. */
async function checkLeasesAlive(cluster: MovingCluster): Promise<void> {
  await forEach(await cluster.leases(), async (ID) => {
    if ((await cluster.raw.lease.leaseTimeToLive({ ID }, cluster.call())).TTL > 0n) return;
    const advice = "restart all its members, which gives every lease its full TTL, and run this command again at once";
    throw new Failure(ExitCode.Error, `lease ${hexId(ID)} has run out at the fenced destination: ${advice}`);
  });
}

/** Mirrors until a cutover has marked the source as moved. Returns the member ID of that alarm. */
async function follow(move: Move, mirror: RevisionMirror): Promise<bigint> {
  const ending = new AbortController();
  const findMoved = async (): Promise<bigint | undefined> => (await move.source.fence.alarms()).fences.find(isMoved);
  const untilMoved = async (): Promise<bigint | undefined> => {
    for (; !ending.signal.aborted; await sleep(alarmsMs, ending.signal)) {
      const moved = await findMoved().catch((error: unknown) => {
        if (!isTransient(error)) throw error;
      });
      if (moved !== undefined) return moved;
    }
    return undefined;
  };
  try {
    await ProgressLine.during(
      () => "comparing the clusters",
      () => mirror.prepare().then(() => mirror.claim()),
    );
    await writeOut(`Mirroring from revision ${mirror.revision}\n`);
    return (await Promise.race([untilMoved(), mirror.run(), showLag(move, mirror, ending.signal)])) as bigint;
  } catch (error) {
    // Clients may have written to the destination before this process saw the end of the cutover.
    const moved = await findMoved().catch(() => undefined);
    if (moved !== undefined) return moved;
    throw isEtcdError(error) ? new Failure(ExitCode.Error, `${moveErrorText(error, move)}\n${restartAdvice}`) : error;
  } finally {
    ending.abort();
    await mirror.stop();
  }
}

async function showLag({ source }: Move, mirror: RevisionMirror, signal: AbortSignal): Promise<void> {
  const meter = new LagMeter();
  let sampledMs = performance.now();
  const text = (): string => {
    const silence = describeSilence("source", sampledMs) ?? mirror.silence;
    const lag = silence ?? `${formatCount(Number(meter.lag), "revision")} behind`;
    return `At revision ${mirror.revision}, ${lag}`;
  };
  using progress = new ProgressLine(text);
  const timer = isStderrInteractive()
    ? undefined
    : setInterval(() => void writeOut(`${text()}\n`).catch(() => {}), lineMs).unref();
  try {
    for (let wasCaughtUp = false; !signal.aborted; await sleep(sampleMs, signal)) {
      const revision = await source.revision({ signal }).catch((error: unknown) => {
        if (!isTransient(error)) throw error;
      });
      if (revision === undefined) continue;
      sampledMs = performance.now();
      const verdict = meter.sample(sampledMs, revision, mirror.revision);
      if (verdict === "behind" || (verdict === "caught-up" && wasCaughtUp)) continue;
      progress.clear();
      wasCaughtUp = verdict === "caught-up";
      if (wasCaughtUp) await writeOut("Caught up, and ready for --cut-over\n");
      else
        await writeError(
          `Warning: the mirror is not catching up. ${text()}. Check the destination, or wait for fewer writes.`,
        );
    }
  } finally {
    clearInterval(timer);
  }
}
