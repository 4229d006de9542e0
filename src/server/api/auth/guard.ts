/**
 * Identifies the caller of an RPC by its token or client certificate. Permissions are checked in three ways:
 *
 * - The state machine checks reads and writes at the revision that they operate on. A member therefore never checks new data against old
 *   permissions.
 * - `Guard` checks membership changes and member-local operations (defragment, snapshot, hash, move leader), on the member that receives
 *   the request.
 * - A watch is checked when it is created, and again after every change of users or roles. (etcd checks a watch only at first.)
 */
import { Code, status, WireError } from "../../../../proto/status.js";
import type { CallContext } from "../../../serving/grpc/handler-types.js";
import type { Replica, WaitOptions } from "../../replica/types.js";
import { anonymousCaller, type Caller, type KeyRange } from "../../state/auth/auth-types.js";
import type { WatchPermission } from "../../watch/watcher.js";
import type { TokenProvider } from "./tokens.js";

const bearer = "Bearer ";
const certificateRequired = {
  code: Code.PERMISSION_DENIED,
  message: "authentication is disabled, so a client needs a certificate; to use passwords, run 'litectl auth enable'",
};

/** Ties client certificates to accounts. The caller of the first two must be an administrator, and they reject with a WireError. */
export interface AccountHooks {
  beforeAdd(user: string, options: WaitOptions): Promise<void>;
  beforeDelete(user: string, options: WaitOptions): Promise<void>;
  /** Whether the connection from `remote` has a certificate that is no longer accepted. */
  isCutOff(remote: string): boolean;
}

interface GuardParts {
  readonly replica: Replica;
  readonly tokens: TokenProvider;
  readonly accounts?: AccountHooks | undefined;
}

export class Guard {
  private readonly replica: Replica;
  private readonly tokens: TokenProvider;
  private readonly accounts: AccountHooks | undefined;

  constructor({ replica, tokens, accounts }: GuardParts) {
    this.accounts = accounts;
    this.replica = replica;
    this.tokens = tokens;
  }

  /**
   * Returns the calling user, or `anonymousCaller` if the call has no credentials or authentication is disabled. Rejects with
   * InvalidAuthToken if the token is not valid. A client that was admitted on the condition that it logs in is never anonymous, because
   * an anonymous command has full access if authentication is disabled when the command is applied.
   */
  async caller(context: CallContext): Promise<Caller> {
    const auth = this.replica.state.auth();
    if (this.accounts?.isCutOff(context.remote) === true) throw new WireError(status.PermissionDenied);
    // Parsing the metadata takes time, and is not needed without authentication.
    const token = auth.enabled ? sentToken(context) : undefined;
    // A call whose credentials are missing or invalid is counted under its address.
    if (context.access === "password" && token === undefined) {
      context.account?.identified(undefined);
      throw new WireError(auth.enabled ? status.UserEmpty : certificateRequired);
    }
    if (token !== undefined) return this.identifyByToken(token, context);
    const name = auth.enabled ? certificateUser(context) : undefined;
    context.account?.identified(name);
    return name === undefined ? anonymousCaller : { kind: "user", name, authRevision: auth.revision };
  }

  /**
   * Rejects unless the caller may read the range. Later checks of the returned permission apply to the user and not to the token, so a
   * watch outlives its token.
   */
  async watcher(context: CallContext, range: KeyRange): Promise<WatchPermission> {
    const caller = await this.caller(context);
    this.replica.state.assertAllowed({ caller, accessType: "read" }, range);
    // While authentication is disabled, every caller is anonymous. A certificate still names the user for when it is enabled.
    const user = caller.kind === "user" ? caller.name : certificateUser(context);
    const lasting: Caller =
      user === undefined ? anonymousCaller : { kind: "user", name: user, authRevision: Number.MAX_SAFE_INTEGER };
    // Copy the keys, so that the watcher does not keep the buffer of its request in memory.
    const copy = { key: new Uint8Array(range.key), rangeEnd: new Uint8Array(range.rangeEnd) };
    const check = readPermission(
      this.replica,
      lasting,
      copy,
      caller.kind === "user" && sentToken(context) !== undefined,
    );
    const [accounts, { remote }] = [this.accounts, context];
    if (accounts === undefined) return check;
    // A snapshot from the leader can replace the user by a later one of the same name.
    return (update) => (accounts.isCutOff(remote) ? new WireError(status.PermissionDenied) : check(update));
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
    context.account?.identified(identity?.user);
    if (identity === undefined) throw new WireError(status.InvalidAuthToken);
    return { kind: "user", name: identity.user, authRevision: identity.authRevision };
  }
}

function sentToken({ metadata, access }: CallContext): string | undefined {
  if (access === "insecure") return undefined;
  return metadata.get("token")?.[0] ?? metadata.get("authorization")?.[0];
}

/**
 * Returns the user that the client's certificate names. Ignores the certificate of a call from a JSON gateway (grpc-gateway). Such a gateway
 * connects with the server's own certificate, which does not identify the original caller. A plaintext client of
 * `--insecure-plaintext` counts as root, within the limits of insecure-clients.ts.
 */
function certificateUser({ metadata, certificateName, access }: CallContext): string | undefined {
  if (access === "insecure") return "root";
  return certificateName === "" || metadata.has("grpcgateway-accept") ? undefined : certificateName;
}

function readPermission({ state }: Replica, caller: Caller, range: KeyRange, hasToken: boolean): WatchPermission {
  const name = caller.kind === "user" ? caller.name : undefined;
  const currentHash = (): string | undefined =>
    name !== undefined && hasToken ? state.auth().user(name)?.passwordHash : undefined;
  let passwordHash = currentHash();
  return (update) => {
    const { enabled } = state.auth();
    if (update === "snapshot") {
      // Only the salted hash shows that the user is still the same. If it differs, the client must log in again.
      const hash = currentHash();
      if (enabled && hash !== undefined && hash !== passwordHash) return new WireError(status.InvalidAuthToken);
    } else if (update !== undefined) {
      if (enabled && name !== undefined && update.has(name)) return new WireError(status.PermissionDenied);
      passwordHash = currentHash();
    }
    try {
      state.assertAllowed({ caller, accessType: "read" }, range);
      return undefined;
    } catch (error) {
      if (error instanceof WireError) return error;
      throw error;
    }
  };
}
