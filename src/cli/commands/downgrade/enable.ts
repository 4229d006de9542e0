/** `downgrade enable`: starts a downgrade. */
import { BaseCommand, type Call, oclifFlags } from "../../base-command.js";
import { downgradeTarget } from "../../command-line/argument-checks.js";

const flags = {} as const;

export default class DowngradeEnable extends BaseCommand<typeof flags> {
  static override summary = "Start a downgrade action to cluster";
  static override usage = "downgrade enable <TARGET_VERSION>";
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args }: Call<typeof flags>): Promise<void> {
    const version = downgradeTarget(args);
    await using session = await this.connect("downgrade");
    const response = await session.raw.maintenance.downgrade({ action: 1, version }, session.deadline());
    await session.print({ kind: "downgrade", response, message: "Downgrade enable success" });
  }
}
