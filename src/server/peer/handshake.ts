/**
 * The peer handshake: the headers that identify the calling member on each call, and the checks that accept or refuse the caller.
 *
 * One of the checks compares origins. An origin is a string that identifies the data from which a member's cluster started, such as a
 * particular snapshot (see origin.ts).
 */

import { Code, type WireStatus } from "../../../proto/status.js";
import { compareVersions, litecdVersion } from "../../base/versions.js";
import { parseStatus, statusFields } from "../../grpc/frames.js";
import type { FieldMap } from "../../http2/headers.js";
import type { MemberId } from "../raft/types.js";
import { isBackupOrigin, isForcedOrigin } from "./origin.js";

/**
 * Version of the peer protocol. Increment it whenever a release sends something that older releases cannot understand. That release must
 * keep using the previous protocol until the cluster version shows that all members support the new protocol.
 */
export const protocolVersion = 1;

/** The oldest release that can share a cluster with this one, as x.y. docs/reference/versions.md names it. */
const oldestPeerRelease = "1.2";

/** The caller's identity, parsed from the headers. Missing fields are undefined: a joining server has no ids yet. */
export interface Hello {
  readonly clusterId: bigint | undefined;
  readonly from: MemberId | undefined;
  readonly to: MemberId | undefined;
  readonly protocol: number | undefined;
  readonly serverVersion: string;
  /** See {@link PeerProcess}. */
  readonly instance: string;
  /** The caller's configured peer URLs, or else the stored ones. Empty if it sent none. */
  readonly peerUrls: readonly string[];
  /** The origin of the caller's data. Undefined if the caller has not recorded an origin. */
  readonly origin?: string | undefined;
  /** See {@link HandshakePolicy.createdMs}. */
  readonly createdMs?: number | undefined;
  /** Whether the sender has a record that the receiver has run before. */
  readonly remembers?: boolean | undefined;
}

/** One run of a member. Copies of a data directory have the same member id, but different instance ids. */
export interface PeerProcess {
  readonly id: MemberId;
  /** Random, and new at each start. */
  readonly instance: string;
  /** The peer URLs in the process's flags. */
  readonly urls: readonly string[];
}

/** The identity that a member sends when it calls a peer, or accepts its stream. */
export interface CallerIdentity extends Pick<Hello, "origin" | "createdMs" | "remembers"> {
  readonly clusterId: bigint;
  readonly from: MemberId;
  /** 0 if the caller has only a URL. */
  readonly to: MemberId;
  /** The URLs in the membership. The configured URLs are part of `process`. */
  readonly peerUrls: readonly string[];
  readonly process?: Omit<PeerProcess, "id">;
}

const refusalKinds = ["protocol", "cluster", "origin", "removed", "target", "frame", "address", "duplicate"] as const;

/** The reason for refusing a caller. */
export type RefusalKind = (typeof refusalKinds)[number];

export interface Refusal {
  readonly kind: RefusalKind;
  /** Human-readable explanation. */
  readonly reason: string;
}

/** This member's identity and the checks that decide which callers it accepts. */
export interface HandshakePolicy {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
  readonly isRemoved: (id: MemberId) => boolean;
  readonly origin?: string | undefined;
  /** Returns when the cluster was created, if known. Members that were emptied together create another cluster with the same ids. */
  readonly createdMs?: (() => number | undefined) | undefined;
  /** Returns true if `id` is known not to be a member. Consulted only for a caller that sends no origin. */
  readonly isNonMember?: ((id: MemberId) => boolean) | undefined;
}

const keys = {
  cluster: "litecd-cluster",
  from: "litecd-from",
  to: "litecd-to",
  protocol: "litecd-protocol",
  version: "litecd-version",
  urls: "litecd-peer-urls",
  instance: "litecd-instance",
  configuredUrls: "litecd-configured-urls",
  origin: "litecd-origin",
  created: "litecd-created",
  remembers: "litecd-remembers",
  refusal: "litecd-refusal",
} as const;

