/** `downgrade validate`: checks whether a downgrade is possible. */
import * as Args from "@oclif/core/args";
import { BaseCommand, type Call } from "../../base-command.js";
import { downgradeTarget } from "../../command-line/argument-checks.js";

export default class DowngradeValidate extends BaseCommand<typeof DowngradeValidate> {
  static override summary = "Validate downgrade capability before starting downgrade";
  static override isDestructive = false;
  static override args = { TARGET_VERSION: Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof DowngradeValidate>): Promise<void> {
    const version = downgradeTarget(args);
    await using session = await this.connect("downgrade");
    const response = await session.raw.maintenance.downgrade({ action: 0, version }, session.deadline());
    await session.print({ kind: "downgrade", response, message: "Downgrade validate success" });
  }
}
