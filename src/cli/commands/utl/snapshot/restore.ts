/** `utl snapshot restore`: creates a data directory for a new cluster from a snapshot. */

import * as Args from "@oclif/core/args";
import * as Flags from "@oclif/core/flags";
import { utf8Path } from "../../../../base/file-names.js";
import { hexId } from "../../../../base/format-numbers.js";
import { goQuote } from "../../../../base/go-formats.js";
import { abortOnInterrupt, reraiseSignal } from "../../../../base/signals.js";
import type { Call } from "../../../base-command.js";
import { peerUrlProblem } from "../../../command-line/argument-checks.js";
import { type FlagValues, integer } from "../../../command-line/flags.js";
import { badArguments, ExitCode, Failure } from "../../../failure.js";
import { type OfflineTools, warnIfIncomplete, withOfflineTools } from "../../../tasks/offline-tools.js";
import { type Amount, byteMeter, ProgressLine } from "../../../terminal/progress-line.js";
import { writeLog } from "../../../terminal/streams.js";
import { UtlCommand } from "../../../utl-command.js";

export const restoreFlags = {
  "bump-revision": integer({ summary: "amount to add to the latest revision", sign: "unsigned" }),
  "data-dir": Flags.string({ summary: "directory to write; <name>.etcd by default", default: "" }),
  "initial-advertise-peer-urls": Flags.string({
    summary: "peer URLs of this member",
    default: "http://localhost:2380",
  }),
  "initial-cluster": Flags.string({ summary: "members of the new cluster", default: "default=http://localhost:2380" }),
  "initial-cluster-token": Flags.string({
    summary: "token from which the new cluster's IDs are derived",
    default: "etcd-cluster",
  }),
  "initial-memory-map-size": integer({
    summary: "ignored; accepted for compatibility with etcdutl",
    default: 10_737_418_240n,
    sign: "unsigned",
  }),
  "mark-compacted": Flags.boolean({ summary: "mark the bumped revision as compacted (required with --bump-revision)" }),
  name: Flags.string({ summary: "name of this member", default: "default" }),
  "skip-hash-check": Flags.boolean({ summary: "skip the digest check (for a file copied from a data directory)" }),
  "wal-dir": Flags.string({ summary: "WAL directory to create; by default inside the data directory", default: "" }),
};
type RestoreFlags = typeof restoreFlags;

export default class UtlSnapshotRestore extends UtlCommand<typeof UtlSnapshotRestore> {
  static override summary = "Restores an etcd member snapshot to an etcd directory";
  static override description =
    "Creates a litecd data directory for a member of a new cluster. Keys, leases and users are restored, but alarms are not.\n" +
    "The cluster and member IDs are new. Restore every member from the same snapshot with the same --initial-cluster.\n" +
    "Also accepts etcd snapshots and, with --skip-hash-check, the member/snap/db file of a stopped etcd.";
  static override args = { filename: Args.string({ required: true }) };
  static override flags = restoreFlags;

  protected async execute({ args, flags: values }: Call<typeof UtlSnapshotRestore>): Promise<void> {
    const [snapshot] = args;
    if (snapshot === undefined || args.length !== 1) {
      throw badArguments("snapshot restore requires exactly one argument");
    }
    if (values["bump-revision"] > 0n !== values["mark-compacted"]) {
      throw badArguments("--mark-compacted required if --revision-bump > 0");
    }
    const dataDir = values["data-dir"] === "" ? `${values.name}.etcd` : values["data-dir"];
    const members = initialCluster(values);
    await writeLog("info", "restoring snapshot", { path: snapshot, "data-dir": dataDir });
    const { clusterId, memberId } = await withProgress((tools, onProgress, signal) =>
      tools.restoreSnapshot({
        onProgress,
        signal,
        snapshot: utf8Path(snapshot),
        dataDir,
        walDir: values["wal-dir"] === "" ? undefined : values["wal-dir"],
        initialCluster: members,
        name: values.name,
        clusterToken: values["initial-cluster-token"],
        hashCheck: values["skip-hash-check"] ? "skip" : "check",
        bumpRevision: values["bump-revision"],
      }),
    );
    await warnIfIncomplete(snapshot);
    const ids = { "cluster-id": hexId(clusterId), "local-member-id": hexId(memberId) };
    await writeLog("info", "restored snapshot", { path: snapshot, "data-dir": dataDir, ...ids });
  }
}