/** Returns the handshake headers. Without `greeting`, they identify the caller as a non-member. */
export function helloHeaders(greeting?: CallerIdentity): Record<string, string> {
  return {
    [keys.protocol]: String(protocolVersion),
    [keys.version]: litecdVersion,
    ...(greeting === undefined
      ? {}
      : {
          [keys.cluster]: greeting.clusterId.toString(16),
          [keys.from]: greeting.from.toString(16),
          [keys.to]: greeting.to.toString(16),
          [keys.urls]: encodeUrls(greeting.peerUrls),
          ...(greeting.process && {
            [keys.instance]: greeting.process.instance,
            [keys.configuredUrls]: encodeUrls(greeting.process.urls),
          }),
          ...(greeting.origin === undefined ? {} : { [keys.origin]: greeting.origin }),
          ...(greeting.createdMs === undefined ? {} : { [keys.created]: String(greeting.createdMs) }),
          ...(greeting.remembers === true ? { [keys.remembers]: "1" } : {}),
        }),
  };
}

export function readHello(headers: FieldMap): Hello {
  const protocol = Number(headers[keys.protocol] ?? Number.NaN);
  return {
    clusterId: id(headers, keys.cluster),
    from: id(headers, keys.from),
    to: id(headers, keys.to),
    protocol: Number.isSafeInteger(protocol) ? protocol : undefined,
    serverVersion: headers[keys.version] ?? "unknown",
    instance: headers[keys.instance] ?? "",
    peerUrls: decodeUrls(headers[keys.configuredUrls] ?? headers[keys.urls] ?? ""),
    origin: headers[keys.origin],
    createdMs: /^\d{1,15}$/.test(headers[keys.created] ?? "") ? Number(headers[keys.created]) : undefined,
    remembers: headers[keys.remembers] === "1",
  };
}

/** Returns the process of member `memberId` that sent these headers. */
export function readProcess(memberId: MemberId, headers: FieldMap): PeerProcess {
  const { instance, peerUrls } = readHello(headers);
  return { id: memberId, instance, urls: peerUrls };
}

/**
 * Checks a caller that claims to be a member. Returns the reason for refusing the caller, or undefined to accept it. An unknown caller with
 * the right cluster id is accepted, because the caller may be a new member whose addition this member has not applied yet.
 */
export function checkHello(hello: Hello, gate: HandshakePolicy): Refusal | undefined {
  const { clusterId, from, to, protocol } = hello;
  if (protocol === undefined || Math.abs(protocol - protocolVersion) > 1) {
    return {
      kind: "protocol",
      reason:
        `the caller uses peer protocol version ${protocol}, but the receiver uses version ${protocolVersion}: ` +
        "members can be at most one version apart, so upgrade one version at a time",
    };
  }
  const tooOld = checkRelease(hello);
  if (tooOld !== undefined) return tooOld;
  if (clusterId !== gate.clusterId) {
    const theirs = clusterId?.toString(16) ?? "none";
    return {
      kind: "cluster",
      reason: `cluster id mismatch: the caller has ${theirs}, the receiver has ${gate.clusterId.toString(16)}`,
    };
  }
  if (from === undefined || to === undefined)
    return { kind: "target", reason: "the caller did not send its own member id or the receiver's member id" };
  // A removal from the other cluster must not make a member give up its data.
  const otherCluster = checkCreation(hello, gate);
  if (otherCluster !== undefined) return otherCluster;
  if (gate.isRemoved(from)) return { kind: "removed", reason: "the caller was removed from the cluster" };
  if (to !== gate.memberId) {
    return {
      kind: "target",
      reason: `member id mismatch: the caller expected ${to.toString(16)}, but reached ${gate.memberId.toString(16)}`,
    };
  }
  return checkOrigin(from, hello.origin, gate);
}

/** Both the caller and the receiver check this. An old member that still got heartbeats would hold its clients, and serve them nothing. */
export function checkRelease({ serverVersion }: Hello): Refusal | undefined {
  if (compareVersions(/^\d+\.\d+/.exec(serverVersion)?.[0] ?? "0", oldestPeerRelease) >= 0) return undefined;
  return {
    kind: "protocol",
    reason:
      `litecd ${serverVersion} cannot share a cluster with ${litecdVersion}: ` +
      "stop all members, and then start them all with the new release",
  };
}

