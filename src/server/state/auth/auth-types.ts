/** Types of the auth store: callers, users, roles and permissions. */

/** The identity on whose behalf a command or read runs. The auth store checks permissions when the command is applied. */
export type Caller =
  /** An unauthenticated client. While authentication is disabled, every client is anonymous. */
  | { readonly kind: "anonymous" }
  /** An internal request from a member. Such a request has all permissions. */
  | { readonly kind: "server" }
  /** `authRevision` is the auth store's revision when the credentials were verified or issued. */
  | { readonly kind: "user"; readonly name: string; readonly authRevision: number };

export const anonymousCaller: Caller = { kind: "anonymous" };
export const serverCaller: Caller = { kind: "server" };

export type AccessType = "read" | "write";

/** The `key` and `rangeEnd` of a request or permission; see `toKeyInterval`. */
export interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/** A caller and the type of access that it needs. */
export interface AccessRequest {
  readonly caller: Caller;
  readonly accessType: AccessType;
}

export interface User {
  readonly name: string;
  /** A bcrypt hash, or empty for a user without a password. */
  readonly passwordHash: string;
  readonly noPassword: boolean;
  /** Sorted bytewise. */
  readonly roles: readonly string[];
}

export interface Permission extends KeyRange {
  readonly accessTypes: readonly AccessType[];
}

/** Permissions are sorted by key and range end. */
export interface Role {
  readonly name: string;
  readonly permissions: readonly Permission[];
}

/** One caller's key permissions. */
export interface Access {
  /** Throws WireError PermissionDenied unless the caller has the permission for every key in the range. */
  assert(accessType: AccessType, range: KeyRange): void;
  /** Returns the first key at or after `from` for which the caller lacks the permission, or undefined if there is no such key. */
  firstDenied(accessType: AccessType, from: Uint8Array): Uint8Array | undefined;
}

/** The effect of a log entry on the auth store. Components that cache auth state or tokens use it to update their caches. */
export type AuthChange =
  | { readonly kind: "changed" }
  /** The auth store changed, and all tokens of this user are invalid. */
  | { readonly kind: "userTokensVoid"; readonly user: string; readonly isDeleted?: true }
  /** The auth store changed, and all tokens are invalid. */
  | { readonly kind: "allTokensVoid" }
  /**
   * A token was issued. `secretDigest` is the SHA-256 of the token's secret. The last part of the token string is this log entry's index.
   */
  | { readonly kind: "tokenAssigned"; readonly user: string; readonly secretDigest: Uint8Array };

/** Read-only view of the auth store. */
export interface AuthView {
  readonly enabled: boolean;
  /** The auth revision, which is 1 before the first change. */
  readonly revision: number;
  /** Sorted bytewise by name. */
  users(): readonly User[];
  user(name: string): User | undefined;
  /** Sorted bytewise by name. */
  roles(): readonly Role[];
  role(name: string): Role | undefined;
  /** Whether permission checks apply: authentication is enabled and the caller is not the server itself. */
  isEnforcedFor(caller: Caller): boolean;
  /** Returns the caller's key permissions. Throws WireError UserEmpty, AuthOldRevision or PermissionDenied. */
  access(caller: Caller): Access;
  /** Throws WireError UserEmpty or PermissionDenied unless the caller is an existing user. Ignores the caller's auth revision. */
  assertUser(caller: Caller): void;
  /** Whether the caller has the root role. Ignores the caller's auth revision. */
  isAdmin(caller: Caller): boolean;
  /** Throws WireError UserEmpty, UserNotFound or PermissionDenied unless the caller has the root role. */
  assertAdmin(caller: Caller): void;
}

/** Provides the auth store to the reader. */
export interface AuthSource {
  /** Returns the cached auth store. It includes at least every change that this thread has been notified of. */
  known(): AuthView;
  /** Returns the auth store as of the SQLite commit that is being read. Call only inside a read transaction. */
  current(): AuthView;
}
