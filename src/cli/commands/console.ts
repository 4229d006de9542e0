/** `console`: serves the web console. etcdctl has no such command. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import type { NamedContext } from "../../admin/connection/contexts.js";
import { isSystemError } from "../../base/go/system-errors.js";
import { aborted, abortOnInterrupt } from "../../base/signals.js";
import type { Clusters, ClustersOptions } from "../../console/host/cluster-connections.js";
import type { Console, ServeOptions } from "../../console/host/http-server.js";
import { BaseCommand, type Call } from "../base-command.js";
import { backupPointFlags, checkPointFlags, copyFlags, copyText } from "../command-line/backup-flags.js";
import { type FlagValues, integer } from "../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { printNote } from "../output/report.js";
import type { Session } from "../session/session.js";
import { hasDisplay, openBrowser } from "../terminal/browser.js";

export default class ConsoleCommand extends BaseCommand<typeof ConsoleCommand> {
  static override summary = "Opens the web console";
  static override description =
    "Opens a web console for keys, history, live changes, members, leases, locks and permissions. Ctrl-C stops it. The\n" +
    "console accepts only local connections. Do not share its URL, which has a secret after the #. The console has your\n" +
    "permissions in all your contexts, but is read-only without --write. To change a protected context, start the console\n" +
    "in that context. Pass a shared link to open the console at that key.\n\n" +
    `-w json prints {address}.\n\n${copyText}`;
  static override category = "cluster";
  static override isDestructive = false;
  static override examples = [
    "litectl console",
    "litectl --context shop console --write",
    "litectl console --port 8080 --url https://tools.example.com/etcd/",
  ];
  static override args = { link: Args.string() };
  static override flags = {
    ...backupPointFlags,
    ...copyFlags,
    "link-port": integer({
      summary: "port that redirects shared links to this console; 0 disables it",
      default: 23_799n,
      sign: "unsigned",
    }),
    "no-contexts": Flags.boolean({ summary: "show only this cluster, not other contexts" }),
    "no-open": Flags.boolean({ summary: "print the URL without opening a browser" }),
    port: integer({ summary: "port to listen on; 0 picks a free port", sign: "unsigned" }),
    separator: Flags.string({ summary: "separator between the levels of a key", default: "/" }),
    url: Flags.string({ summary: "public URL of the console behind a proxy", default: "" }),
    write: Flags.boolean({ summary: "allow changing and deleting keys" }),
  };

  protected async execute({ args, flags: values }: Call<typeof ConsoleCommand>): Promise<void> {
    const options = parseOptions(args, values);
    checkPointFlags(this.given);
    if (values.write && this.readsCopy) throw badArguments("a snapshot or backup can only be read: omit --write");
    await using session = await this.connectOrOpenCopy("report");
    const connect = values["no-contexts"] ? undefined : (context: NamedContext) => openContextSession(context, session);
    await runConsole(session, { separator: values.separator, canWrite: values.write, connect }, options);
  }
}

interface ConsoleOptions extends ServeOptions {
  readonly linkPort: number;
  readonly opensBrowser: boolean;
  /**
   * The parts of a shared link that select a context and a key. In the console's URL, `query` goes before the secret and `route` goes after
   * the secret.
   */
  readonly link: { readonly query: string; readonly route: string };
}

/** Validates the arguments and flags. Throws Failure (exit code 128) if they are invalid. */
function parseOptions(args: readonly string[], values: FlagValues<typeof ConsoleCommand.flags>): ConsoleOptions {
  const link = /^[^?#]*(\?context=[\w.-]+)?#(\/\w+\/[\w%/.!~*'()-]*)$/.exec(args[0] ?? "");
  if (args.length > (link === null ? 0 : 1)) {
    throw badArguments(
      "'console' takes at most one argument: a shared link to a key. To select the cluster, use --endpoints",
    );
  }
  for (const flag of ["port", "link-port"] as const) {
    if (values[flag] > 65_535n) throw badArguments(`--${flag} must be at most 65535`);
  }
  if (values.separator === "") throw badArguments("--separator must not be empty: use a separator such as / or .");
  const isAddress = /^https?:\/\/[^?#@]+$/.test(values.url) && URL.canParse(values.url);
  if (values.url !== "" && !isAddress)
    throw badArguments("--url must be a URL such as https://tools.example.com/etcd/");
  if (isAddress && values.port === 0n)
    throw badArguments("--url requires --port: set it to the port that the proxy forwards to");
  return {
    port: Number(values.port),
    url: isAddress ? new URL(values.url.replace(/\/?$/, "/")) : undefined,
    linkPort: Number(values["link-port"]),
    opensBrowser: !values["no-open"],
    link: { query: link?.[1] ?? "", route: link?.[2] ?? "" },
  };
}

/** Opens a session for another context. Throws Failure if the login would need a password prompt, or if it fails. */
async function openContextSession(
  { name, user, passwordCommand }: NamedContext,
  mainSession: Session,
): Promise<Session> {
  if (user !== undefined && passwordCommand === undefined) {
    const hint = `set --password-command on the context, or run 'litectl --context ${name} console'`;
    throw new Failure(ExitCode.BadConnection, `context ${name} needs the password of user ${user}: ${hint}`);
  }
  const { openContext } = await import("../transfer/destination.js");
  return await openContext(mainSession, name, "litectl console");
}

/** Serves the console, prints its URL and opens a browser, then waits for a signal. Throws Failure if the port is in use. */
async function runConsole(
  session: Session,
  plan: Omit<ClustersOptions, "cluster">,
  options: ConsoleOptions,
): Promise<void> {
  const { Clusters: ClustersClass } = await import("../../console/host/cluster-connections.js");
  const { startRedirectServer } = await import("../../console/host/redirect-server.js");
  await using clusters = new ClustersClass({ cluster: session, ...plan });
  await clusters.handlersFor("");
  await using served = await serve(clusters, options);
  const { linkPort, url, link } = options;
  const hasRedirect = linkPort !== 0 && url === undefined;
  using _ = hasRedirect ? startRedirectServer(linkPort, served.page) : undefined;
  if (hasRedirect) clusters.linkBase = `http://127.0.0.1:${linkPort}/`;
  const address = `${served.page}${link.query}#${served.secret}${link.route}`;
  await session.print({ kind: "report", text: `${address}\n`, data: { address } });
  const modeText = plan.canWrite
    ? "The console can change keys."
    : "The console is read-only; use --write to allow changes.";
  await printNote(session, `${modeText} Press Ctrl-C to stop it.`);
  const signal = abortOnInterrupt();
  const cleanUp = options.opensBrowser && session.isHumanReadable && hasDisplay() ? openBrowser(address) : undefined;
  await aborted(signal);
  cleanUp?.();
}

async function serve(clusters: Clusters, serveOptions: ServeOptions): Promise<Console> {
  const { serveConsole } = await import("../../console/host/http-server.js");
  try {
    return await serveConsole(clusters, serveOptions);
  } catch (error) {
    if (!isSystemError(error) || error.code !== "EADDRINUSE") throw error;
    throw new Failure(ExitCode.Error, `port ${serveOptions.port} is in use: choose another with --port`, {
      cause: error,
    });
  }
}
