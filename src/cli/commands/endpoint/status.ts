/** `endpoint status`: prints the version, size, leader and Raft state of each endpoint. */

import * as Flags from "@oclif/core/flags";
import { BaseCommand, type Call } from "../../base-command.js";
import { endpointFlags } from "../../command-line/flags.js";
import { ExitCode, quietFailure } from "../../failure.js";
import type { EndpointStatus, LitecdBuild } from "../../output/results.js";
import { chosenEndpoints, reportEndpointFailure } from "../../session/each-endpoint.js";
import type { Session } from "../../session/session.js";
import { isAtTerminal, writeError } from "../../terminal/streams.js";

export default class EndpointStatusList extends BaseCommand<typeof EndpointStatusList> {
  static override strict = true;
  static override summary = "Prints out the status of endpoints specified in `--endpoints` flag";
  static override isDestructive = false;
  static override flags = {
    ...endpointFlags,
    "litecd-version": Flags.boolean({
      summary:
        'also show each member\'s litecd version and commit ("none" for etcd); the VERSION column is the API version',
    }),
  };

  protected async execute({ flags: given }: Call<typeof EndpointStatusList>): Promise<void> {
    await using session = await this.connect("endpointStatus");
    const endpoints: EndpointStatus[] = [];
    let isFailed = false;
    for (const endpoint of await chosenEndpoints(session)) {
      try {
        const status = await session.raw.maintenance.status({}, session.at(endpoint, session.deadline()));
        const build = given["litecd-version"] ? await readLitecdBuild(session, endpoint) : undefined;
        isFailed ||= build === unreadableBuild;
        endpoints.push({ endpoint, status, build });
      } catch (error) {
        isFailed = true;
        await reportEndpointFailure(session, `Failed to get the status of endpoint ${endpoint}`, error);
      }
    }
    const isTable = session.printer.format === "table" && isAtTerminal();
    await session.print({
      kind: "endpointStatus",
      endpoints,
      names: isTable ? await memberNames(session, endpoints) : undefined,
    });
    if (isFailed) throw quietFailure(ExitCode.Error);
  }
}

const unreadableBuild: LitecdBuild = { version: "unknown", commit: "unknown" };

/**
 * Reads the litecd version and commit from the HTTP path `/version`, because the Status RPC has no fields for them. Every release serves
 * that path, but 1.0.0 has no commit. On failure, prints the error to stderr and returns `unreadableBuild`.
 */
async function readLitecdBuild(session: Session, endpoint: string): Promise<LitecdBuild> {
  const { readPage } = await import("../../../admin/members/http-pages.js");
  try {
    const { text } = await readPage(session.web(endpoint), "/version", session.deadline().timeoutMs);
    const {
      etcdserver,
      litecd: version = "none",
      litecdcommit,
    } = JSON.parse(text) as Readonly<Record<string, unknown>>;
    const commit = litecdcommit ?? (version === "none" ? "none" : "unknown");
    if (etcdserver !== undefined && isPlainWord(version) && isPlainWord(commit)) return { version, commit };
    throw new Error("the response has no valid version");
  } catch (error) {
    const { message } = session.failure(error, ExitCode.Error);
    await writeError(`Failed to get the litecd version of endpoint ${endpoint} from /version (${message})`);
    return unreadableBuild;
  }
}

function isPlainWord(value: unknown): value is string {
  return typeof value === "string" && /^[\w.+-]+$/.test(value);
}

/** Timeout for fetching member names. It is short because names are optional: without them, the table shows endpoints. */
const namesMsMax = 1_000;

/** Fetches the member names from the first endpoint that responded. */
async function memberNames(
  session: Session,
  [first]: readonly EndpointStatus[],
): Promise<ReadonlyMap<bigint, string> | undefined> {
  if (first === undefined) return undefined;
  const options = session.at(first.endpoint, { timeoutMs: namesMsMax });
  const [list] = await Promise.allSettled([session.raw.cluster.memberList({ linearizable: false }, options)]);
  return list.status === "fulfilled" ? new Map(list.value.members.map(({ ID, name }) => [ID, name])) : undefined;
}
