/**
 * Identifies the caller of an RPC by its token or client certificate. Permissions are checked in three ways:
 *
 * - The state machine checks reads and writes at the revision that they operate on. A member therefore never checks new data against old
 *   permissions.
 * - `Guard` checks membership changes and member-local operations (defragment, snapshot, hash, move leader), on the member that receives
 *   the request.
 * - A watch is checked only when it is created, and continues after a permission is revoked, as in etcd.
 */
import { status, WireError } from "../../../proto/status.js";
import type { CallContext } from "../../serving/grpc/handler-types.js";
import type { Replica } from "../replica/types.js";
import { anonymousCaller, type Caller } from "../state/auth-types.js";
import type { TokenProvider } from "./tokens.js";

const bearer = "Bearer ";

export class Guard {
  private readonly replica: Replica;
  private readonly tokens: TokenProvider;

  constructor({ replica, tokens }: { readonly replica: Replica; readonly tokens: TokenProvider }) {
    this.replica = replica;
    this.tokens = tokens;
  }

  /**
   * Returns the calling user, or `anonymousCaller` if the call has no credentials or authentication is disabled. Rejects with
   * InvalidAuthToken if the token is not valid.
   */
  async caller(context: CallContext): Promise<Caller> {
    const auth = this.replica.state.auth();
    if (!auth.enabled) return anonymousCaller;
    const { metadata, certificateName } = context;
    const token = metadata.get("token")?.[0] ?? metadata.get("authorization")?.[0];
    if (token !== undefined) return this.identifyByToken(token, context);
    // Ignore the certificate of a call from a JSON gateway (grpc-gateway). Such a gateway connects with the server's own certificate, which
    // does not identify the original caller.
    const hasCertificateUser =
      certificateName !== undefined && certificateName !== "" && !metadata.has("grpcgateway-accept");
    return hasCertificateUser ? { kind: "user", name: certificateName, authRevision: auth.revision } : anonymousCaller;
  }

  /** Rejects unless the caller has the root role in this member's local state. */
  async admin(context: CallContext): Promise<Caller> {
    const caller = await this.caller(context);
    this.replica.state.auth().assertAdmin(caller);
    return caller;
  }

  /** Rejects unless the caller is an existing user. As in etcd, the auth revision of the credentials is not checked. */
  async user(context: CallContext): Promise<Caller> {
    const caller = await this.caller(context);
    this.replica.state.auth().assertUser(caller);
    return caller;
  }

  private async identifyByToken(token: string, context: CallContext): Promise<Caller> {
    const bare = token.startsWith(bearer) ? token.slice(bearer.length) : token;
    const identity = await this.tokens.identify(bare, context);
    if (identity === undefined) throw new WireError(status.InvalidAuthToken);
    return { kind: "user", name: identity.user, authRevision: identity.authRevision };
  }
}
