/** `lease keep-alive`: keeps renewing a lease until it expires or is revoked. With `--once`, renews it a single time. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { status } from "../../../../proto/status.js";
import { leaseId } from "../../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { leaseIdArgument, singleArgument } from "../../command-line/argument-checks.js";
import { ExitCode, Failure } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import type { Session } from "../../session/session.js";
import { writeOut } from "../../terminal/streams.js";

export default class LeaseKeepAlive extends BaseCommand<typeof LeaseKeepAlive> {
  static override summary = "Keeps leases alive (renew)";
  static override isDestructive = false;
  static override args = { leaseID: Args.string({ required: true }) };
  static override flags = { once: Flags.boolean({ summary: "renew the lease once and exit" }) };

  protected async execute({ args, flags: { once } }: Call<typeof LeaseKeepAlive>): Promise<void> {
    const id = leaseIdArgument(singleArgument(args, "lease keep-alive command needs lease ID as argument"));
    await using session = await this.connect("leaseKeepAlive");
    try {
      await (once ? renewOnce(session, id) : renewUntilGone(session, id));
    } catch (error) {
      throw session.failure(error, ExitCode.BadConnection);
    }
  }
}

async function renewOnce(session: Session, id: bigint): Promise<void> {
  const response = await session.raw.lease.keepAliveOnce(id, noDeadline);
  if (response.TTL <= 0n) throw new Failure(ExitCode.BadConnection, status.LeaseNotFound.message);
  await session.print({ kind: "leaseKeepAlive", response });
}

async function renewUntilGone(session: Session, id: bigint): Promise<void> {
  for await (const response of session.raw.lease.keepAlive(id, noDeadline)) {
    if (response.TTL <= 0n) break;
    await session.print({ kind: "leaseKeepAlive", response });
  }
  if (session.printer.format === "simple") await writeOut(`lease ${leaseId(id)} expired or revoked.\n`);
}
