/** `elect`: campaigns in an election and stays leader until interrupted, or observes the election. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { byteTextToBytes } from "../../base/go-formats.js";
import { aborted, abortOnInterrupt } from "../../base/signals.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { leaders, QueueEntry } from "../tasks/lock-queue.js";

export default class Elect extends BaseCommand<typeof Elect> {
  static override summary = "Observes and participates in leader election";
  static override category = "concurrency";
  static override isDestructive = false;
  static override examples = ["litectl elect service host1:8080", "litectl elect service -l"];
  static override args = { "election-name": Args.string({ required: true }), proposal: Args.string() };
  static override flags = { listen: Flags.boolean({ summary: "observation mode", char: "l" }) };

  protected async execute({ args, flags: { listen } }: Call<typeof Elect>): Promise<void> {
    const [name, proposal] = args;
    if (name === undefined || args.length > 2) {
      throw badArguments("elect takes one election name argument and an optional proposal argument");
    }
    if (listen && proposal !== undefined) throw badArguments("proposal given but -l is set");
    if (!listen && proposal === undefined) throw badArguments("no proposal argument but -l not set");
    await using session = await this.connect("range");
    await (proposal === undefined ? observe(session, name) : campaign(session, name, byteTextToBytes(proposal)));
  }
}

/** Lease TTL in seconds. A leader that stops renewing its lease loses leadership after this time. */
const sessionTtl = 60;

async function campaign(session: Session, name: string, proposal: Uint8Array): Promise<void> {
  await using lease = await session.client.leases.grant(sessionTtl, noDeadline);
  const signal = abortOnInterrupt();
  const queue = new QueueEntry(session.raw, name, lease);
  const { key } = await queue.reachFront(proposal, signal).catch((error: unknown) => {
    throw lease.signal.aborted ? sessionExpired() : error;
  });
  await session.print({ kind: "range", response: await session.raw.kv.range({ key }, noDeadline) });
  const end = await Promise.race([aborted(signal), lease.lost]);
  if (end !== "interrupted") throw sessionExpired();
  await queue.leave();
}

function sessionExpired(): Failure {
  return new Failure(ExitCode.Error, "elect: session expired");
}

async function observe(session: Session, name: string): Promise<void> {
  const signal = abortOnInterrupt();
  try {
    for await (const { header, leader } of leaders(session.raw, name, signal)) {
      await session.print({ kind: "range", response: { header, kvs: [leader], more: false, count: 0n } });
    }
  } catch (error) {
    if (!signal.aborted) throw session.failure(error, ExitCode.Error, () => "elect: observer lost");
  }
}
