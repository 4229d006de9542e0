/** `token list`: lists the join tokens, without their secrets. etcdctl has no such command. */
import { BaseCommand } from "../../base-command.js";
import { formatRows, timestamp } from "../../cluster/trust-commands.js";

export default class TokenList extends BaseCommand<typeof TokenList> {
  static override strict = true;
  static override summary = "Lists the join tokens";
  static override description =
    "Lists the ID, expiry and description of each valid join token.\n\n" +
    "-w json prints {tokens: [{id, created, expires, description}]}. expires is null for a token that never expires.";
  static override isDestructive = false;

  protected async execute(): Promise<void> {
    const { trustCall } = await import("../../../admin/credentials/trust-calls.js");
    await using session = await this.connect("report");
    const status = await trustCall(session.raw.trust.trustStatus({}, session.deadline()));
    const tokens = status.tokens.map(({ id, createdSeconds, expiresSeconds, description }) => {
      const expires = expiresSeconds === 0n ? null : timestamp(expiresSeconds);
      return { id, created: timestamp(createdSeconds), expires, description };
    });
    const text = formatRows(
      tokens.map(({ id, expires, description }) => [
        id,
        expires === null ? "never expires" : `expires ${expires}`,
        description,
      ]),
    );
    const rows = tokens.map(({ id, created, expires, description }) => [id, created, expires ?? "never", description]);
    const table = { columns: ["ID", "CREATED", "EXPIRES", "DESCRIPTION"], rows };
    await session.print({ kind: "report", text, data: { tokens }, table });
  }
}
