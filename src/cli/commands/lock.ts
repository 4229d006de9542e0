/** `lock`: holds a named lock until interrupted, or while a command runs. */
import * as Args from "@oclif/core/args";
import { status } from "../../../proto/status.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import { aborted, abortOnInterrupt, withSignalsIgnored } from "../../base/signals.js";
import type { Claim } from "../../client/concurrency/claim.js";
import { BaseCommand, type Call } from "../base-command.js";
import { integer } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { runCommand } from "../terminal/run-command.js";

/** Lease TTL in seconds if `--ttl` is not positive. */
const ttlFallback = 60;

export default class Lock extends BaseCommand<typeof Lock> {
  static override summary = "Acquires a named lock";
  static override description =
    "Acquires a named lock and holds it until the command exits. Without a command, holds it until interrupted.\n" +
    "The command gets ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment.";
  static override usage = "lock <lockname> [exec-command arg1 arg2 ...]";
  static override category = "concurrency";
  static override isDestructive = false;
  static override examples = ["litectl lock deploy -- make deploy"];
  static override args = { lockname: Args.string({ required: true }), "exec-command": Args.string() };
  static override flags = { ttl: integer({ summary: "session TTL in seconds", default: 10n, counts: "seconds" }) };

  protected async execute({ args, flags: { ttl } }: Call<typeof Lock>): Promise<void> {
    const [name, ...command] = args;
    if (name === undefined) throw badArguments("lock takes a lock name argument and an optional command to execute");
    // When `lock` runs a command, it prints nothing itself, so any output format is accepted.
    await using session = await this.connect(command.length === 0 ? "range" : undefined);
    const { isKeyDeleted } = await import("../../client/concurrency/claim.js");
    const { claimLock } = await import("../../client/concurrency/lock.js");
    // Disposing of the lease revokes it, which also deletes the lock's key.
    await using lease = await session.client.leases.grant(ttl > 0n ? Number(ttl) : ttlFallback, noDeadline);
    const signal = abortOnInterrupt();
    const held = await claimLock(session.client, byteTextToBytes(name), { lease, signal }).catch((error: unknown) => {
      throw lease.signal.aborted || isKeyDeleted(error)
        ? new Failure(ExitCode.Error, status.MutexSessionExpired.message)
        : error;
    });
    if (command.length > 0) return await runWithLock(held, command);
    await show(session, held.keyBytes);
    const end = await Promise.race([aborted(signal), lease.lost]);
    if (end !== "interrupted") throw new Failure(ExitCode.Error, "session expired");
    await held.release(noDeadline);
  }
}

async function show(session: Session, key: Uint8Array): Promise<void> {
  const response = await session.raw.kv.range({ key }, noDeadline);
  if (response.kvs.length === 0) throw new Failure(ExitCode.Error, "lock lost on init");
  await session.print({ kind: "range", response });
}

/**
 * Runs the command and releases the lock. As in etcdctl, ETCD_LOCK_KEY and ETCD_LOCK_REV keep their values if they are already set. If the
 * command fails, throws Failure with the command's exit code.
 */
async function runWithLock(held: Claim, command: readonly string[]): Promise<void> {
  const variables = { ETCD_LOCK_KEY: byteText(held.keyBytes), ETCD_LOCK_REV: `${held.acquiredRevision}` };
  const ending = await withSignalsIgnored(() => runCommand(command, { ...variables, ...exactEnvironment() }));
  await held.release(noDeadline);
  switch (ending.kind) {
    case "success":
      return;
    case "failed":
      throw new Failure(ending.exitCode, ending.text);
    case "notStarted":
      throw new Failure(ExitCode.Error, ending.text);
  }
}
