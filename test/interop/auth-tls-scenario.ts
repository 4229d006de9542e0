/** Scenario with users and roles on a server that requires client certificates. The certificate or `--user` identifies the user. */
import type { Session } from "./session.js";

/** Common names of the certificates. No user named "stranger" exists. */
export const commonNames = ["root", "alice", "stranger"] as const;

/** Selects the certificate for subsequent commands, or none. */
export type UseCertificate = (commonName: (typeof commonNames)[number] | "anonymous") => void;

/** Strings that every valid transcript of the scenario contains. */
export const authTlsExpectedOutput = [
  "Authentication Enabled",
  "app/1\none\n",
  "etcdserver: permission denied",
  "etcdserver: authentication failed, invalid user ID or password",
  "context deadline exceeded",
  "PUT\napp/3\nthree\n",
  "watch was canceled (rpc error: code = PermissionDenied desc = etcdserver: permission denied)",
  "Authentication Disabled",
];

/** Runs the whole scenario on an empty server. */
export async function runAuthTlsScenario(session: Session, useCertificate: UseCertificate): Promise<void> {
  useCertificate("root");
  await createUsers(session);
  useCertificate("alice");
  await useOwnPermissions(session);
  await loginAsOthers(session);
  useCertificate("stranger");
  await session.run(["get", "app/1"]);
  await session.run(["--user", "bob:secret", "get", "app/1"]);
  useCertificate("anonymous");
  await session.run(["endpoint", "hashkv"]);
  await revokePermissions(session, useCertificate);
}

async function createUsers(session: Session): Promise<void> {
  await session.run(["put", "other", "of root"]);
  await session.run(["role", "add", "reader"]);
  await session.run(["role", "grant-permission", "reader", "read", "app/", "--prefix"]);
  await session.run(["role", "add", "writer"]);
  await session.run(["role", "grant-permission", "writer", "readwrite", "app/", "app0"]);
  await session.run(["role", "add", "everything"]);
  await session.run(["role", "grant-permission", "everything", "readwrite", "", "--from-key"]);
  for (const format of ["simple", "json", "fields"]) await session.run(["role", "get", "writer", "-w", format]);
  await session.run(["role", "get", "everything"]);
  await session.run(["role", "list"]);
  await session.run(["auth", "enable"]);
  await session.run(["user", "add", "root", "--no-password"]);
  await session.run(["user", "add", "alice", "--no-password"]);
  await session.run(["user", "add", "bob:secret"]);
  await session.run(["user", "add", "carol", "--new-user-password", "pass:word"]);
  await session.run(["user", "grant-role", "alice", "writer"]);
  await session.run(["user", "grant-role", "bob", "reader"]);
  await session.run(["user", "grant-role", "carol", "everything"]);
  await session.run(["user", "grant-role", "carol", "nosuch"]);
  await session.run(["user", "get", "alice", "--detail"]);
  await session.run(["user", "list", "-w", "json"]);
  await session.run(["auth", "enable"]);
  await session.run(["auth", "status", "-w", "json"]);
}

async function useOwnPermissions(session: Session): Promise<void> {
  await session.run(["put", "app/1", "one"]);
  await session.run(["get", "app/", "--prefix"]);
  await session.run(["put", "other", "mine"]);
  await session.run(["get", "other"]);
  await session.run(["get", "", "--prefix"]);
  await session.run(["txn"], "\nput app/2 two\nget other\n\n\n");
  await session.run(["txn"], "\nput app/2 two\nget app/1\n\n\n");
  await session.run(["del", "app/2", "--prev-kv"]);
  const watch = session.start(["watch", "app/", "--prefix", "--rev=3"]);
  await session.run(["put", "app/3", "three"]);
  await watch.waitForOutput("PUT\napp/3\nthree\n");
  await session.end(watch, "SIGINT");
  await session.end(session.start(["watch", "other"]));
  await session.run(["lease", "grant", "300"]);
  await session.run(["lock", "app/lock", "echo", "held"]);
  await session.run(["lock", "other/lock", "echo", "never"]);
  await session.run(["user", "get", "alice"]);
  await session.run(["user", "get", "bob"]);
  await session.run(["user", "list"]);
  await session.run(["role", "get", "writer"]);
  await session.run(["role", "get", "reader"]);
  await session.run(["compaction", "2"]);
  await session.run(["snapshot", "save", "denied.db"]);
  await session.run(["defrag"]);
  await session.run(["auth", "disable"]);
  await session.run(["endpoint", "health"]);
}

/** A password login takes precedence over the certificate. */
async function loginAsOthers(session: Session): Promise<void> {
  await session.run(["--user", "bob:secret", "get", "app/1"]);
  await session.run(["--user", "bob", "--password", "secret", "put", "app/1", "bob's"]);
  await session.run(["--user", "bob:wrong", "get", "app/1"]);
  await session.run(["--user", "nobody:secret", "get", "app/1"]);
  await session.run(["--user", "alice:guess", "get", "app/1"]);
  await session.run(["--user", "carol", "--password", "pass:word", "put", "other", "carol's", "--prev-kv"]);
  await session.run(["--user", "carol:pass:word", "get", "", "--prefix", "-w", "json"]);
  await session.run(["--user", "carol:pass:word", "user", "list"]);
}

async function revokePermissions(session: Session, useCertificate: UseCertificate): Promise<void> {
  useCertificate("root");
  await session.run(["user", "passwd", "bob", "--interactive=false"], "changed\n");
  await session.run(["--user", "bob:secret", "get", "app/1"]);
  await session.run(["--user", "bob:changed", "get", "app/1"]);
  await session.run(["user", "revoke-role", "alice", "writer"]);
  await session.run(["user", "revoke-role", "alice", "writer"]);
  useCertificate("alice");
  await session.run(["get", "app/1"]);
  useCertificate("root");
  await session.run(["role", "revoke-permission", "reader", "app/", "--prefix"]);
  await session.run(["--user", "bob:changed", "get", "app/1"]);
  await session.run(["role", "delete", "everything"]);
  await session.run(["--user", "carol:pass:word", "get", "other"]);
  await session.run(["user", "delete", "carol"]);
  await session.run(["--user", "carol:pass:word", "get", "other"]);
  await session.run(["user", "delete", "root"]);
  await session.run(["auth", "status"]);
  await session.run(["auth", "disable"]);
  useCertificate("alice");
  await session.run(["put", "other", "free for all", "-w", "json"]);
  await session.run(["user", "list"]);
}
