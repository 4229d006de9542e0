/** `token revoke`: revokes a join token. etcdctl has no such command. */
import * as Args from "@oclif/core/args";
import { decodeText } from "../../../base/text/text-encoding.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { badArguments } from "../../failure.js";
import { standardInput } from "../../terminal/streams.js";

export default class TokenRevoke extends BaseCommand<typeof TokenRevoke> {
  static override summary = "Revokes a join token";
  static override description =
    "Revokes a join token. Members that have already joined are not affected. The argument is an ID from 'token list', a\n" +
    "whole token, or - to read either from stdin.\n\n" +
    '-w json prints {id, outcome: "revoked"}.';
  static override examples = ["litectl token revoke 5f0c9a1e", "litectl token revoke - < token"];
  static override args = { "token ID": Args.string({ required: true }) };

  protected async execute({ args }: Call<typeof TokenRevoke>): Promise<void> {
    const argument = singleArgument(args, "'token revoke' takes one argument: the token ID");
    const id = tokenId(argument === "-" ? decodeText(await standardInput.rest()) : argument);
    const { trustCall } = await import("../../../admin/credentials/trust-calls.js");
    await using session = await this.connect("report");
    await trustCall(session.raw.trust.tokenRevoke({ id }, session.deadline()));
    await session.print({ kind: "report", text: `Token ${id} revoked\n`, data: { id, outcome: "revoked" } });
  }
}

/** The error never quotes the text, which may be a mistyped token. */
function tokenId(text: string): string {
  const id = /^(?:litecd1\.[\da-f]+\.)?([\da-f]{8})(?:\.[\da-f]*)?$/.exec(text.trim().toLowerCase())?.[1];
  if (id !== undefined) return id;
  throw badArguments("the argument is neither a token ID nor a join token; to see the IDs, run 'litectl token list'");
}
