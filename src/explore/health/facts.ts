/** What a look at a cluster gathers, and what its checks are given. */
import type { HashKVResponse, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { Part } from "../keys/kept-history.js";
import type { Certificate } from "../members/certificates.js";
import type { Metrics } from "../members/metrics.js";

/** Something that was asked for, or why it is not known. */
export type Answer<T> = { readonly kind: "known"; readonly value: T } | Unknown;

export interface Unknown {
  readonly kind: "unknown";
  readonly why: string;
  /** The server has refused to tell, so that somebody is there. */
  readonly isRefusal?: true;
}

export function known<T>(value: T): Answer<T> {
  return { kind: "known", value };
}

export function unknown(why: string): Unknown {
  return { kind: "unknown", why };
}

export interface Facts {
  /** The clock of this machine, in milliseconds since 1970. */
  readonly nowMs: number;
  readonly members: readonly MemberFacts[];
  /** Endpoints of the command line that answer, each with the cluster that it belongs to. */
  readonly clusters: readonly { readonly endpoint: string; readonly clusterId: bigint }[];
  /** Endpoints of the command line that do not answer, and that no member advertises. */
  readonly strangers: readonly { readonly endpoint: string; readonly why: string }[];
  /** Pairs of those endpoints that are separate stores with one cluster id; none if absent. */
  readonly separateStores?: readonly SeparateStores[];
  readonly leases: Answer<number>;
  /** Whether writes were answered between the two looks at the metrics of each member. */
  readonly writes: Answer<true>;
  /** What takes the most space, with its old values. Only asked for where space is short. */
  readonly largest: Answer<readonly Part[]> | undefined;
  /** Only counted where there are many leases. */
  readonly keys: Answer<number> | undefined;
  /** `--cert` of the command line, if it was given. */
  readonly ownCertificate: Certificate | undefined;
}

export interface SeparateStores {
  readonly endpoints: readonly [string, string];
  /** What proves it. */
  readonly reason: string;
}

export interface MemberFacts {
  readonly id: bigint;
  /** Empty for a member that has not joined yet. */
  readonly name: string;
  readonly isLearner: boolean;
  /** Each client URL that it advertises, with what is wrong with it; undefined if the member answers there. */
  readonly urls: readonly { readonly url: string; readonly problem: string | undefined }[];
  /** What the member was asked through; undefined if it does not answer. */
  readonly endpoint: string | undefined;
  readonly status: Answer<StatusResponse>;
  /** The status a moment later, for a member that was behind. */
  readonly later: StatusResponse | undefined;
  /** How many milliseconds a read took that needs a quorum. */
  readonly read: Answer<number>;
  readonly hash: Answer<HashKVResponse>;
  readonly metrics: Answer<Metrics>;
  /** The same from a moment before, in which something was written. */
  readonly earlierMetrics: Answer<Metrics>;
  /** How many milliseconds longer a read takes that the member has to agree on with others than one of its own data. */
  readonly agreementMs: Answer<number>;
  /** How far its clock is ahead of this machine's, in milliseconds, give or take a second. */
  readonly clockAheadMs: Answer<number>;
  /** Of the https URLs that it advertises, to clients and to members. */
  readonly certificates: readonly { readonly url: string; readonly chain: Answer<readonly Certificate[]> }[];
}

/** What needs attention. */
export interface Finding {
  /** "critical" if the cluster refuses work, loses data, or soon will. */
  readonly level: "critical" | "warning";
  /** Name of the member that it is about; undefined if it is about the cluster. */
  readonly member?: string;
  /** What was seen. */
  readonly what: string;
  /** What it means. */
  readonly meaning: string;
  /** The command that helps, or what else does. */
  readonly help: string;
  /** What helps as long as there is no quorum, if that is something else. */
  readonly helpAlone?: string;
}

/** What a check could not look at: of which member, and why. */
export interface Unseen {
  readonly member?: string;
  readonly why: string;
}

export interface Outcome {
  readonly findings: readonly Finding[];
  readonly unseen: readonly Unseen[];
}
