/** Support for commands that call each endpoint separately: endpoint selection, timing and deadlines. */
import { badArguments, ExitCode, Failure } from "../failure.js";
import { isStderrInteractive, writeError, writeLog } from "../terminal/streams.js";
import type { Session } from "./session.js";

/**
 * Returns the configured endpoints. With `--cluster`, returns the client URLs of all members instead. Fails with exit code 1 if
 * the member list is unavailable, or if one of its URLs leads to another store.
 */
export async function chosenEndpoints(session: Session): Promise<readonly string[]> {
  if (session.given.get("cluster") !== true) return session.endpoints;
  if (session.given.has("member"))
    throw badArguments("--cluster and --member cannot be set at the same time, choose one");
  const list = await session.raw.cluster
    .memberList({ linearizable: true }, session.deadline())
    .catch((error: unknown) => {
      throw session.failure(error, ExitCode.Error, (text) => {
        return `failed to fetch endpoints from etcd cluster member list: ${text}`;
      });
    });
  const urls = list.members.flatMap((member) => member.clientURLs);
  const { refuseOtherStore } = await import("../../admin/members/advertised-urls.js");
  const shared = urls.find((url, at) => urls.indexOf(url) !== at);
  if (shared !== undefined)
    throw new Failure(
      ExitCode.Error,
      `several members advertise ${shared}: list their own addresses in --endpoints, and omit --cluster`,
    );
  await Promise.all(urls.map((url) => refuseOtherStore(session, url)));
  return urls;
}

/** For a command that does more than report a member's health. Throws unless an endpoint from the member list leads to the cluster. */
export async function proveEndpoint(session: Session, endpoint: string): Promise<void> {
  if (session.given.get("cluster") !== true) return;
  const { requireSameStore } = await import("../../admin/members/advertised-urls.js");
  await requireSameStore(session, endpoint);
}

/** Prints the message `what`, followed by the error of a call to an endpoint. Returns the error as a Failure. */
export async function reportEndpointFailure(session: Session, what: string, error: unknown): Promise<Failure> {
  const failure = session.failure(error, ExitCode.Error);
  await writeError(`${what} (${failure.message})`);
  await reportTlsFailure(error);
  return failure;
}

/** Reports the cause of a TLS failure, which etcdctl's message shows only as a timeout. Does nothing for other errors. */
export async function reportTlsFailure(error: unknown): Promise<void> {
  const { deadlineCause } = await import("../../admin/error-text.js");
  const cause = deadlineCause(error);
  if (!cause?.includes("TLS: ")) return;
  await (isStderrInteractive() ? writeError(cause) : writeLog("warn", "cannot connect", { error: cause }));
}

/** Returns the nanoseconds since `startedNs`, a value from `process.hrtime.bigint()`. */
export function elapsedNs(startedNs: bigint): bigint {
  return process.hrtime.bigint() - startedNs;
}

/** Options for calls without a deadline. As in etcdctl, such calls wait forever for an unresponsive endpoint. A TLS rejection ends them. */
export const noDeadline = { timeoutMs: Number.POSITIVE_INFINITY } as const;
