/**
 * Limits the plaintext clients of a member that has `--insecure-plaintext`. They may use all keys without logging in. They must not gain
 * anything that outlasts the flag or reaches the peer port, such as root's password, a certificate or a join token.
 */
import { AlarmRequest_AlarmAction } from "../../../../proto/gen/etcd/rpc.js";
import { Code, status, WireError } from "../../../../proto/status.js";
import type { Unary } from "../../../serving/grpc/handler-types.js";
import type { Services } from "../types.js";

const refusal = {
  code: Code.PERMISSION_DENIED,
  message:
    "a plaintext connection cannot manage members, users, authentication, tokens or certificates, or raise alarms; connect over TLS as root",
};

export function limitInsecureClients(services: Services): Services {
  const { auth, cluster, maintenance, move, trust } = services;
  return {
    ...services,
    trust: refuseExcept(trust, []),
    move: refuseExcept(move, []),
    maintenance: {
      ...maintenance,
      downgrade: refused(maintenance.downgrade),
      alarm: (request, context) =>
        (request.action === AlarmRequest_AlarmAction.ACTIVATE ? refused(maintenance.alarm) : maintenance.alarm)(
          request,
          context,
        ),
    },
    cluster: {
      ...refuseExcept(cluster, []),
      // Clients that discover the members must keep using plaintext, which is served on the same ports.
      memberList: async (request, context) => {
        const response = await cluster.memberList(request, context);
        if (context.access !== "insecure") return response;
        const members = response.members.map((member) => ({
          ...member,
          clientURLs: member.clientURLs.map((url) => url.replace(/^https:/, "http:")),
        }));
        return { ...response, members };
      },
    },
    auth: {
      ...refuseExcept(auth, ["userGet", "userList", "roleGet", "roleList"]),
      // After this error, etcd's clients continue without a token.
      authenticate: refused(auth.authenticate, status.AuthNotEnabled),
      authStatus: async (request, context) => {
        const response = await auth.authStatus(request, context);
        return context.access === "insecure" ? { ...response, enabled: false } : response;
      },
    },
  };
}

function refused<Request, Response>(
  handler: Unary<Request, Response>,
  error: ConstructorParameters<typeof WireError>[0] = refusal,
): Unary<Request, Response> {
  return (request, context) =>
    context.access === "insecure" ? Promise.reject(new WireError(error)) : handler(request, context);
}

/** Refuses every call that is not listed, so that a new RPC is refused by default. */
function refuseExcept<Handlers extends Record<keyof Handlers, Unary<never, unknown>>>(
  handlers: Handlers,
  allowed: readonly (keyof Handlers)[],
): Handlers {
  const entries = Object.entries<Unary<never, unknown>>(handlers).map(([name, handler]) => [
    name,
    allowed.includes(name as keyof Handlers) ? handler : refused(handler),
  ]);
  return Object.fromEntries(entries) as Handlers;
}
