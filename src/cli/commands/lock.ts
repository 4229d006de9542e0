/** `lock`: holds a named lock until interrupted, or while a command runs. */
import * as Args from "@oclif/core/args";
import { status } from "../../../proto/status.js";
import { byteText, byteTextToBytes, milliseconds } from "../../base/go/go-formats.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import type { Held } from "../../client/concurrency/types.js";
import { BaseCommand, type Call } from "../base-command.js";
import { duration, integer } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { Holder, reportWait } from "../lock/holder.js";
import type { Session } from "../session/session.js";

/** Lease TTL in seconds if `--ttl` is not positive. */
const ttlFallback = 60;

export default class Lock extends BaseCommand<typeof Lock> {
  static override summary = "Acquires a named lock";
  static override description =
    "Acquires a named lock and holds it until the command exits. Without a command, holds it until interrupted.\n" +
    "The command gets litectl's standard input and signals, and ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment.\n\n" +
    "If the lock is lost, or its lease cannot be renewed, the command and its children get SIGTERM, and then SIGKILL before\n" +
    "the lease can expire. Raise --ttl for a command that must survive a longer outage.\n\n" +
    "'litectl locks' shows holders and waiters by their host, process and LITECTL_CLIENT_NAME.\n" +
    "The exit code is that of the command, 1 if the lock was lost, or 75 if --wait expires first.";
  static override usage = "lock <lockname> [exec-command arg1 arg2 ...]";
  static override category = "concurrency";
  static override isDestructive = false;
  static override examples = [
    "litectl lock deploy -- make deploy",
    "litectl lock migration --wait 0 --ttl 60 -- psql -1 -f migration.sql",
  ];
  static override args = { lockname: Args.string({ required: true }), "exec-command": Args.string() };
  static override flags = {
    ttl: integer({ summary: "session TTL in seconds", default: 10n, counts: "seconds" }),
    wait: duration({
      summary: "maximum wait for the lock; 0 tries once; by default, there is no limit",
      counts: "seconds",
      days: true,
    }),
  };

  protected async execute({ args, argsBeforeDashes, flags: { ttl, wait } }: Call<typeof Lock>): Promise<void> {
    const [name, ...command] = args;
    if (name === undefined) throw badArguments("lock takes a lock name argument and an optional command to execute");
    if (argsBeforeDashes === 1 && (command[0] ?? "") === "") throw badArguments("the command after -- is empty");
    if (argsBeforeDashes === undefined && command.length > 0 && this.given.has("wait"))
      throw badArguments("--wait could be the command's own flag: put -- before the command");
    if (wait < 0n)
      throw badArguments("--wait must not be negative: use 0 to try once, or omit it to wait without a limit");
    // When `lock` runs a command, it prints nothing itself, so any output format is accepted.
    await using session = await this.connect(command.length === 0 ? "range" : undefined);
    const endMs = performance.now() + (this.given.has("wait") ? milliseconds(wait) : Number.POSITIVE_INFINITY);
    const lease = await session.client.leases.grant(
      ttl > 0n ? Number(ttl) : ttlFallback,
      requestDeadline(session, endMs),
    );
    await using holder = new Holder(lease);
    const { held, revision } = await acquire(session, byteTextToBytes(name), holder, endMs);
    // The keys of etcdctl's locks have no value.
    if (command.length === 0)
      return await holder.holdUntilInterrupted(session, held, "session expired", !process.stdout.isTTY);
    const { runWhileHeld } = await import("../lock/run-while-held.js");
    // After an outage during the wait, the lease may be so close to its end that the command would be stopped at once.
    if (lease.remainingMs < lease.ttl * 500) await lease.refresh({ ...session.deadline(), signal: holder.signal });
    if (held.signal.aborted) throw new Failure(ExitCode.Error, status.MutexSessionExpired.message);
    if (holder.signal.aborted) throw new Failure(ExitCode.Error, "context canceled");
    // As in etcdctl, these variables keep their values if they are already set.
    const variables = { ETCD_LOCK_KEY: byteText(held.keyBytes), ETCD_LOCK_REV: `${revision}` };
    const ending = await runWhileHeld(held, command, { ...variables, ...exactEnvironment() });
    if (!(await holder.release(held)))
      throw new Failure(ExitCode.Error, "the lock was lost before the command's end was confirmed");
    if (ending.kind !== "success")
      throw new Failure(ending.kind === "failed" ? ending.exitCode : ExitCode.Error, ending.text);
  }
}

/** A short `--wait` still needs time for its requests. */
function requestDeadline(session: Session, endMs: number): { timeoutMs: number } {
  return { timeoutMs: Math.max(endMs - performance.now(), session.deadline().timeoutMs) };
}

/** Waits for the lock until `endMs`. `revision` is the revision at which the lock was found to be held. */
async function acquire(
  session: Session,
  name: Uint8Array,
  { lease, signal }: Holder,
  endMs: number,
): Promise<{ held: Held; revision: bigint }> {
  const { isKeyDeleted } = await import("../../client/concurrency/claim.js");
  const { claimLock, tryLock } = await import("../../client/concurrency/lock.js");
  const busy = async (): Promise<Failure> => {
    const { describeBusyLock } = await import("../lock/list-locks.js");
    return new Failure(ExitCode.LockBusy, await describeBusyLock(session, name));
  };
  let isBusy = false;
  try {
    // The first attempt distinguishes a busy lock from a server that does not respond.
    if (Number.isFinite(endMs)) {
      const held = await tryLock(session.client, name, { lease, signal, ...requestDeadline(session, endMs) });
      if (held !== undefined) return { held, revision: held.fencingToken };
      if (performance.now() >= endMs) throw await busy();
      isBusy = true;
    }
    const held = await claimLock(session.client, name, {
      lease,
      signal,
      timeoutMs: Math.max(0, endMs - performance.now()),
      report: reportWait,
    });
    return { held, revision: held.acquiredRevision };
  } catch (error) {
    if (isBusy && session.isError(error, "TimedOut")) throw await busy();
    throw lease.signal.aborted || isKeyDeleted(error)
      ? new Failure(ExitCode.Error, status.MutexSessionExpired.message)
      : error;
  }
}
