/** `member promote`: promotes a learner to a voting member. */
import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { memberIdArgument, singleMember } from "../../command-line/argument-checks.js";
import { memberLine } from "../../output/etcdctl-text.js";
import { resolveMemberId } from "../../session/member-argument.js";

const flags = {} as const;

export default class MemberPromote extends BaseCommand<typeof flags> {
  static override summary = "Promotes a non-voting member in the cluster";
  static override usage = "member promote <memberID>";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const member = singleMember(args);
    await using session = await this.connect("memberChange");
    const ID = await resolveMemberId(session, member, memberIdArgument);
    const response = await session.raw.cluster.memberPromote({ ID }, session.deadline());
    const message = memberLine(ID, "promoted in", response.header?.clusterId ?? 0n);
    await session.print({ kind: "memberChange", response, message });
  }
}
