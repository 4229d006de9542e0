/** `cert create`: creates CAs and certificates offline, for members that are started with etcd's flags. etcdctl has no such command. */
import { join } from "node:path";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { CreatedCertificates } from "../../../admin/credentials/classic-certificates.js";
import { shellQuote } from "../../../base/text/shell-quote.js";
import { BaseCommand, type Call } from "../../base-command.js";
import {
  checkUserName,
  formatRows,
  refuseEmptyFlags,
  refuseOtherFlags,
  timestamp,
  ttlSeconds,
} from "../../cluster/trust-commands.js";
import { duration, integer, list, seconds } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";

export default class CertCreate extends BaseCommand<typeof CertCreate> {
  static override summary = "Creates CAs and certificates for members that use etcd's flags";
  static override description =
    "Creates a peer CA, a client CA and certificates for litecd or etcd, without a server, and prints each member's flags.\n" +
    "A cluster created with 'litecd init' needs none of this.\n\n" +
    "Each argument is a member: NAME=HOST[,HOST...], or just HOST. The member advertises the first host. Also list any\n" +
    "other name that clients use, and the address from which the member connects to its peers.\n\n" +
    "Run the command again with the same --output-dir to add members or --clients. Existing folders are never changed. To\n" +
    "renew a certificate, delete its folder first.\n\n" +
    "-w json prints {ca, members, clients}. Each entry has path, created and expires. Members also have name and flags,\n" +
    "and clients have user.";
  static override usage = "cert create [options] [NAME=HOST[,HOST...]]...";
  static override examples = [
    "litectl cert create m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3",
    "litectl cert create m4=etcd4.example.com,10.0.0.4 --clients ada",
  ];
  static override args = { memberName: Args.string() };
  static override flags = {
    "client-port": integer({ summary: "client port, for the printed flags and the bundles", default: 2379n }),
    clients: list({ summary: "users that get a client certificate", default: ["root"] }),
    "output-dir": Flags.string({ summary: "directory for the CAs and certificates", default: "certs" }),
    "peer-port": integer({ summary: "peer port, for the printed flags", default: 2380n }),
    ttl: duration({
      summary: "time until new certificates expire, such as 90d",
      days: true,
      default: seconds(365n * 86_400n),
    }),
  };

  protected async execute({ args, flags }: Call<typeof CertCreate>): Promise<void> {
    refuseOtherFlags(this.given, Object.keys(CertCreate.flags), "cert create");
    refuseEmptyFlags(this.given, ["output-dir"]);
    for (const user of flags.clients) checkUserName(user);
    const ports = { client: Number(flags["client-port"]), peer: Number(flags["peer-port"]) };
    if (ports.client === ports.peer || Object.values(ports).some((port) => port < 1 || port > 65_535))
      throw badArguments("--client-port and --peer-port must be different numbers from 1 to 65535");
    const validityMs = Number(ttlSeconds(flags.ttl)) * 1000;
    const printer = await this.reportPrinter();
    const { createCertificates } = await import("../../../admin/credentials/classic-certificates.js");
    const plan = { directory: flags["output-dir"], members: args, users: flags.clients, validityMs, ports };
    const created = await createCertificates(plan);
    const { ca, members, clients } = created;
    const toJson = ({ path, isNew, expires }: typeof ca) => ({ path, created: isNew, expires: timestamp(expires) });
    const data = {
      ca: toJson(ca),
      members: members.map((member) => ({ name: member.name, ...toJson(member), flags: flagWords(member) })),
      clients: clients.map((client) => ({ user: client.user, ...toJson(client) })),
    };
    const folders = formatRows(
      [ca, ...members, ...clients].map(({ path, isNew, expires }) => {
        return [
          isNew ? "created" : "exists",
          path,
          `${expires.getTime() < Date.now() ? "expired" : "expires"} ${timestamp(expires)}`,
        ];
      }),
    );
    await printer.write({ kind: "report", text: [folders, ...instructions(created)].join("\n"), data });
  }
}

function flagWords({ flags }: CreatedCertificates["members"][number]): string[] {
  return flags.map(([name, value]) =>
    value === "true" && name.endsWith("-auth") ? `--${name}` : `--${name}=${value}`,
  );
}

/** Returns one paragraph for each new member, and one on how to connect. */
function instructions({ ca, members, clients }: CreatedCertificates): string[] {
  const added = members.filter(({ isNew }) => isNew);
  const paragraphs = added.map((member) => {
    const command = ["litecd", ...flagWords(member).map(shellQuote)].join(" \\\n    ");
    return `Copy ${member.path} to ${member.hosts[0]}, and start litecd or etcd there:\n  ${command}\n`;
  });
  if (!ca.isNew && added.length > 0) {
    const commands = added.map(
      ({ name, peerUrl }) => `  litectl member add ${name} ${shellQuote(`--peer-urls=${peerUrl}`)}\n`,
    );
    const advice = "To join a running cluster, add one member at a time, and start it with the --initial-cluster and\n";
    paragraphs.push(`${advice}--initial-cluster-state that this command prints:\n${commands.join("")}`);
  }
  const root = clients.find(({ user }) => user === "root");
  if (ca.isNew && root !== undefined) {
    const commands = [
      `litectl context add NAME --from ${shellQuote(join(root.path, "bundle.json"))}`,
      "litectl --context NAME user add root --no-password",
      "litectl --context NAME auth enable",
    ];
    paragraphs.push(`Then connect, and enable authentication:\n${commands.map((line) => `  ${line}\n`).join("")}`);
  }
  if (ca.isNew)
    paragraphs.push(`The members do not need ${ca.path}. Keep it private: its keys can sign any certificate.\n`);
  return paragraphs;
}
