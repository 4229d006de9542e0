/** Finds out what a fence can and cannot do at the source, before a cutover raises it. */
import { AlarmType } from "../../../../proto/gen/etcd/rpc.js";
import type { Alarms } from "../../../admin/transfer/fence-calls.js";
import { compareVersions } from "../../../base/versions.js";
import { isEtcdError } from "../../../client/index.js";
import { ExitCode, Failure } from "../../failure.js";
import type { MovingCluster } from "./moving-cluster.js";

export interface SourceFence {
  /** Whether the source can also refuse renewals and reads. */
  readonly seals: boolean;
  /** Whether it may run etcd 3.4 or 3.5. */
  readonly isFragile: boolean;
}

/** Throws Failure if the fence would switch off permission checks, or go unnoticed. */
export async function checkSourceFence(
  source: MovingCluster,
  { others }: Alarms,
  trustsClients: boolean,
): Promise<SourceFence> {
  const [seals, isFragile] = await Promise.all([source.fence.canSeal(), source.fence.isFragile()]);
  if (isFragile && !trustsClients && (await hasAuthentication(source)) && !(await checksPermissions(source)))
    throw new Failure(
      ExitCode.Error,
      "while etcd before 3.5.36 has an alarm, any client can manage its users and roles, and so read its data. Upgrade the source and list all its members in --endpoints, or pass --trusted-clients if only trusted clients can reach it until it is stopped.",
    );
  if (!seals && others.some(({ alarm }) => alarm === AlarmType.NOSPACE)) throw fullSource();
  return { seals, isFragile };
}

export function fullSource(): Failure {
  return new Failure(
    ExitCode.Error,
    "the source has a NOSPACE alarm, so its clients cannot be notified of the fence, and would read old data. Free space or raise --quota-backend-bytes, and run 'litectl alarm disarm' at the source.",
  );
}

/** Whether every member is known to keep its permission checks under an alarm. Each member applies requests by itself. */
async function checksPermissions(source: MovingCluster): Promise<boolean> {
  const { raw, session } = source;
  const { header, members } = await raw.cluster.memberList({}, source.call());
  const statuses = await Promise.allSettled(
    session.endpoints.map((endpoint) => raw.maintenance.status({}, session.at(endpoint, session.deadline()))),
  );
  const fixed = statuses
    .flatMap((status) => (status.status === "fulfilled" ? status.value : []))
    .filter(
      (status) => status.header?.clusterId === header?.clusterId && compareVersions(status.version, "3.5.36") >= 0,
    );
  return members.every(({ ID }) => fixed.some((status) => status.header?.memberId === ID));
}

/** Returns why the source needs a guard after the cutover, if it does. */
export async function guardReason(source: MovingCluster, { seals }: SourceFence): Promise<string | undefined> {
  return !seals && (await source.leases()).length > 0
    ? "the source has leases, which it renews despite the fence"
    : undefined;
}

/** etcd 3.4 has no AuthStatus call, but a login reports whether authentication is enabled. */
export async function hasAuthentication(source: MovingCluster): Promise<boolean> {
  try {
    await source.raw.auth.authenticate({}, source.call());
  } catch (error) {
    if (isEtcdError(error, "AuthNotEnabled")) return false;
    if (!isEtcdError(error, "AuthFailed")) throw error;
  }
  return true;
}
