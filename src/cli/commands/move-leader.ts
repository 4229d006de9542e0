/** `move-leader`: transfers leadership to another member. */

import * as Args from "@oclif/core/args";
import { hexId } from "../../base/text/format-numbers.js";
import { BaseCommand, type Call } from "../base-command.js";
import { singleArgument, transfereeArgument } from "../command-line/argument-checks.js";
import { badArguments } from "../failure.js";
import { resolveMemberId } from "../session/member-argument.js";
import type { Session } from "../session/session.js";

export default class MoveLeader extends BaseCommand<typeof MoveLeader> {
  static override summary = "Transfers leadership to another etcd cluster member.";
  static override category = "cluster";
  static override args = { "transferee-member-id": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof MoveLeader>): Promise<void> {
    const text = singleArgument(args, "move-leader command needs 1 argument");
    await using session = await this.connect("moveLeader");
    const targetID = await resolveMemberId(session, text, transfereeArgument);
    const remaining = session.remaining(); // one deadline for all the steps
    const leader = await findLeader(session, remaining);
    const options = session.at(leader.endpoint, remaining());
    const response = await session.raw.maintenance.moveLeader({ targetID }, options);
    const message = `Leadership transferred from ${hexId(leader.id)} to ${hexId(targetID)}`;
    await session.print({ kind: "moveLeader", response, message });
  }
}

/** Finds the leader among the endpoints. Throws Failure with exit code 128 if none is the leader, or 2 if there are no endpoints. */
async function findLeader(session: Session, remaining: ReturnType<Session["remaining"]>) {
  const { raw, endpoints } = session; // throws if there is no endpoint at all
  for (const endpoint of endpoints) {
    const { header, leader } = await raw.maintenance.status({}, session.at(endpoint, remaining()));
    if (header?.memberId === leader) return { endpoint, id: leader };
  }
  throw badArguments(`no leader endpoint given at [${endpoints.join(" ")}]`);
}
