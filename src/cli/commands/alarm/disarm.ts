/** `alarm disarm`: deactivates every alarm, one by one. */
import * as Flags from "@oclif/core/flags";
import type { AlarmMember } from "../../../../proto/gen/etcd/rpc.js";
import { isFence, isMoved } from "../../../../proto/status.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments, ExitCode, Failure } from "../../failure.js";

const actions = { get: 0, deactivate: 2 } as const;

export default class AlarmDisarm extends BaseCommand<typeof AlarmDisarm> {
  static override summary = "Disarms all alarms";
  static override flags = {
    "lift-fence": Flags.boolean({ summary: "also reopen a cluster whose data has moved with make-mirror --cut-over" }),
  };

  protected async execute({ args, flags }: Call<typeof AlarmDisarm>): Promise<void> {
    if (args.length > 0) throw badArguments("alarm disarm command accepts no arguments");
    await using session = await this.connect("alarm");
    const { maintenance } = session.raw;
    const { alarms: raised } = await maintenance.alarm({ action: actions.get }, session.deadline());
    if (!flags["lift-fence"] && raised.some(({ memberID }) => isMoved(memberID)))
      throw new Failure(
        ExitCode.Error,
        "the alarm fences a cluster whose data has moved, so clients could write to both clusters. If the new cluster is gone for good, pass --lift-fence.",
      );
    const alarms: AlarmMember[] = [];
    if (raised.some(({ memberID }) => isFence(memberID))) {
      const { Fence } = await import("../../../admin/transfer/fence-calls.js");
      const fence = new Fence(session.raw, () => session.deadline());
      await fence.dismissGuard();
      alarms.push(...(await fence.lift(isFence)));
    }
    for (const { memberID, alarm } of raised.filter((one) => !isFence(one.memberID))) {
      const response = await maintenance.alarm({ action: actions.deactivate, memberID, alarm }, session.deadline());
      alarms.push(...response.alarms);
    }
    // The result combines several responses, so it has no header. etcdctl prints no header either.
    await session.print({ kind: "alarm", response: { header: undefined, alarms } });
  }
}
