/** `elect`: campaigns in an election and stays leader until interrupted, or observes the election. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { abortOnInterrupt } from "../../base/signals.js";
import type { Codec } from "../../client/index.js";
import { BaseCommand, type Call } from "../base-command.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { Holder, reportWait } from "../lock/holder.js";
import { noDeadline } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";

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
    const election = byteTextToBytes(name);
    await (proposal === undefined
      ? observe(session, election)
      : campaign(session, election, byteTextToBytes(proposal)));
  }
}

/** Lease TTL in seconds. A leader that stops renewing its lease loses leadership after this time. */
const sessionTtl = 60;

async function campaign(session: Session, name: Uint8Array, proposal: Uint8Array): Promise<void> {
  const { isKeyDeleted } = await import("../../client/concurrency/claim.js");
  const { campaignIn } = await import("../../client/concurrency/election.js");
  await using holder = new Holder(await session.client.leases.grant(sessionTtl, noDeadline));
  const { lease, signal } = holder;
  const expired = "elect: session expired";
  const held = await campaignIn(session.client, name, proposal, { lease, signal, report: reportWait }).catch(
    (error: unknown) => {
      throw lease.signal.aborted || isKeyDeleted(error) ? new Failure(ExitCode.Error, expired) : error;
    },
  );
  await holder.holdUntilInterrupted(session, held, expired);
}

/** Preserves proposals that are not valid UTF-8. */
const exactText: Codec<string> = { encode: byteTextToBytes, decode: byteText };

async function observe(session: Session, name: Uint8Array): Promise<void> {
  const { observeLeaderIn } = await import("../../client/concurrency/election.js");
  const signal = abortOnInterrupt();
  const options = { ...noDeadline, signal };
  try {
    for await (const { leader, revision } of observeLeaderIn(session.client.as(exactText), name, options)) {
      if (leader === undefined) continue;
      const { keyBytes: key, value, createRevision, modRevision, version, lease = 0n } = leader;
      const kv = { key, value: byteTextToBytes(value), createRevision, modRevision, version: BigInt(version), lease };
      // The other formats include a response header, which the SDK's watch events do not have.
      const isSimple = session.printer.format === "simple";
      const header = isSimple ? undefined : (await session.raw.kv.range({ key, countOnly: true }, options)).header;
      await session.print({
        kind: "range",
        response: { header: header && { ...header, revision }, kvs: [kv], more: false, count: 0n },
      });
    }
  } catch (error) {
    if (!signal.aborted) throw session.failure(error, ExitCode.Error, () => "elect: observer lost");
  }
}
