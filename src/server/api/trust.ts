/** The Trust service of a member that was started with etcd's flags, which refuses every call. The full service is in managed/. */
import { Code, WireError } from "../../../proto/status.js";
import type { TrustHandlers } from "./types.js";

const message =
  "this cluster was not created with litecd init, so it does not manage join tokens or certificates; " +
  "'litectl cert create' makes certificates for etcd's flags";

function refuse(): Promise<never> {
  return Promise.reject(new WireError({ code: Code.FAILED_PRECONDITION, message }));
}

export const unmanagedTrust: TrustHandlers = {
  tokenCreate: refuse,
  tokenRevoke: refuse,
  certificateIssue: refuse,
  certificateRevoke: refuse,
  rotateCa: refuse,
  trustStatus: refuse,
};
