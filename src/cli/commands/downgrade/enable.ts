/** `downgrade enable`: starts a downgrade. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { downgradeTarget } from "../../command-line/argument-checks.js";

export default class DowngradeEnable extends BaseCommand<typeof DowngradeEnable> {
  static override summary = "Start a downgrade action to cluster";
  static override args = { TARGET_VERSION: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof DowngradeEnable>): Promise<void> {
    const version = downgradeTarget(args);
    await using session = await this.connect("downgrade");
    const response = await session.raw.maintenance.downgrade({ action: 1, version }, session.deadline());
    await session.print({ kind: "downgrade", response, message: "Downgrade enable success" });
  }
}
