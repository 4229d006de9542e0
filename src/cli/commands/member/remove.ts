/** `member remove`: removes a member from the cluster. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { memberIdArgument, singleMember } from "../../command-line/argument-checks.js";
import { memberLine } from "../../output/etcdctl-text.js";
import { resolveMemberId } from "../../session/member-argument.js";

export default class MemberRemove extends BaseCommand<typeof MemberRemove> {
  static override summary = "Removes a member from the cluster";
  static override args = { memberID: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof MemberRemove>): Promise<void> {
    const member = singleMember(args);
    await using session = await this.connect("memberChange");
    const ID = await resolveMemberId(session, member, memberIdArgument);
    const response = await session.raw.cluster.memberRemove({ ID }, session.deadline());
    const message = memberLine(ID, "removed from", response.header?.clusterId ?? 0n);
    await session.print({ kind: "memberChange", response, message });
  }
}
