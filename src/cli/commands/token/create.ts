/** `token create`: creates a token with which members can join. etcdctl has no such command. */
import * as Flags from "@oclif/core/flags";
import { isStandardOutput } from "../../../base/files/file-names.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { overwriteFlag, refuseEmptyFlags, timestamp, ttlSeconds } from "../../cluster/trust-commands.js";
import { duration } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";

export default class TokenCreate extends BaseCommand<typeof TokenCreate> {
  static override strict = true;
  static override summary = "Creates a join token";
  static override description =
    "Creates a token for 'litecd join', and prints it or writes it to --file. The token cannot be shown again. It gives\n" +
    "root access, because members receive the CA keys. Needs the root role and a cluster created with 'litecd init'.\n\n" +
    "-w json prints {id, expires, token}. With --file, it has file instead of token.";
  static override examples = ["litectl token create --ttl 1h --description 'rack 4' --file token"];
  static override flags = {
    description: Flags.string({ summary: "note to show in 'token list'", default: "" }),
    file: Flags.string({ summary: "write the token to this file, which only you can read", default: "" }),
    overwrite: overwriteFlag,
    ttl: duration({ summary: "time until the token expires, such as 1h or 7d; 0 means never", days: true }),
  };

  protected async execute({ flags }: Call<typeof TokenCreate>): Promise<void> {
    refuseEmptyFlags(this.given, ["file"]);
    if (flags.overwrite && flags.file === "") throw badArguments("--overwrite needs --file");
    const request = { ttlSeconds: flags.ttl === 0n ? 0n : ttlSeconds(flags.ttl), description: flags.description };
    const file = flags.file === "" || isStandardOutput(flags.file) ? undefined : flags.file;
    const { checkDestinations, writeFiles } = await import("../../../admin/credentials/output-files.js");
    const { trustCall } = await import("../../../admin/credentials/trust-calls.js");
    if (file !== undefined) checkDestinations([file], flags);
    await using session = await this.connect("report");
    const { token, info } = await trustCall(session.raw.trust.tokenCreate(request, session.deadline()));
    const { id = "", expiresSeconds = 0n } = info ?? {};
    const expires = expiresSeconds === 0n ? null : timestamp(expiresSeconds);
    if (file === undefined)
      return await session.print({ kind: "report", text: `${token}\n`, data: { id, expires, token } });
    writeFiles([{ path: file, text: `${token}\n` }], flags);
    const text = `Token ${id} written to ${file}. It ${expires === null ? "never expires" : `expires ${expires}`}.\n`;
    await session.print({ kind: "report", text, data: { id, expires, file } });
  }
}
