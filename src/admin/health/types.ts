/**
 * The data types of `doctor`. Facts are the data collected from a cluster. Findings are the problems that the checks derive from the facts.
 */
import type { HashKVResponse, StatusResponse } from "../../../proto/gen/etcd/rpc.js";
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import type { ClientLoadResponse } from "../../../proto/gen/litecd/clients.js";
import type { TrustStatusResponse } from "../../../proto/gen/litecd/trust.js";
import type { Hotspots } from "../keys/hotspots.js";
import type { Certificate } from "../members/certificates.js";
import type { Metrics } from "../members/parse-metrics.js";

/** A fetched value, or the reason why it is unknown. */
export type Fetched<T> = { readonly kind: "known"; readonly value: T } | Unknown;

export interface Unknown {
  readonly kind: "unknown";
  readonly why: string;
  /** Set if the server rejected the request, which proves that the server is reachable. */
  readonly isRefusal?: true;
  /** Set if a request failed that should have worked. Not set for a missing permission, or for a feature that the server lacks. */
  readonly isFailure?: true;
}

export function known<T>(value: T): Fetched<T> {
  return { kind: "known", value };
}

export function unknown(why: string): Unknown {
  return { kind: "unknown", why };
}

export function knownValue<T>(fact: Fetched<T> | undefined): T | undefined {
  return fact?.kind === "known" ? fact.value : undefined;
}

export interface Facts {
  /** The local time, in ms since the Unix epoch. */
  readonly nowMs: number;
  readonly members: readonly MemberFacts[];
  /** The configured endpoints that respond, with their cluster IDs. */
  readonly clusters: readonly { readonly endpoint: string; readonly clusterId: bigint }[];
  /** The configured endpoints that do not respond and that no member advertises. */
  readonly unreachableEndpoints: readonly { readonly endpoint: string; readonly why: string }[];
  /** Pairs of configured endpoints that report the same cluster ID but do not replicate to each other. */
  readonly separateStores?: readonly SeparateStores[];
  /** Describes a slow DNS lookup of an endpoint on the machine that runs `doctor`. */
  readonly slowLookup?: string | undefined;
  readonly leases: Fetched<number>;
  /** The first leases that the guard of a live move keeps alive here. Undefined if no guard runs. */
  readonly guardedLeases?: readonly bigint[] | undefined;
  /** Whether the test writes succeeded. `doctor` sends no-op writes between two metrics scrapes to measure fsync latency. */
  readonly writes: Fetched<true>;
  /** The prefixes that use the most space, including history. Fetched only if space is low. */
  readonly hotspots: Fetched<Hotspots> | undefined;
  /** The number of keys. Counted only if there are many leases. */
  readonly keys: Fetched<number> | undefined;
  /** The client certificate of `--cert`, if given. */
  readonly ownCertificate: Certificate | undefined;
  /** True for a cluster created with `litecd init`. */
  readonly isManaged?: boolean;
  /** The CAs and issued certificates of a managed cluster. Only root may read them. */
  readonly trust?: Fetched<TrustStatusResponse>;
  /** Absent if there is no sign of a continuous backup. Only root may read it. */
  readonly backup?: Fetched<BackupFacts>;
}

export interface BackupFacts {
  readonly state: BackupState;
  /** Set if the state lacks the results of listing the object store and of comparing the members' settings. */
  readonly unchecked?: Unknown;
}

export interface SeparateStores {
  readonly endpoints: readonly [string, string];
  /** The evidence that the two endpoints are separate stores. */
  readonly reason: string;
}

export interface MemberFacts {
  readonly id: bigint;
  /** Empty for a member that has not joined yet. */
  readonly name: string;
  readonly isLearner: boolean;
  /** The advertised client URLs. `problem` is undefined if the member responds at that URL. */
  readonly urls: readonly { readonly url: string; readonly problem: string | undefined }[];
  /** The endpoint used to query the member, or undefined if it does not respond. */
  readonly endpoint: string | undefined;
  readonly status: Fetched<StatusResponse>;
  /** A later status of the member. Fetched only if the first status showed that the member was lagging. */
  readonly later: StatusResponse | undefined;
  /** Latency of a linearizable read, in ms. */
  readonly read: Fetched<number>;
  readonly hash: Fetched<HashKVResponse>;
  readonly metrics: Fetched<Metrics>;
  /** The metrics scraped before the test writes (see `Facts.writes`). */
  readonly earlierMetrics: Fetched<Metrics>;
  /** How much longer a linearizable read takes than a serializable read, in ms. */
  readonly agreementMs: Fetched<number>;
  /** How far the member's clock is ahead of the local clock, in ms. Accurate to about a second. */
  readonly clockAheadMs: Fetched<number>;
  /** The certificate chains at the member's https client and peer URLs. */
  readonly certificates: readonly PortCertificates[];
  /** The member's busiest clients. Only root may read them. */
  readonly clients?: Fetched<ClientLoadResponse> | undefined;
}

export interface PortCertificates {
  readonly url: string;
  readonly chain: Fetched<readonly Certificate[]>;
  /** Set for a peer URL. `trustedCas` lists the subjects in the member's CA file, and is empty if they are unknown. */
  readonly peerPort?: { readonly trustedCas: readonly string[] };
}

/** A problem that needs attention. */
export interface Finding {
  /** "critical" if the cluster is rejecting requests or losing data, or soon will. */
  readonly level: "critical" | "warning";
  /** Name of the affected member, or undefined if the finding applies to the whole cluster. */
  readonly member?: string;
  /** The problem that was observed. */
  readonly what: string;
  /** The impact of the problem. */
  readonly meaning: string;
  /** The recommended command or action. */
  readonly help: string;
  /** Replaces `help` while the cluster has no quorum. */
  readonly helpWithoutQuorum?: string;
}

/** The reason why a check was skipped, and the affected member, if any. */
export interface SkippedCheck extends Pick<Unknown, "why" | "isFailure"> {
  readonly member?: string;
}

export interface Outcome {
  readonly findings: readonly Finding[];
  readonly unseen: readonly SkippedCheck[];
}
