/**
 * Detects a nearly full disk from a member's status and metrics. When its disk is nearly full, a litecd member pauses: it stops following
 * the Raft log. etcd members and older litecd members do not report disk space.
 */
import type { StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import { type DiskShortage, describeShortage, findShortage } from "../../base/files/disk-shortage.js";
import type { Fetched } from "../health/types.js";
import { type HttpTarget, readPage } from "./http-pages.js";
import { Metrics } from "./parse-metrics.js";

export interface MemberReports {
  readonly status: Fetched<StatusResponse>;
  readonly metrics: Fetched<Metrics>;
}

/**
 * Returns the member's disk shortage, if any. Uses the metrics if the status is unavailable. That can happen on a paused member, which
 * cannot verify auth tokens issued after it paused.
 */
export function getDiskShortage({ status, metrics }: MemberReports): DiskShortage | undefined {
  if (status.kind === "known") return findShortage(status.value.errors);
  return metrics.kind === "known" ? shortageIn(metrics.value) : undefined;
}

function shortageIn(metrics: Metrics): DiskShortage | undefined {
  const needed = metrics.byLabel("litecd_disk_needed_bytes", "dir");
  return [...metrics.byLabel("litecd_disk_free_bytes", "dir")]
    .map(([dir, freeBytes]) => ({ dir, freeBytes, neededBytes: needed.get(dir) ?? 0 }))
    .find(({ freeBytes, neededBytes }) => freeBytes < neededBytes);
}

/** Whether the member serves no writes because its disk is nearly full, or because it is still catching up after that. */
export function isPaused(member: MemberReports): boolean {
  const { status, metrics } = member;
  if (metrics.kind === "known") return metrics.value.sum("litecd_disk_paused") === 1;
  return status.kind === "known" && status.value.leader === 0n && getDiskShortage(member) !== undefined;
}

/** Timeout for fetching the metrics. It is short because a user is waiting for the result. */
const pageTimeoutMs = 1_000;

/**
 * Returns a message if the member at an endpoint is paused. Returns undefined if the member is not paused or does not respond. Needs no
 * login.
 */
export async function describePause(web: HttpTarget): Promise<string | undefined> {
  // Ignore errors. If the metrics are unavailable, the endpoint has another problem, which the caller's own request reports.
  const page = await readPage(web, "/metrics", pageTimeoutMs).catch(() => undefined);
  const metrics = new Metrics(page?.text ?? "");
  const shortage = metrics.sum("litecd_disk_paused") === 1 ? shortageIn(metrics) : undefined;
  if (shortage === undefined) return undefined;
  return `the member at ${web.url} is paused because its disk is nearly full: ${describeShortage(shortage)}`;
}
