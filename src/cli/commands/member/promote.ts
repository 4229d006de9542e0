/** `member promote`: promotes a learner to a voting member. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { memberIdArgument, singleMember } from "../../command-line/argument-checks.js";
import { memberLine } from "../../output/etcdctl-text.js";
import { resolveMemberId } from "../../session/member-argument.js";

export default class MemberPromote extends BaseCommand<typeof MemberPromote> {
  static override summary = "Promotes a non-voting member in the cluster";
  static override args = { memberID: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof MemberPromote>): Promise<void> {
    const member = singleMember(args);
    await using session = await this.connect("memberChange");
    const ID = await resolveMemberId(session, member, memberIdArgument);
    const response = await session.raw.cluster.memberPromote({ ID }, session.deadline());
    const message = memberLine(ID, "promoted in", response.header?.clusterId ?? 0n);
    await session.print({ kind: "memberChange", response, message });
  }
}
