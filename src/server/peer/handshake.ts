/** Who speaks to whom: what members say of themselves in the headers of each call, and why a call is refused. */

import { Code, type WireStatus } from "../../../proto/status.js";
import { litecdVersion } from "../../base/versions.js";
import { statusFields, statusIn } from "../../grpc/frames.js";
import type { FieldMap } from "../../http2/headers.js";
import type { MemberId } from "../raft/types.js";
import { isForcedOrigin } from "../raft-log/origin.js";

/**
 * Version of what members say to each other. It rises with the first release that sends something an older one could
 * not understand. Such a release still speaks the version before, until the cluster's version says that all members
 * know the new one.
 */
export const protocolVersion = 1;

/** Who calls. What a caller does not say is undefined: a server that wants to join a cluster knows no ids yet. */
export interface Hello {
  readonly clusterId: bigint | undefined;
  readonly from: MemberId | undefined;
  readonly to: MemberId | undefined;
  readonly protocol: number | undefined;
  readonly serverVersion: string;
  /** Where the caller itself can be called; none if it does not say. */
  readonly peerUrls: readonly string[];
  /** The history that the caller's data belongs to; absent if the caller has none on record. */
  readonly origin?: string | undefined;
}

/** What a member says of itself when it calls another. */
export interface Greeting {
  readonly clusterId: bigint;
  readonly from: MemberId;
  readonly to: MemberId;
  readonly peerUrls: readonly string[];
  readonly origin?: string | undefined;
}

/** Why a member does not let another in. */
export type RefusalKind = "protocol" | "cluster" | "origin" | "removed" | "target" | "frame";

export interface Refusal {
  readonly kind: RefusalKind;
  /** For people. */
  readonly reason: string;
}

/** Who a member is, and which callers it lets in. */
export interface Gate {
  readonly clusterId: bigint;
  readonly memberId: MemberId;
  readonly isRemoved: (id: MemberId) => boolean;
  readonly origin?: string | undefined;
  /** Whether a caller that sends no origin is certainly not a member. */
  readonly isStranger?: ((id: MemberId) => boolean) | undefined;
}

const keys = {
  cluster: "litecd-cluster",
  from: "litecd-from",
  to: "litecd-to",
  protocol: "litecd-protocol",
  version: "litecd-version",
  urls: "litecd-peer-urls",
  origin: "litecd-origin",
  refusal: "litecd-refusal",
} as const;

const refusalKinds: readonly RefusalKind[] = ["protocol", "cluster", "origin", "removed", "target", "frame"];

/** The headers of a member's call to another; without a greeting, those of a caller that is not a member. */
export function helloHeaders(greeting?: Greeting): Record<string, string> {
  return {
    [keys.protocol]: String(protocolVersion),
    [keys.version]: litecdVersion,
    ...(greeting === undefined
      ? {}
      : {
          [keys.cluster]: greeting.clusterId.toString(16),
          [keys.from]: greeting.from.toString(16),
          [keys.to]: greeting.to.toString(16),
          [keys.urls]: greeting.peerUrls.map(encodeURIComponent).join(","),
          ...(greeting.origin === undefined ? {} : { [keys.origin]: greeting.origin }),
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
    peerUrls: urls(headers),
    origin: headers[keys.origin],
  };
}

/**
 * Why a caller that speaks as a member is turned away; undefined if it is let in. Members that are not known here are let in,
 * since this member may lag behind the change that added them: the cluster's id decides.
 */
export function refusalOf(hello: Hello, gate: Gate): Refusal | undefined {
  const { clusterId, from, to, protocol } = hello;
  if (protocol === undefined || Math.abs(protocol - protocolVersion) > 1) {
    return {
      kind: "protocol",
      reason:
        `it speaks version ${protocol} of the protocol, this member ${protocolVersion}: ` +
        "members may be one version apart, so upgrade step by step",
    };
  }
  if (clusterId !== gate.clusterId) {
    const theirs = clusterId?.toString(16) ?? "none";
    return { kind: "cluster", reason: `its cluster is ${theirs}, this member's is ${gate.clusterId.toString(16)}` };
  }
  if (from === undefined || to === undefined) return { kind: "target", reason: "it does not say who speaks to whom" };
  if (gate.isRemoved(from)) return { kind: "removed", reason: "it was removed from the cluster" };
  if (to !== gate.memberId) {
    return { kind: "target", reason: `it looks for ${to.toString(16)}, this member is ${gate.memberId.toString(16)}` };
  }
  return originRefusal(from, hello.origin, gate);
}

/** Members of earlier versions, and data that they wrote, have no origin and are accepted. Both sides log the reason. */
function originRefusal(from: MemberId, theirs: string | undefined, gate: Gate): Refusal | undefined {
  const { origin: ours, memberId, isStranger } = gate;
  if (ours === undefined || theirs === ours) return undefined;
  if (theirs === undefined && isStranger?.(from) !== true) return undefined;
  const origins = `member ${from.toString(16)} has origin ${theirs ?? "unknown"}, member ${memberId.toString(16)} has ${ours}`;
  const remedy =
    isForcedOrigin(ours) || isForcedOrigin(theirs)
      ? "--force-new-cluster has split the cluster; stop the members of one side, and add them to the other with empty data directories"
      : "restore every member from the same snapshot with the same --bump-revision, or remove one and add it with an empty data directory";
  return { kind: "origin", reason: `the members started from different data (${origins}): ${remedy}` };
}

/** What ends the call of a member that is turned away. */
export function refusalFields({ kind, reason }: Refusal): readonly string[] {
  const code = kind === "frame" ? Code.INVALID_ARGUMENT : Code.FAILED_PRECONDITION;
  return [...statusFields({ code, message: `refused: ${reason}` }), keys.refusal, kind];
}

/** How a call to another member ended. */
export interface CallEnd extends WireStatus {
  /** Set if the other member has turned this one away. */
  readonly refusal?: Refusal;
}

/** The end of a call that headers or trailers hold; undefined if they hold none. */
export function callEndIn(headers: FieldMap): CallEnd | undefined {
  const status = statusIn(headers);
  const kind = refusalKinds.find((each) => each === headers[keys.refusal]);
  return status === undefined || kind === undefined ? status : { ...status, refusal: { kind, reason: status.message } };
}

/** URLs are escaped, because they may have characters that a header may not. None if they cannot be read. */
function urls(headers: FieldMap): readonly string[] {
  const texts = (headers[keys.urls] ?? "").split(",").filter((text) => text !== "");
  try {
    return texts.map(decodeURIComponent);
  } catch {
    // Malformed percent-encoding. The URLs are only a hint for calling back.
    return [];
  }
}

function id(headers: FieldMap, key: string): bigint | undefined {
  const value = headers[key];
  return value !== undefined && /^[0-9a-f]{1,16}$/.test(value) ? BigInt(`0x${value}`) : undefined;
}
