/** The flags that describe the member which `snapshot restore` and `backup restore` create. */
import * as Flags from "@oclif/core/flags";
import { goQuote } from "../../base/go/go-formats.js";
import type { NewMember } from "../../server/offline/index.js";
import { peerUrlProblem } from "../command-line/argument-checks.js";
import type { FlagValues } from "../command-line/flags.js";
import { ExitCode, Failure } from "../failure.js";

export const newMemberFlags = {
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
  name: Flags.string({ summary: "name of this member", default: "default" }),
  "wal-dir": Flags.string({ summary: "WAL directory to create; by default inside the data directory", default: "" }),
};
type NewMemberValues = FlagValues<typeof newMemberFlags>;

/** Throws Failure (exit code 1) with etcdutl's messages. */
export function parseNewMember(values: NewMemberValues): NewMember {
  return {
    dataDir: values["data-dir"] === "" ? `${values.name}.etcd` : values["data-dir"],
    walDir: values["wal-dir"] === "" ? undefined : values["wal-dir"],
    initialCluster: initialCluster(values),
    name: values.name,
    clusterToken: values["initial-cluster-token"],
  };
}

/** A member of the new cluster; its URLs are sorted. */
type ClusterMember = NewMember["initialCluster"][number];

/** Parses and validates the initial cluster as etcdutl does. Throws Failure (exit code 1) with etcdutl's messages. */
function initialCluster(given: NewMemberValues): readonly ClusterMember[] {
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
