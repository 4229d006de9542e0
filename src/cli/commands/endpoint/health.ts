/** `endpoint health`: checks that each endpoint can commit a proposal and has no active alarm. */

import { BaseCommand } from "../../base-command.js";
import { endpointFlags } from "../../command-line/flags.js";
import { ExitCode, Failure } from "../../failure.js";
import { alarmName } from "../../output/etcdctl-text.js";
import type { EndpointHealth } from "../../output/results.js";
import { chosenEndpoints, elapsedNs, reportTlsFailure } from "../../session/each-endpoint.js";
import type { Session } from "../../session/session.js";
import { writeError } from "../../terminal/streams.js";

export default class EndpointHealthCheck extends BaseCommand<typeof EndpointHealthCheck> {
  static override strict = true;
  static override summary = "Checks the healthiness of endpoints specified in `--endpoints` flag";
  static override isDestructive = false;
  static override flags = endpointFlags;

  protected async execute(): Promise<void> {
    await using session = await this.connect("endpointHealth");
    const endpoints: EndpointHealth[] = [];
    const checks = (await chosenEndpoints(session)).map(async (endpoint) => {
      endpoints.push(await check(session, endpoint)); // in the order of completion
    });
    await Promise.all(checks);
    await session.print({ kind: "endpointHealth", endpoints });
    const unhealthy = endpoints.filter((one) => !one.isHealthy);
    // Check whether the endpoints belong to different clusters. If a user is logged in, include the unhealthy endpoints too. They may have
    // failed only because the auth token came from a different cluster.
    const reached = endpoints.filter(({ isHealthy }) => isHealthy || session.user !== "");
    const { separateStoresProblem } = await import("../../../admin/health/diagnosis.js");
    const problem = await separateStoresProblem(
      session,
      reached.map(({ endpoint }) => endpoint),
    );
    if (unhealthy.length === 0 && problem === undefined) return;
    if (session.printer.format === "simple") {
      for (const { endpoint, error } of unhealthy) {
        await writeError(`${endpoint} is unhealthy: failed to commit proposal: ${error}`);
      }
    }
    throw new Failure(ExitCode.Error, problem === undefined ? "unhealthy cluster" : `unhealthy cluster: ${problem}`);
  }
}

async function check(session: Session, endpoint: string): Promise<EndpointHealth> {
  const startedNs = process.hrtime.bigint();
  const error = (await proposalProblem(session, endpoint)) ?? (await alarmProblem(session, endpoint)) ?? "";
  return { endpoint, isHealthy: error === "", tookNs: elapsedNs(startedNs), error };
}

/**
 * Tests the endpoint with a linearizable read, which needs a quorum. Returns the error message, if any. A "permission denied" error counts
 * as healthy.
 */
async function proposalProblem(session: Session, endpoint: string): Promise<string | undefined> {
  try {
    await session.raw.kv.range({ key: Buffer.from("health") }, session.at(endpoint, session.deadline()));
    return undefined;
  } catch (error) {
    await reportTlsFailure(error);
    return session.isError(error, "PermissionDenied") ? undefined : session.failure(error, ExitCode.Error).message;
  }
}

async function alarmProblem(session: Session, endpoint: string): Promise<string | undefined> {
  try {
    const { alarms } = await session.raw.maintenance.alarm({ action: 0 }, session.at(endpoint, session.deadline()));
    if (alarms.length === 0) return undefined;
    const names = alarms.map(({ alarm }) => (alarm === 1 || alarm === 2 ? alarmName(alarm) : "UNKNOWN"));
    return `Active Alarm(s): ${names.map((name) => `${name} `).join("")}`;
  } catch {
    return "Unable to fetch the alarm list"; // etcdctl prints this message whatever the cause
  }
}
