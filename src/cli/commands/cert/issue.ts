/** `cert issue`: creates a key and a client certificate. etcdctl has no such command. */
import { join } from "node:path";
import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { Credentials, IssueRequest } from "../../../admin/credentials/client-certificates.js";
import { isStandardOutput } from "../../../base/files/file-names.js";
import { BaseCommand, type Call } from "../../base-command.js";
import {
  checkUserName,
  formatUser,
  overwriteFlag,
  refuseEmptyFlags,
  refuseOtherFlags,
  timestamp,
  ttlSeconds,
} from "../../cluster/trust-commands.js";
import { duration, type FlagValues, flagValues, globalFlags, seconds } from "../../command-line/flags.js";
import { badArguments } from "../../failure.js";
import type { ResultPrinter } from "../../output/formats.js";
import { writeOut } from "../../terminal/streams.js";

type Values = FlagValues<typeof CertIssue.flags>;

interface Issued {
  readonly credentials: Credentials;
  /** Empty unless a bundle was requested. */
  readonly endpoints: readonly string[];
  readonly printer: ResultPrinter;
}

export default class CertIssue extends BaseCommand<typeof CertIssue> {
  static override summary = "Issues a client certificate";
  static override description =
    "Creates a private key on this machine, and has the cluster sign a certificate for an existing user. Writes USER.crt,\n" +
    "USER.key and USER-ca.crt, or one --bundle for 'context add --from'. Needs the root role and a cluster created with\n" +
    "'litecd init'.\n\n" +
    "Clients of the JSON gateway and the gRPC proxy need a certificate from --no-cn, and log in with a password.\n\n" +
    "--data-dir signs with the CA key in a member's data directory instead, to recover from a lost or expired certificate.\n" +
    "The cluster keeps no record of such a certificate. The bundle gets the addresses of --endpoints, or those in the\n" +
    "directory's admin.json, or else 127.0.0.1:2379.\n\n" +
    "-w json prints {serial, user, expires} and the paths cacert, cert and key, or else bundle and endpoints.";
  static override examples = [
    "litectl cert issue ada --ttl 90d --bundle ada.json",
    "litectl cert issue --no-cn --output-dir /etc/litecd-proxy",
    "litectl cert issue root --data-dir /var/lib/litecd --bundle admin.json",
  ];
  static override args = { "user name": Args.string() };
  static override flags = {
    bundle: Flags.string({ summary: "write one bundle instead of PEM files; - is stdout", default: "" }),
    "data-dir": Flags.string({ summary: "sign offline, with the CA key in this data directory", default: "" }),
    description: Flags.string({ summary: "note to show in 'cert list'", default: "" }),
    "no-cn": Flags.boolean({ summary: "issue a certificate without a common name, which identifies no user" }),
    "output-dir": Flags.string({ summary: "directory for the PEM files", default: "." }),
    overwrite: overwriteFlag,
    ttl: duration({
      summary: "time until the certificate expires, such as 12h or 90d",
      days: true,
      default: seconds(365n * 86_400n),
    }),
  };

  protected async execute({ args, flags }: Call<typeof CertIssue>): Promise<void> {
    const [user = ""] = args;
    if (args.length !== (flags["no-cn"] ? 0 : 1))
      throw badArguments("'cert issue' takes either a user name or --no-cn");
    if (!flags["no-cn"]) checkUserName(user);
    refuseEmptyFlags(this.given, ["bundle", "data-dir", "output-dir"]);
    const isBundle = flags.bundle !== "";
    if (isBundle && this.given.has("output-dir")) throw badArguments("--bundle conflicts with --output-dir");
    const request = { user, ttlSeconds: ttlSeconds(flags.ttl), description: flags.description };
    const output = await import("../../../admin/credentials/output-files.js");
    const { bundleText } = await import("../../../admin/credentials/client-certificates.js");
    const { certificateFacts } = await import("../../../admin/credentials/certificate-facts.js");

    const stem = join(flags["output-dir"], user === "" ? "no-cn" : output.toFileName(user));
    const pem = { cacert: `${stem}-ca.crt`, cert: `${stem}.crt`, key: `${stem}.key` };
    const paths = isBundle ? { bundle: flags.bundle } : pem;
    const isPiped = isBundle && isStandardOutput(flags.bundle);
    if (!isBundle) output.createDirectory(flags["output-dir"]);
    if (!isPiped) output.checkDestinations(Object.values(paths), flags);

    const issuing = flags["data-dir"] === "" ? this.askCluster(request, flags) : this.signOffline(request, flags);
    const { credentials, endpoints, printer } = await issuing;
    if (isPiped) return writeOut(bundleText(credentials, endpoints));
    const files = isBundle
      ? [{ path: flags.bundle, text: bundleText(credentials, endpoints) }]
      : [
          { path: pem.cacert, text: credentials.ca, isPublic: true },
          { path: pem.key, text: credentials.key },
          { path: pem.cert, text: credentials.cert, isPublic: true },
        ];
    output.writeFiles(files, flags);
    const { serial, expires } = certificateFacts(credentials.cert);
    const lines = Object.entries(paths).map(([what, path]) => `${what}: ${path}\n`);
    if (isBundle) lines.push(`endpoints: ${endpoints.join(",")}\n`);
    const data = { serial, user, expires: timestamp(expires), ...paths, ...(isBundle ? { endpoints } : {}) };
    const text = `Certificate ${serial} issued: ${formatUser(user)}, expires ${timestamp(expires)}\n${lines.join("")}`;
    await printer.write({ kind: "report", text, data });
  }

  private async askCluster(request: IssueRequest, flags: Values): Promise<Issued> {
    const { issueOnline } = await import("../../../admin/credentials/client-certificates.js");
    const { fetchVoters } = await import("../../../admin/credentials/trust-calls.js");
    await using session = await this.connect("report");
    const endpoints = flags.bundle === "" ? [] : (await fetchVoters(session.raw, session.deadline())).endpoints;
    const credentials = await issueOnline(session.raw, request, session.deadline());
    return { credentials, endpoints, printer: session.printer };
  }

  private async signOffline(request: IssueRequest, flags: Values): Promise<Issued> {
    const isBundle = flags.bundle !== "";
    const allowed = Object.keys(CertIssue.flags).filter((name) => name !== "description");
    refuseOtherFlags(this.given, isBundle ? [...allowed, "endpoints"] : allowed, "cert issue --data-dir");
    const printer = await this.reportPrinter();
    const { issueOffline, offlineEndpoints } = await import("../../../admin/credentials/client-certificates.js");
    const credentials = await issueOffline(flags["data-dir"], request);
    if (!this.given.has("endpoints"))
      return { credentials, endpoints: isBundle ? offlineEndpoints(flags["data-dir"]) : [], printer };
    const { checkEndpoints, endpointUrls } = await import("../../../admin/connection/endpoints.js");
    const target = { ...flagValues(globalFlags, this.given), "insecure-transport": false };
    checkEndpoints(target);
    const endpoints = endpointUrls(target).map(({ url }) => url);
    if (!endpoints.every((url) => url.startsWith("https://"))) throw badArguments("a bundle needs https:// endpoints");
    return { credentials, endpoints, printer };
  }
}
