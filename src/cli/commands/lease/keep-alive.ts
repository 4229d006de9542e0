/** `lease keep-alive`: keeps renewing a lease until it expires or is revoked. With `--once`, renews it a single time. */
import { status } from "../../../../proto/status.js";
import { leaseId } from "../../../base/format-numbers.js";
import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { leaseIdArgument } from "../../command-line/argument-checks.js";
import { boolean } from "../../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import type { Session } from "../../session/session.js";
import { writeOut } from "../../terminal/streams.js";

const flags = { once: boolean("renew the lease once and exit") } as const;

export default class LeaseKeepAlive extends BaseCommand<typeof flags> {
  static override summary = "Keeps leases alive (renew)";
  static override usage = "lease keep-alive [options] <leaseID>";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: { once } }: Call<typeof flags>): Promise<void> {
    const [text] = args;
    if (text === undefined || args.length !== 1) {
      throw badArguments("lease keep-alive command needs lease ID as argument");
    }
    const id = leaseIdArgument(text);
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
