/** Cells of the permission tables in which etcd 3.5.30 differs from etcd 3.7 and litecd. */

export interface Difference {
  readonly theirs: string;
  readonly ours: string;
  readonly reason: string;
}

const denied = "PERMISSION_DENIED etcdserver: permission denied";
const userEmpty = "INVALID_ARGUMENT etcdserver: user name is empty";
const badToken = "UNAUTHENTICATED etcdserver: invalid auth token";
const unprivileged = ["no permission", "reader", "writer", "read-write"] as const;

type Cells = readonly (readonly [cell: string, difference: Difference])[];

const emptyTxn: Cells = [
  ["Txn without ops: no token", { theirs: "ok", ours: userEmpty, reason: "every call requires an authenticated user" }],
];

const watchLeak: Cells = ["reader", "read-write"].map((actor) => [
  `Watch open-ended: ${actor}`,
  {
    theirs: "ok",
    ours: `canceled: rpc error: code = PermissionDenied desc = etcdserver: permission denied`,
    reason: "read permission on one key must not allow watching all later keys (fixed in 3.5.33)",
  },
]);

const openStatus: Cells = [
  ...unprivileged.map(
    (actor) =>
      [`Status: ${actor}`, { theirs: denied, ours: "ok", reason: "allowed for any user since 3.5.32" }] as const,
  ),
  ...unprivileged.map(
    (actor) =>
      [`AuthStatus: ${actor}`, { theirs: denied, ours: "ok", reason: "allowed for any caller since 3.7" }] as const,
  ),
  ["AuthStatus: no token", { theirs: userEmpty, ours: "ok", reason: "allowed for any caller since 3.7" }],
];

/** 3.5 returns the internal error without mapping it to a gRPC status. */
const unmapped: Cells = ["Defragment", "Hash", "HashKV", "Snapshot"].flatMap((call) => {
  const reason = "3.5 does not map these errors to gRPC codes and messages";
  return [
    [`${call}: no token`, { theirs: "UNKNOWN auth: user name is empty", ours: userEmpty, reason }],
    [`${call}: bad token`, { theirs: "UNKNOWN auth: invalid auth token", ours: badToken, reason }],
    [`${call}: revoked token`, { theirs: "UNKNOWN auth: invalid auth token", ours: badToken, reason }],
    ...unprivileged.map((actor) => {
      return [`${call}: ${actor}`, { theirs: "UNKNOWN auth: permission denied", ours: denied, reason }] as const;
    }),
  ] as const;
});

const silentObserve: Cells = (
  [
    ["no token", "user name is empty"],
    ["bad token", "invalid auth token"],
    ["revoked token", "invalid auth token"],
    ["no permission", "permission denied"],
    ["writer", "permission denied"],
  ] as const
).map(([actor, text]) => [
  `Observe: ${actor}`,
  {
    theirs: "OK",
    ours: `UNKNOWN etcdserver: ${text}`,
    reason: "3.5 ends the stream with OK; litecd returns the error",
  },
]);

export const differences35: ReadonlyMap<string, Difference> = new Map([
  ...emptyTxn,
  ...watchLeak,
  ...openStatus,
  ...unmapped,
  ...silentObserve,
]);
/** Callers with an invalid JWT, named by its defect. Admin calls do not check whether a token's auth revision is outdated. */
const invalidJwtActors = [
  "expired",
  "other method",
  "other key",
  "no signature",
  "public key",
  "no name",
  "no revision",
] as const;
const jwtUsers = ["no permission", "read-write", "old user"] as const;
const noUser = ["no such user", "old, no user"] as const;
const notFound = "FAILED_PRECONDITION etcdserver: user name not found";

const jwtWatchLeak: Cells = watchLeak.filter(([cell]) => cell.endsWith(": read-write"));

/** Calls that any user may make, with etcd 3.5's response to a user that does not exist. */
const forUsers = {
  LeaseGrant: "ok",
  "LeaseRevoke of an unknown lease": "NOT_FOUND etcdserver: requested lease not found",
  "LeaseKeepAlive of an unknown lease": "ok",
  LeaseTimeToLive: "ok",
  "LeaseTimeToLive of an unknown lease": "ok",
  MemberList: "ok",
  "MemberList linearizable": "ok",
  "Alarm get": "ok",
  Status: notFound,
} as const;

const outlived = "a token can outlive its user, and must then be rejected";

const missingUsers: Cells = [
  ...Object.entries(forUsers).flatMap(([call, theirs]) =>
    noUser.map((actor) => [`${call}: ${actor}`, { theirs, ours: denied, reason: outlived }] as const),
  ),
  ["Txn without ops: no such user", { theirs: "ok", ours: denied, reason: outlived }],
];

const openSince37 = "allowed for any caller since 3.7";

const jwtStatus: Cells = [
  ...jwtUsers.flatMap((actor) => [
    [`Status: ${actor}`, { theirs: denied, ours: "ok", reason: "allowed for any user since 3.5.32" }] as const,
    [`AuthStatus: ${actor}`, { theirs: denied, ours: "ok", reason: openSince37 }] as const,
  ]),
  ...noUser.map((actor) => [`AuthStatus: ${actor}`, { theirs: notFound, ours: "ok", reason: openSince37 }] as const),
];

const jwtUnmapped: Cells = ["Defragment", "Hash", "HashKV", "Snapshot"].flatMap((call) => {
  const reason = "3.5 does not map these errors to gRPC codes and messages";
  const cell = (actor: string, theirs: string, ours: string) =>
    [`${call}: ${actor}`, { theirs: `UNKNOWN ${theirs}`, ours, reason }] as const;
  return [
    ...invalidJwtActors.map((actor) => cell(actor, "auth: invalid auth token", badToken)),
    ...jwtUsers.map((actor) => cell(actor, "auth: permission denied", denied)),
    ...noUser.map((actor) => cell(actor, "auth: user not found", notFound)),
  ];
});

const jwtObserve: Cells = [
  ...invalidJwtActors.map((actor) => [actor, "invalid auth token"] as const),
  ...["no permission", "no such user"].map((actor) => [actor, "permission denied"] as const),
  ...["old user", "old root", "old, no user"].map((actor) => [actor, "revision of auth store is old"] as const),
].map(([actor, text]) => [
  `Observe: ${actor}`,
  {
    theirs: "OK",
    ours: `UNKNOWN etcdserver: ${text}`,
    reason: "3.5 ends the stream with OK; litecd returns the error",
  },
]);

export const jwtDifferences35: ReadonlyMap<string, Difference> = new Map([
  ...jwtWatchLeak,
  ...missingUsers,
  ...jwtStatus,
  ...jwtUnmapped,
  ...jwtObserve,
]);
