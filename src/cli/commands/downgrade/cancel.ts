/** `downgrade cancel`: stops a downgrade; arguments are ignored. */
import { BaseCommand } from "../../base-command.js";

export default class DowngradeCancel extends BaseCommand<typeof DowngradeCancel> {
  static override strict = true;
  static override summary = "Cancel the ongoing downgrade action to cluster";

  protected async execute(): Promise<void> {
    await using session = await this.connect("downgrade");
    const response = await session.raw.maintenance.downgrade({ action: 2 }, session.deadline());
    await session.print({ kind: "downgrade", response, message: "Downgrade cancel success" });
  }
}
