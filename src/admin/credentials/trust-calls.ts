/** Helpers for calls to the Trust service of a cluster that was created with `litecd init`. */
import { Code } from "../../../proto/status.js";
import { type CallOptions, isEtcdError, type RawClient } from "../../client/index.js";
import { errorText } from "../error-text.js";
import { OperationError } from "../operation-error.js";

const refusals: readonly number[] = [
  Code.FAILED_PRECONDITION,
  Code.INVALID_ARGUMENT,
  Code.NOT_FOUND,
  Code.PERMISSION_DENIED,
];

/** Awaits a Trust call. Rejects with an OperationError if the server lacks the service or refuses the request. */
export async function trustCall<Response>(call: Promise<Response>): Promise<Response> {
  try {
    return await call;
  } catch (error) {
    if (!isEtcdError(error)) throw error;
    if (error.grpcStatus === Code.UNIMPLEMENTED) {
      const reason =
        "this server does not manage tokens or certificates: that needs a cluster created with 'litecd init'";
      throw new OperationError("failed", `${reason}. For other clusters, see 'litectl help cert create'`);
    }
    // etcd's own messages keep their usual form and hints.
    if (!refusals.includes(error.grpcStatus) || error.serverMessage.startsWith("etcdserver: ")) throw error;
    throw new OperationError("failed", error.serverMessage.replace(/^litecd: /, "") || errorText(error));
  }
}

interface Voters {
  /** The client URLs of the voters that have started. */
  readonly endpoints: readonly string[];
  readonly count: number;
  /** The number of learners, and of members that have not published their client URLs yet. */
  readonly joining: number;
}

/** Fetches the member list from any member. Needs no quorum. */
export async function fetchVoters(raw: RawClient, options: CallOptions): Promise<Voters> {
  const { members } = await raw.cluster.memberList({ linearizable: false }, options);
  const voters = members.filter(({ isLearner, clientURLs }) => !isLearner && clientURLs.length > 0);
  const urls = voters.flatMap(({ clientURLs }) => clientURLs).filter((url) => url.startsWith("https://"));
  return { endpoints: [...new Set(urls)].toSorted(), count: voters.length, joining: members.length - voters.length };
}
