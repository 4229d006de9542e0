/** `console`: the cluster as a page in the browser. etcdctl has no such command. */
import { aborted, interruption } from "../../base/signals.js";
import { isSystemError } from "../../base/system-errors.js";
import type { Clusters, ClustersPlan } from "../../console/host/clusters.js";
import type { Console, Serving } from "../../console/host/serve.js";
import type { NamedContext } from "../../explore/connection/contexts.js";
import { badArguments, ExitCode, Failure } from "../../explore/failure.js";
import { BaseCommand, type Call, oclifFlags } from "../command.js";
import { boolean, type FlagValues, integer, text } from "../command-line/flags.js";
import { remark } from "../output/person-or-pipe.js";
import type { Session } from "../session/session.js";
import { hasScreen, openBrowser } from "../terminal/browser.js";

const flags = {
  "link-port": integer("port that leads links of other people to this console; 0 for none", {
    initial: 23_799n,
    sign: "unsigned",
  }),
  "no-contexts": boolean("show this cluster alone, and not those of other contexts"),
  "no-open": boolean("print the address and open no browser"),
  port: integer("port to serve the page at; 0 is any that is free", { sign: "unsigned" }),
  separator: text("what separates the levels in a key", { initial: "/" }),
  url: text("address at which a proxy shows the page"),
  write: boolean("let the page change and delete keys"),
} as const;

export default class ConsoleCommand extends BaseCommand<typeof flags> {
  static override summary = "Shows the cluster in the browser";
  static override description =
    "Serves a page with the keys, their history, what changes, members, leases, locks and rights, and opens it. It ends with\n" +
    "Ctrl-C. The page is for this machine alone, and needs the secret behind the # of its address: keep that to yourself.\n" +
    "It sees what you may see, also in your other contexts, and can change nothing without --write. Of protected contexts,\n" +
    "--write is for the one that it was started in. With a link that somebody has sent, the page opens at that key.\n\n" +
    "With -w json it prints an object with address.";
  static override usage = "console [options] [link]";
  static override examples = [
    "litectl console",
    "litectl --context shop console --write",
    "litectl console --port 8080 --url https://tools.example.com/etcd/",
  ];
  static override flags = oclifFlags(flags);
  protected readonly tables = { own: flags };

  protected async execute({ args, flags: values }: Call<typeof flags>): Promise<void> {
    const wishes = wishesOf(args, values);
    await using session = await this.connect("report");
    const connect = values["no-contexts"] ? undefined : (context: NamedContext) => sessionIn(context, session);
    await show(session, { separator: values.separator, canWrite: values.write, connect }, wishes);
  }
}

interface Wishes extends Serving {
  readonly linkPort: number;
  readonly opens: boolean;
  /** What the address has before and behind the secret, to open at a link. */
  readonly link: { readonly query: string; readonly place: string };
}

/** Throws Failure (128). */
function wishesOf(args: readonly string[], values: FlagValues<typeof flags>): Wishes {
  const link = /^[^?#]*(\?context=[\w.-]+)?#(\/\w+\/[\w%/.!~*'()-]*)$/.exec(args[0] ?? "");
  if (args.length > (link === null ? 0 : 1)) {
    throw badArguments("console takes no argument but a link to a key: --endpoints says which cluster to look at");
  }
  for (const flag of ["port", "link-port"] as const) {
    if (values[flag] > 65_535n) throw badArguments(`--${flag} is a number up to 65535`);
  }
  if (values.separator === "")
    throw badArguments("--separator is empty: give what separates the levels, such as / or .");
  const isAddress = /^https?:\/\/[^?#@]+$/.test(values.url) && URL.canParse(values.url);
  if (values.url !== "" && !isAddress)
    throw badArguments("--url is an address such as https://tools.example.com/etcd/");
  if (isAddress && values.port === 0n) throw badArguments("--url needs the --port that the proxy leads to");
  return {
    port: Number(values.port),
    url: isAddress ? new URL(values.url.replace(/\/?$/, "/")) : undefined,
    linkPort: Number(values["link-port"]),
    opens: !values["no-open"],
    link: { query: link?.[1] ?? "", place: link?.[2] ?? "" },
  };
}

/** Throws Failure if it takes a password that somebody has to type, or if the login fails. */
async function sessionIn({ name, user, passwordCommand }: NamedContext, first: Session): Promise<Session> {
  if (user !== undefined && passwordCommand === undefined) {
    const way = `give it a --password-command, or start litectl --context ${name} console`;
    throw new Failure(ExitCode.BadConnection, `the context ${name} needs the password of ${user}: ${way}`);
  }
  const { openContext } = await import("../transfer/key-move.js");
  return await openContext(first, name);
}

/** Says where the console is and opens it, until a signal comes. Throws Failure if the port is taken. */
async function show(session: Session, plan: Omit<ClustersPlan, "cluster">, wishes: Wishes): Promise<void> {
  const { Clusters: ClustersClass } = await import("../../console/host/clusters.js");
  const { putUpSignpost } = await import("../../console/host/signpost.js");
  await using clusters = new ClustersClass({ cluster: session, ...plan });
  await clusters.answersFor("");
  await using served = await serve(clusters, wishes);
  const { linkPort, url, link } = wishes;
  const hasSignpost = linkPort !== 0 && url === undefined;
  using _ = hasSignpost ? putUpSignpost(linkPort, served.page) : undefined;
  if (hasSignpost) clusters.linkBase = `http://127.0.0.1:${linkPort}/`;
  const address = `${served.page}${link.query}#${served.secret}${link.place}`;
  await session.print({ kind: "report", text: `${address}\n`, data: { address } });
  const power = plan.canWrite ? "It can change keys." : "It can change nothing; --write lets it.";
  await remark(session, `${power} Ctrl-C ends it.`);
  const signal = interruption();
  const forget = wishes.opens && session.isForPerson && hasScreen() ? openBrowser(address) : undefined;
  await aborted(signal);
  forget?.();
}

async function serve(clusters: Clusters, serving: Serving): Promise<Console> {
  const { serveConsole } = await import("../../console/host/serve.js");
  try {
    return await serveConsole(clusters, serving);
  } catch (error) {
    if (!isSystemError(error) || error.code !== "EADDRINUSE") throw error;
    throw new Failure(ExitCode.Error, `port ${serving.port} is in use: --port names another one`, { cause: error });
  }
}
