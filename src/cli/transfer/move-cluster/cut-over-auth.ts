/** Copies users, roles and passwords for a cutover. The API never returns a password hash, so the hashes are read from snapshots. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { ignoreError } from "../../../admin/ignore-error.js";
import { readPage } from "../../../admin/members/http-pages.js";
import type { RoleRecord, UserRecord } from "../../../admin/transfer/export-format.js";
import { AuthImporter, randomPassword, readAuth } from "../../../admin/transfer/users-and-roles.js";
import { goQuote } from "../../../base/go/go-formats.js";
import { compareVersions } from "../../../base/versions.js";
import type { StoredPasswords } from "../../../server/offline/index.js";
import { ExitCode, Failure } from "../../failure.js";
import { noDeadline } from "../../session/each-endpoint.js";
import { withOfflineTools } from "../../snapshot/offline-tools.js";
import { saveSnapshot } from "../../snapshot/save-snapshot.js";
import type { Move, MovingCluster } from "./moving-cluster.js";

interface AuthState {
  readonly records: readonly (RoleRecord | UserRecord)[];
  /** Undefined if the cluster has no users. */
  readonly stored: StoredPasswords | undefined;
}

interface Step {
  /** Such as `delete the user "ann"`. */
  readonly text: string;
  readonly run: () => Promise<unknown>;
}

export interface AuthPlan {
  readonly steps: readonly Step[];
  /** Throws Failure if the source's users or roles have changed since the plan was made. A fence does not block such changes. */
  readonly checkUnchanged: () => Promise<void>;
}

/** Changes nothing. Throws Failure if the destination cannot get the source's users. */
export async function planAuth(move: Move, signal: AbortSignal): Promise<AuthPlan> {
  const { source, destination } = move;
  const [here, there] = [await readState(source, signal), await readState(destination, signal)];
  const isEnabled = here.stored?.enabled === true;
  if (isEnabled !== (there.stored?.enabled === true))
    throw refusal(
      isEnabled
        ? "authentication is enabled only at the source: make that equal"
        : "authentication is enabled only at the destination: make that equal, name a client that keeps its full access with --client-cert",
    );
  if (isEnabled) await checkLogin(move, here);
  const steps = [...(await passwordSteps(destination, here, there)), ...(await recordSteps(destination, here, there))];
  const hasStatus = here.stored !== undefined && (await isNewerThan34(source));
  const isUnchanged = async (): Promise<boolean> => {
    if (!hasStatus) return isDeepStrictEqual(await readState(source, signal), here);
    const { enabled, authRevision } = await source.raw.auth.authStatus({}, source.call());
    return enabled === isEnabled && Number(authRevision) === here.stored?.revision;
  };
  const checkUnchanged = async (): Promise<void> => {
    if (!(await isUnchanged()))
      throw new Failure(ExitCode.Error, "the source's users or roles changed during the cutover: run it again");
  };
  return { steps, checkUnchanged };
}

function refusal(problem: string): Failure {
  return new Failure(
    ExitCode.Error,
    `${problem}, or pass --skip-auth to leave the destination's users, roles and passwords as they are`,
  );
}

async function readState(cluster: MovingCluster, signal: AbortSignal): Promise<AuthState> {
  const { users } = await cluster.raw.auth.userList({}, cluster.call());
  // The snapshot comes first, so that its auth revision shows any change during the other reads.
  const stored = users.length === 0 ? undefined : await readPasswords(cluster, signal);
  const records = [];
  for await (const record of readAuth(cluster.session)) records.push(record);
  return { records, stored };
}

