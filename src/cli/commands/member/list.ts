/** `member list`: lists the members of the cluster. */
import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { getFlags, isSerializable } from "../get.js";

export default class MemberList extends BaseCommand<typeof MemberList> {
  static override strict = true;
  static override summary = "Lists all members in the cluster";
  static override isDestructive = false;
  static override flags = {
    consistency: Flags.string({ summary: "l for linearizable, s for serializable", default: "l" }),
  };

  protected async execute({ flags: { consistency } }: Call<typeof MemberList>): Promise<void> {
    // For an invalid `--consistency`, etcdctl's error quotes the default value ("l") instead of the given value. litectl does the same.
    const linearizable = !isSerializable(consistency, String(getFlags.consistency.default));
    await using session = await this.connect("memberList");
    const response = await session.raw.cluster.memberList({ linearizable }, session.deadline());
    await session.print({ kind: "memberList", response });
  }
}
