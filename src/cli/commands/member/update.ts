/** `member update`: changes a member's peer URLs. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { memberIdArgument, peerUrls, singleMember } from "../../command-line/argument-checks.js";
import { memberLine } from "../../output/etcdctl-text.js";
import { resolveMemberId } from "../../session/member-argument.js";

export default class MemberUpdate extends BaseCommand<typeof MemberUpdate> {
  static override summary = "Updates a member in the cluster";
  static override args = { memberID: Args.string({ required: true }) };
  static override flags = {
    "peer-urls": Flags.string({ summary: "comma separated peer URLs for the updated member", default: "" }),
  };

  protected async execute({ args, flags: given }: Call<typeof MemberUpdate>): Promise<void> {
    const member = singleMember(args);
    const peerURLs = peerUrls(given["peer-urls"]);
    await using session = await this.connect("memberChange");
    const ID = await resolveMemberId(session, member, memberIdArgument);
    const response = await session.raw.cluster.memberUpdate({ ID, peerURLs }, session.deadline());
    const message = memberLine(ID, "updated in", response.header?.clusterId ?? 0n);
    await session.print({ kind: "memberChange", response, message });
  }
}
