/** `alarm disarm`: deactivates every alarm, one by one. */
import type { AlarmMember } from "../../../../proto/gen/etcd/rpc.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";

const actions = { get: 0, deactivate: 2 } as const;

export default class AlarmDisarm extends BaseCommand<typeof AlarmDisarm> {
  static override summary = "Disarms all alarms";

  protected async execute({ args }: Call<typeof AlarmDisarm>): Promise<void> {
    if (args.length > 0) throw badArguments("alarm disarm command accepts no arguments");
    await using session = await this.connect("alarm");
    const { maintenance } = session.raw;
    const { alarms: raised } = await maintenance.alarm({ action: actions.get }, session.deadline());
    const alarms: AlarmMember[] = [];
    for (const { memberID, alarm } of raised) {
      const response = await maintenance.alarm({ action: actions.deactivate, memberID, alarm }, session.deadline());
      alarms.push(...response.alarms);
    }
    // The result combines several responses, so it has no header. etcdctl prints no header either.
    await session.print({ kind: "alarm", response: { header: undefined, alarms } });
  }
}
