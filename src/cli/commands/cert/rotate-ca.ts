/** `cert rotate-ca`: replaces the CAs of a cluster in two steps. etcdctl has no such command. */
import * as Flags from "@oclif/core/flags";
import { shellQuote } from "../../../base/text/shell-quote.js";
import { BaseCommand, type Call } from "../../base-command.js";
import { badArguments } from "../../failure.js";
import type { Session } from "../../session/session.js";
import { requireConfirmation } from "../../terminal/prompts.js";
import { writeError } from "../../terminal/streams.js";

/** A rotation waits for every member several times. */
const defaultTimeoutMs = 120_000;

export default class CertRotateCa extends BaseCommand<typeof CertRotateCa> {
  static override strict = true;
  static override summary = "Replaces the CAs";
  static override description =
    "Replaces the peer CA and the client CA without downtime, and revokes all join tokens. All members must be up. Existing\n" +
    "client certificates keep working until you run the command again with --finish, so reissue them in between.\n" +
    "Restart Go clients, such as kube-apiserver, after replacing their files, because they read the CA file only once.\n\n" +
    "--finish fails while a client is connected with a certificate of the previous CA, a member cannot report its clients,\n" +
    "or a user has no new certificate. The error names them.\n\n" +
    "On a terminal, the command asks for confirmation. --command-timeout defaults to 2m.\n\n" +
    '-w json prints {outcome: "started"} or {outcome: "finished"}.';
  static override examples = ["litectl cert rotate-ca", "litectl cert rotate-ca --finish"];
  static override flags = {
    finish: Flags.boolean({ summary: "stop accepting the client certificates of the previous CA" }),
    force: Flags.boolean({ summary: "with --finish, continue even if that cuts off clients" }),
    yes: Flags.boolean({ summary: "do not ask for confirmation" }),
  };

  protected async execute({ flags: { finish, force, yes } }: Call<typeof CertRotateCa>): Promise<void> {
    if (force && !finish) throw badArguments("--force needs --finish");
    const { isEtcdError } = await import("../../../client/index.js");
    const { trustCall } = await import("../../../admin/credentials/trust-calls.js");
    await using session = await this.connect("report");
    // An unreachable or unsuitable cluster fails here, before the prompt and the long timeout.
    await trustCall(session.raw.trust.trustStatus({}, session.deadline()));
    const description = finish
      ? "Stop accepting the client certificates of the previous CA"
      : "Replace the CAs and revoke all join tokens";
    // A protected context has had its own confirmation.
    await requireConfirmation({ description, isConfirmed: yes || session.context?.protected === true });
    // Read before the rotation, so that an error cannot hide its result.
    const holder = await ownHolder(session);
    const deadline = session.isDeadlineGiven ? session.deadline() : { timeoutMs: defaultTimeoutMs };
    try {
      await trustCall(session.raw.trust.rotateCa({ finish, force }, deadline));
    } catch (error) {
      if (isEtcdError(error) && error.outcome === "unknown")
        await writeError("The rotation may be incomplete. It is safe to run this command again.");
      throw error;
    }
    const text = finish
      ? "CA rotation finished. Certificates of the previous CA are now refused.\n"
      : nextSteps(session, holder);
    await session.print({ kind: "report", text, data: { outcome: finish ? "finished" : "started" } });
  }
}

/** Returns the argument of `cert issue` that replaces the caller's certificate. */
async function ownHolder({ values: { cert } }: Session): Promise<string> {
  if (cert === "") return "root";
  const { certificateFacts, certificatesIn, readInputFile } = await import(
    "../../../admin/credentials/certificate-facts.js"
  );
  const { user } = certificateFacts(certificatesIn(readInputFile(cert))[0]);
  return user === "" ? "--no-cn" : shellQuote(user);
}

function nextSteps({ context, isNamed, given }: Session, holder: string): string {
  const name = isNamed ? context?.name : undefined;
  const selection = name !== undefined && given.has("context") ? ` --context ${name}` : "";
  const read = `litectl${selection}`;
  const change = context?.protected === true ? `${read} --confirm-context ${context.name}` : read;
  const own =
    name === undefined
      ? `${change} cert issue ${holder} --output-dir new-certificates`
      : `${change} cert issue ${holder} --bundle - | litectl context set ${name} --from -`;
  return [
    "The CAs were replaced, and all join tokens were revoked. Existing client certificates work until step 4.",
    `1. Replace your own certificate${name === undefined ? ", and pass the new files in --cacert, --cert and --key" : ""}:`,
    `     ${own}`,
    "2. Replace the certificate and the CA file of every client that is listed as previous-ca:",
    `     ${read} cert list`,
    `     ${change} cert issue USER --overwrite`,
    "   Then restart the clients. Go clients, such as kube-apiserver and etcdctl, read the CA file only once.",
    "3. Create a join token, and replace the token file of every member with it:",
    `     ${change} token create --file new-token`,
    "4. Stop accepting the previous CA:",
    `     ${change} cert rotate-ca --finish`,
    "",
  ].join("\n");
}
