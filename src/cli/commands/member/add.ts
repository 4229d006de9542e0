/** `member add`: adds a member to the cluster, before that member is started. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { peerUrls } from "../../command-line/argument-checks.js";
import { badArguments } from "../../failure.js";

export default class MemberAdd extends BaseCommand<typeof MemberAdd> {
  static override summary = "Adds a member into the cluster";
  static override examples = ["litectl member add m4 --peer-urls=http://10.0.0.4:2380 --learner"];
  static override args = { memberName: Args.string({ required: true }) };
  static override flags = {
    learner: Flags.boolean({ summary: "add the member as a non-voting learner" }),
    "peer-urls": Flags.string({ summary: "comma separated peer URLs for the new member", default: "" }),
  };

  protected async execute({ args, flags: given }: Call<typeof MemberAdd>): Promise<void> {
    const [name] = args;
    if (name === undefined) throw badArguments("member name not provided");
    if (args.length > 1) throw badArguments(tooManyArgumentsMessage(args));
    const peerURLs = peerUrls(given["peer-urls"]);
    await using session = await this.connect("memberAdd");
    const request = { peerURLs, isLearner: given.learner };
    const response = await session.raw.cluster.memberAdd(request, session.deadline());
    await session.print({ kind: "memberAdd", response, name, peerUrls: given["peer-urls"] });
  }
}

function tooManyArgumentsMessage(args: readonly string[]): string {
  const urls = args.filter((arg) => arg.toLowerCase().startsWith("http"));
  return ["too many arguments", ...urls.map((url) => `did you mean --peer-urls=${url}`)].join(", ");
}