function readPasswords(cluster: MovingCluster, signal: AbortSignal): Promise<StoredPasswords> {
  return withOfflineTools(async (tools) => {
    const directory = tools.createScratchDirectory();
    try {
      const path = join(directory, "snapshot.db");
      await saveSnapshot(cluster.session, {
        path,
        call: cluster.call({ ...noDeadline, signal }),
        onProgress: () => {},
      });
      const { enabled, revision, users } = await tools.readPasswords(path);
      return { enabled, revision, users };
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
  });
}

/** Refuses a plan that would lock the cutover out of the destination. */
async function checkLogin({ source, destination }: Move, { records }: AuthState): Promise<void> {
  const { login } = destination.session;
  if (login === undefined) return;
  const { username: name, password } = login;
  const isRoot = records.some(
    (record) => record.kind === "user" && record.name === name && record.roles.includes("root"),
  );
  if (isRoot && (await ignoreError(source.raw.auth.authenticate({ name, password }, source.call()), "AuthFailed")))
    return;
  throw refusal(
    `the copy would lock ${goQuote(name)} out of the destination: log in there as a user that has the same password and the root role in both clusters`,
  );
}

/** Creates users and sets their passwords. UserAdd ignores a hash, so a new user first gets a random password. */
async function passwordSteps(destination: MovingCluster, here: AuthState, there: AuthState): Promise<readonly Step[]> {
  const { auth } = destination.raw;
  const existing = new Map(there.stored?.users.map((user) => [user.name, user]));
  const changed = (here.stored?.users ?? []).filter(({ name, passwordHash, noPassword }) => {
    const other = existing.get(name);
    return other?.noPassword !== noPassword || (!noPassword && other.passwordHash !== passwordHash);
  });
  const hashed = changed.filter(({ noPassword }) => !noPassword).map(({ name }) => goQuote(name));
  // etcd 3.4 ignores the hash, and stores the empty password instead.
  if (hashed.length > 0 && !(await isNewerThan34(destination)))
    throw refusal(
      `the destination may run etcd 3.4, which cannot receive the passwords of ${hashed.join(", ")}: restore it from a new snapshot`,
    );
  return changed.map(({ name, passwordHash, noPassword }) => {
    const other = existing.get(name);
    const isReplaced = other !== undefined && other.noPassword !== noPassword;
    if (isReplaced && name === "root" && there.stored?.enabled)
      throw refusal("root has a password in only one of the clusters: restore the destination from a new snapshot");
    const run = async (): Promise<void> => {
      if (isReplaced) await auth.userDelete({ name }, destination.call());
      if (isReplaced || other === undefined)
        await auth.userAdd(
          { name, password: noPassword ? "" : randomPassword(), options: { noPassword } },
          destination.call(),
        );
      // No password matches an empty hash, and none is sent.
      const secret =
        passwordHash === ""
          ? { password: randomPassword() }
          : { hashedPassword: Buffer.from(passwordHash).toString("base64") };
      if (!noPassword) await auth.userChangePassword({ name, ...secret }, destination.call({ retry: "idempotent" }));
    };
    const change = other === undefined ? "create the user" : `${noPassword ? "remove" : "copy"} the password of`;
    return { text: `${change} ${goQuote(name)}`, run };
  });
}

/** Gives roles their permissions and users their roles, and then deletes those that the source lacks. */
async function recordSteps(destination: MovingCluster, here: AuthState, there: AuthState): Promise<readonly Step[]> {
  const steps: Step[] = [];
  const copy = (record: RoleRecord | UserRecord, mode: "dry-run" | "write") => {
    const importer = new AuthImporter(destination.session, { existing: "overwrite", mode });
    return record.kind === "role" ? importer.role(record) : importer.user(record);
  };
  const noPasswords = (state: AuthState, name: string) =>
    state.stored?.users.find((user) => user.name === name)?.noPassword;
  for (const record of here.records) {
    // A user that is created again has lost its roles.
    const isNew = record.kind === "user" && noPasswords(here, record.name) !== noPasswords(there, record.name);
    if (isNew ? record.roles.length === 0 : (await copy(record, "dry-run")) === "unchanged") continue;
    steps.push({
      text: `copy the ${record.kind === "role" ? "role" : "roles of"} ${goQuote(record.name)}`,
      run: () => copy(record, "write"),
    });
  }
  const { auth } = destination.raw;
  // etcd lets a user have the root role although that role was never added.
  const atSource = new Set(["role root", ...here.records.map(({ kind, name }) => `${kind} ${name}`)]);
  for (const { kind, name } of there.records.filter((record) => !atSource.has(`${record.kind} ${record.name}`))) {
    const run = () =>
      kind === "user"
        ? auth.userDelete({ name }, destination.call())
        : auth.roleDelete({ role: name }, destination.call());
    steps.push({ text: `delete the ${kind} ${goQuote(name)}`, run });
  }
  return steps;
}

/** Whether no member runs etcd 3.4. A 3.5 member may still have peers that do, which only the cluster version shows. */
async function isNewerThan34({ raw, session }: MovingCluster): Promise<boolean> {
  if (isAtLeast((await raw.maintenance.status({}, session.longDeadline())).version, "3.6")) return true;
  const pages = await Promise.allSettled(
    session.endpoints.map((endpoint) => readPage(session.web(endpoint), "/version", 5_000)),
  );
  const texts = pages.flatMap((page) => (page.status === "fulfilled" ? [page.value.text] : []));
  return (
    texts.length > 0 && texts.every((text) => isAtLeast(/"etcdcluster":\s*"([^"]*)"/.exec(text)?.[1] ?? "", "3.5"))
  );
}

function isAtLeast(version: string, minimum: string): boolean {
  return compareVersions(/^\d+\.\d+/.exec(version)?.[0] ?? "0.0", minimum) >= 0;
}
