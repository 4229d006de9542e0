/** `member update`: changes a member's peer URLs. */
import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { memberIdArgument, peerUrls, singleMember } from "../../command-line/argument-checks.js";
import { text } from "../../command-line/flags.js";
import { memberLine } from "../../output/etcdctl-text.js";
import { resolveMemberId } from "../../session/member-argument.js";

const flags = { "peer-urls": text("comma separated peer URLs for the updated member") } as const;

export default class MemberUpdate extends BaseCommand<typeof flags> {
  static override summary = "Updates a member in the cluster";
  static override usage = "member update <memberID> [options]";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: given }: Call<typeof flags>): Promise<void> {
    const member = singleMember(args);
    const peerURLs = peerUrls(given["peer-urls"]);
    await using session = await this.connect("memberChange");
    const ID = await resolveMemberId(session, member, memberIdArgument);
    const response = await session.raw.cluster.memberUpdate({ ID, peerURLs }, session.deadline());
    const message = memberLine(ID, "updated in", response.header?.clusterId ?? 0n);
    await session.print({ kind: "memberChange", response, message });
  }
}