/** Returns a refusal if the members belong to two clusters with the same ids. Their logs differ at equal indexes and terms. */
export function checkCreation(
  { from = 0n, origin, createdMs: theirs }: Hello,
  gate: HandshakePolicy,
): Refusal | undefined {
  const ours = gate.createdMs?.();
  // Different origins have another cause and remedy.
  if (ours === undefined || theirs === undefined || theirs === ours || origin !== gate.origin) return undefined;
  return {
    kind: "origin",
    reason:
      `the cluster was created twice (${describeCreation(from, theirs)}, ${describeCreation(gate.memberId, ours)}), because a majority of the members ` +
      "started without data. The earlier cluster has the earlier writes: save the later one's keys with 'litectl export', " +
      "stop its members, and start a member of the earlier one with --force-new-cluster",
  };
}

function describeCreation(member: MemberId, createdMs: number): string {
  return `member ${member.toString(16)} at ${new Date(createdMs).toISOString()}`;
}

/**
 * Returns a refusal if the two members have different origins. Both members log the refusal. Data of the first releases has no
 * origin. A caller without an origin is therefore refused only if it is known not to be a member.
 */
function checkOrigin(from: MemberId, theirs: string | undefined, gate: HandshakePolicy): Refusal | undefined {
  const { origin: ours, memberId, isNonMember } = gate;
  if (ours === undefined || theirs === ours) return undefined;
  if (theirs === undefined && isNonMember?.(from) !== true) return undefined;
  const origins = `member ${from.toString(16)} has origin ${theirs ?? "unknown"}, member ${memberId.toString(16)} has ${ours}`;
  const sameRestore =
    isBackupOrigin(ours) || isBackupOrigin(theirs)
      ? "restore every member with the same command ('backup restore' or 'snapshot restore'), to the same point and"
      : "restore every member from the same snapshot";
  const remedy =
    isForcedOrigin(ours) || isForcedOrigin(theirs)
      ? "--force-new-cluster has split the cluster into two groups; stop the members of one group, " +
        "then add them to the other group with empty data directories"
      : `${sameRestore} with the same --bump-revision and --keep-revisions; ` +
        "alternatively, remove the member that has the wrong data, then add it again with an empty data directory";
  return { kind: "origin", reason: `the members started from different data (${origins}): ${remedy}` };
}

/** Returns the trailers that end a refused call. */
export function refusalFields({ kind, reason }: Refusal): readonly string[] {
  const code = kind === "frame" ? Code.INVALID_ARGUMENT : Code.FAILED_PRECONDITION;
  return [...statusFields({ code, message: `refused: ${reason}` }), keys.refusal, kind];
}

/** The final status of a call to a peer. */
export interface CallEnd extends WireStatus {
  /** Set if the peer refused this member. */
  readonly refusal?: Refusal;
}

/** Parses the final status from headers or trailers. Returns undefined if they contain none. */
export function parseCallEnd(headers: FieldMap): CallEnd | undefined {
  const status = parseStatus(headers);
  const kind = refusalKinds.find((each) => each === headers[keys.refusal]);
  return status === undefined || kind === undefined ? status : { ...status, refusal: { kind, reason: status.message } };
}

function encodeUrls(urls: readonly string[]): string {
  return urls.map(encodeURIComponent).join(",");
}

/** Parses the caller's peer URLs, which are percent-encoded in the header. Returns an empty list if the encoding is malformed. */
function decodeUrls(header: string): readonly string[] {
  const texts = header.split(",").filter((text) => text !== "");
  try {
    return texts.map(decodeURIComponent);
  } catch {
    // The percent-encoding is malformed. That is not an error, because the URLs are only a hint for connecting back to the caller.
    return [];
  }
}

function id(headers: FieldMap, key: string): bigint | undefined {
  const value = headers[key];
  return value !== undefined && /^[0-9a-f]{1,16}$/.test(value) ? BigInt(`0x${value}`) : undefined;
}
