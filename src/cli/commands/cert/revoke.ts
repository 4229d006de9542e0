/** `cert revoke`: revokes a client certificate. etcdctl has no such command. */
import { existsSync } from "node:fs";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { fileName } from "../../../base/files/file-names.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { readFileOrStdin } from "../../cluster/trust-commands.js";
import { singleArgument } from "../../command-line/argument-checks.js";
import { badArguments } from "../../failure.js";

export default class CertRevoke extends BaseCommand<typeof CertRevoke> {
  static override summary = "Revokes a client certificate";
  static override description =
    "Revokes a client certificate and closes its connections. The argument is a serial number from 'cert list', a PEM file\n" +
    "or a bundle; - reads the file from stdin. A file also works for a certificate from 'cert issue --data-dir'.\n\n" +
    '-w json prints {serial, outcome: "revoked"}.';
  static override examples = ["litectl cert revoke 1c9e04b7a2f3d865", "litectl cert revoke ada.crt"];
  static override args = { "serial or file": Args.string({ required: true }) };
  static override flags = {
    force: Flags.boolean({ summary: "revoke even your own certificate, or one that the cluster has no record of" }),
  };

  protected async execute({ args, flags }: Call<typeof CertRevoke>): Promise<void> {
    const argument = singleArgument(args, "'cert revoke' takes one argument: a serial number or a file");
    const { certificateFacts } = await import("../../../admin/credentials/certificate-facts.js");
    const { clientCertificateIn, isUnrecorded } = await import("../../../admin/credentials/client-certificates.js");
    const { trustCall } = await import("../../../admin/credentials/trust-calls.js");
    const isFile = argument === "-" || existsSync(fileName(argument));
    const certificate = isFile ? clientCertificateIn(await readFileOrStdin(argument)) : undefined;
    const serial = certificate === undefined ? parseSerial(argument) : certificateFacts(certificate).serial;
    await using session = await this.connect("report");
    const { raw, values: caller } = session;
    const force =
      flags.force ||
      (certificate !== undefined && (await isUnrecorded(certificate, { raw, caller }, session.deadline())));
    await trustCall(raw.trust.certificateRevoke({ serial, force }, session.deadline()));
    await session.print({
      kind: "report",
      text: `Certificate ${serial} revoked\n`,
      data: { serial, outcome: "revoked" },
    });
  }
}

/** Requires 8 digits, so that a user name such as "ada" is not taken for a number. */
function parseSerial(text: string): string {
  const digits = text.replaceAll(":", "").toLowerCase();
  if (/^[\da-f]{8,40}$/.test(digits)) return digits.replace(/^0+(?=.)/, "");
  throw badArguments(
    `${JSON.stringify(text)} is neither a file nor a serial number; to see the serial numbers, run 'litectl cert list'`,
  );
}