/** Shows progress while the snapshot is copied, which is the slowest step for a large snapshot. */
async function withProgress<T>(
  work: (tools: OfflineTools, onProgress: (done: number, total: number) => void, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const meter = byteMeter();
  let amount: Amount = { done: 0, total: undefined };
  const progressText = (): string => {
    return amount.done === amount.total
      ? "preparing the data directory"
      : `copying the snapshot: ${meter.text(amount)}`;
  };
  const onProgress = (done: number, total: number): void => {
    amount = { done, total };
  };
  const signal = abortOnInterrupt();
  try {
    return await ProgressLine.during(
      progressText,
      () => withOfflineTools((tools) => work(tools, onProgress, signal)),
      "ends-itself",
    );
  } catch (error) {
    if (signal.aborted) reraiseSignal(signal);
    throw error;
  }
}

/** A member of the new cluster; its URLs are sorted. */
interface ClusterMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** Parses and validates the initial cluster as etcdutl does. Throws Failure (exit code 1) with etcdutl's messages. */
function initialCluster(given: FlagValues<RestoreFlags>): readonly ClusterMember[] {
  const advertised = checkedUrls(given["initial-advertise-peer-urls"].split(","));
  const members = parseMembers(given["initial-cluster"]);
  const self = members.find(({ name }) => name === given.name);
  if (self === undefined) {
    throw clusterError(`couldn't find local name ${goQuote(given.name)} in the initial cluster configuration`);
  }
  const problem = mismatch(self, advertised);
  if (problem !== undefined) throw clusterError(problem);
  const urls = members.flatMap(({ peerUrls }) => peerUrls);
  if (new Set(urls).size < urls.length) {
    throw clusterError(`initial cluster ${clusterText(members)} has duplicate url`);
  }
  return members;
}

/** Parses `name=url,…`. A member with several URLs appears once per URL. */
function parseMembers(list: string): readonly ClusterMember[] {
  const urls = new Map<string, string[]>();
  for (const item of list === "" ? [] : list.split(",")) {
    const [name = "", ...rest] = item.trim().split("=");
    urls.set(name, [...(urls.get(name) ?? []), rest.join("=")]);
  }
  return [...urls].map(([name, words]) => ({ name, peerUrls: checkedUrls(words) }));
}

function checkedUrls(words: readonly string[]): readonly string[] {
  const urls = words.map((word) => word.trim());
  const problem = urls.map(peerUrlProblem).find((found) => found !== undefined);
  if (problem !== undefined) throw clusterError(problem);
  return urls.toSorted();
}

function clusterError(message: string): Failure {
  return new Failure(ExitCode.Error, message);
}

function mismatch({ name, peerUrls }: ClusterMember, advertised: readonly string[]): string | undefined {
  const named = (urls: readonly string[]): string => urls.map((url) => `${name}=${url}`).join(",");
  const missing = peerUrls.filter((url) => !advertised.includes(url));
  if (missing.length > 0) {
    const flag = `--initial-advertise-peer-urls=${advertised.join(",")}`;
    return `--initial-cluster has ${named(missing)} but missing from ${flag} (${difference(advertised, peerUrls)})`;
  }
  const surplus = advertised.filter((url) => !peerUrls.includes(url));
  if (surplus.length === 0) return undefined;
  // The message shows the advertised URLs after `--initial-cluster=`, although they are not that flag's value. etcdutl does the same.
  return `--initial-advertise-peer-urls has ${surplus.join(",")} but missing from --initial-cluster=${named(advertised)}`;
}

function difference(advertised: readonly string[], peerUrls: readonly string[]): string {
  if (advertised.length !== peerUrls.length) return `len(${goStrings(advertised)}) != len(${goStrings(peerUrls)})`;
  const at = peerUrls.findIndex((url, index) => url !== advertised[index]);
  return `resolved urls: ${goQuote(advertised[at] ?? "")} != ${goQuote(peerUrls[at] ?? "")}`;
}

function goStrings(words: readonly string[]): string {
  return `[${words.map((word) => goQuote(word)).join(" ")}]`;
}

function clusterText(members: readonly ClusterMember[]): string {
  const items = members.flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`));
  return items.toSorted().join(",");
}
