/** `defrag`: releases the unused disk space in each member's database. */

import * as Flags from "@oclif/core/flags";
import { formatDuration } from "../../base/go/go-formats.js";
import { BaseCommand } from "../base-command.js";
import type { DefragProgress } from "../cluster/defrag-progress.js";
import { ExitCode, quietFailure } from "../failure.js";
import { chosenEndpoints, elapsedNs, proveEndpoint, reportEndpointFailure } from "../session/each-endpoint.js";
import type { Session } from "../session/session.js";
import { writeLog, writeOut } from "../terminal/streams.js";

export default class Defrag extends BaseCommand<typeof Defrag> {
  static override strict = true;
  static override summary = "Defragments the storage of the etcd members with given endpoints";
  static override category = "cluster";
  static override examples = ["litectl defrag --cluster --command-timeout=1m"];
  static override flags = {
    cluster: Flags.boolean({ summary: "defragment every member in the cluster's member list" }),
  };

  protected async execute(): Promise<void> {
    await using session = await this.connect();
    const endpoints = await chosenEndpoints(session);
    const { DefragProgress } = await import("../cluster/defrag-progress.js");
    using progress = await DefragProgress.begin(session, endpoints);
    let isFailed = false;
    for (const endpoint of endpoints) {
      progress.next();
      isFailed = !(await defragment(session, endpoint, progress)) || isFailed;
    }
    if (isFailed) throw quietFailure(ExitCode.Error);
  }
}

/** Defragments one endpoint. On failure, prints the error and returns false. */
async function defragment(session: Session, endpoint: string, progress: DefragProgress): Promise<boolean> {
  const startedNs = process.hrtime.bigint();
  const took = (): string => formatDuration(elapsedNs(startedNs));
  let isSent = false;
  try {
    await proveEndpoint(session, endpoint);
    isSent = true;
    await session.raw.maintenance.defragment({}, session.at(endpoint, session.deadline()));
    progress.done();
    await writeOut(`Finished defragmenting etcd member[${endpoint}]. took ${took()}\n`);
    return true;
  } catch (error) {
    progress.done();
    await reportEndpointFailure(session, `Failed to defragment etcd member[${endpoint}]. took ${took()}.`, error);
    if (isSent && session.isDeadline(error) && !session.isError(error, "ConnectFailed")) {
      await writeLog("info", "the member may still be defragmenting; raise --command-timeout to wait longer");
    }
    return false;
  }
}
