/** Whether a member's disk is nearly full, from what the member reports. etcd and older members report nothing. */
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { type DiskShortage, findShortage } from "../../base/disk-shortage.js";
import type { Answer } from "../health/facts.js";
import type { Metrics } from "./metrics.js";

export interface MemberReports {
  readonly status: Answer<StatusResponse>;
  readonly metrics: Answer<Metrics>;
}

/** The metrics stand in for a status that is refused: a paused member cannot check a token that is newer than its state. */
export function shortageOf({ status, metrics }: MemberReports): DiskShortage | undefined {
  if (status.kind === "known") return findShortage(status.value.errors);
  if (metrics.kind === "unknown") return undefined;
  const needed = metrics.value.byLabel("litecd_disk_needed_bytes", "dir");
  return [...metrics.value.byLabel("litecd_disk_free_bytes", "dir")]
    .map(([dir, freeBytes]) => ({ dir, freeBytes, neededBytes: needed.get(dir) ?? 0 }))
    .find(({ freeBytes, neededBytes }) => freeBytes < neededBytes);
}

/** Whether the member has stopped following the log because its disk is nearly full. */
export function isPaused(member: MemberReports): boolean {
  const { status, metrics } = member;
  if (shortageOf(member) === undefined) return false;
  if (metrics.kind === "known") return metrics.value.sum("litecd_disk_paused") === 1;
  return status.kind === "known" && status.value.leader === 0n;
}
