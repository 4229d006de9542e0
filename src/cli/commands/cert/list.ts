/** `cert list`: lists the client certificates that the cluster has issued. etcdctl has no such command. */
import { BaseCommand } from "../../base-command.js";
import { formatRows, timestamp } from "../../cluster/trust-commands.js";
import { writeError } from "../../terminal/streams.js";

export default class CertList extends BaseCommand<typeof CertList> {
  static override strict = true;
  static override summary = "Lists the client certificates";
  static override description =
    "Lists the serial number, user, status, expiry and description of each client certificate that has not expired. The\n" +
    "status is valid, revoked, or previous-ca if finishing the current CA rotation will invalidate the certificate.\n" +
    "The cluster has no record of certificates from 'cert issue --data-dir', or of an adopted CA. For each name that\n" +
    "an adopted CA may use, a row without a serial number has the status adopted and the expiry of that CA.\n\n" +
    "-w json prints {certificates: [{serial, user, status, expires, description}], rotation_started}.";
  static override isDestructive = false;

  protected async execute(): Promise<void> {
    const { trustCall } = await import("../../../admin/credentials/trust-calls.js");
    await using session = await this.connect("report");
    const trust = await trustCall(session.raw.trust.trustStatus({}, session.deadline()));
    const certificates = trust.certificates.map(
      ({ serial, user, revoked, previousCa, expiresSeconds, description }) => {
        const status = revoked ? "revoked" : previousCa ? "previous-ca" : "valid";
        return { serial, user, status, expires: timestamp(expiresSeconds), description };
      },
    );
    if (trust.adoptedCa !== "") {
      const { certificateFacts } = await import("../../../admin/credentials/certificate-facts.js");
      const ca = certificateFacts(trust.adoptedCa);
      const status = trust.rotationStartedSeconds === 0n ? "adopted" : "previous-ca";
      const description = `any certificate of the adopted CA ${JSON.stringify(ca.user)}`;
      for (const user of trust.adoptedUsers.length > 0 ? trust.adoptedUsers : [""])
        certificates.push({ serial: "", user, status, expires: timestamp(ca.expires), description });
    }
    const rows = certificates.map(({ serial, user, status, expires, description }) => {
      return [serial === "" ? "-" : serial, user === "" ? "-" : user, status, expires, description];
    });
    const started = trust.rotationStartedSeconds === 0n ? null : timestamp(trust.rotationStartedSeconds);
    const table = { columns: ["SERIAL", "USER", "STATUS", "EXPIRES", "DESCRIPTION"], rows };
    await session.print({
      kind: "report",
      text: formatRows(rows),
      data: { certificates, rotation_started: started },
      table,
    });
    if (started !== null && session.printer.format !== "json")
      await writeError(`A CA rotation started at ${started}. To end it, run: litectl cert rotate-ca --finish`);
  }
}
