/** `member remove`: removes a member from the cluster. */
import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { memberIdArgument, singleMember } from "../../command-line/argument-checks.js";
import { memberLine } from "../../output/etcdctl-text.js";
import { resolveMemberId } from "../../session/member-argument.js";

const flags = {} as const;

export default class MemberRemove extends BaseCommand<typeof flags> {
  static override summary = "Removes a member from the cluster";
  static override usage = "member remove <memberID>";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const member = singleMember(args);
    await using session = await this.connect("memberChange");
    const ID = await resolveMemberId(session, member, memberIdArgument);
    const response = await session.raw.cluster.memberRemove({ ID }, session.deadline());
    const message = memberLine(ID, "removed from", response.header?.clusterId ?? 0n);
    await session.print({ kind: "memberChange", response, message });
  }
}
