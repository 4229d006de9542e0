/** The results that commands pass to a printer, and the `Printer` type, which maps each kind of result to a formatting function. */

import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { Difference } from "../../admin/keys/compare-keys.js";
import type { ReportData } from "../../admin/values/report-json.js";

/** Every printable result. Some results have a `message`, which is the text that the `simple` format prints. */
export type Result =
  | ({ readonly kind: "range"; readonly valueOnly?: boolean } & Partial<Pick<RangePart, "position">> &
      Pick<RangePart, "response">)
  | { readonly kind: "put"; readonly response: rpc.PutResponse }
  | { readonly kind: "deleteRange"; readonly response: rpc.DeleteRangeResponse }
  | { readonly kind: "txn"; readonly response: rpc.TxnResponse }
  | { readonly kind: "watch"; readonly response: rpc.WatchResponse }
  | { readonly kind: "leaseGrant"; readonly response: rpc.LeaseGrantResponse }
  | { readonly kind: "leaseTimeToLive"; readonly response: rpc.LeaseTimeToLiveResponse; readonly withKeys: boolean }
  | { readonly kind: "leaseList"; readonly response: rpc.LeaseLeasesResponse }
  | { readonly kind: "leaseKeepAlive"; readonly response: rpc.LeaseKeepAliveResponse }
  | { readonly kind: "alarm"; readonly response: rpc.AlarmResponse }
  | { readonly kind: "memberList"; readonly response: rpc.MemberListResponse }
  /** `name` and `peerUrls` are the arguments of `member add`. They appear in the printed environment variables for the new member. */
  | {
      readonly kind: "memberAdd";
      readonly response: rpc.MemberAddResponse;
      readonly name: string;
      readonly peerUrls: string;
    }
  | { readonly kind: "memberChange"; readonly response: rpc.MemberListResponse; readonly message: string }
  | { readonly kind: "endpointHealth"; readonly endpoints: readonly EndpointHealth[] }
  /** `names` maps member IDs to names, for the table shown on a terminal. */
  | {
      readonly kind: "endpointStatus";
      readonly endpoints: readonly EndpointStatus[];
      readonly names?: ReadonlyMap<bigint, string> | undefined;
    }
  | { readonly kind: "endpointHash"; readonly endpoints: readonly EndpointHash[] }
  | { readonly kind: "snapshotStatus"; readonly status: SnapshotSummary }
  | { readonly kind: "hashKv"; readonly hash: FileHash }
  | { readonly kind: "moveLeader"; readonly response: rpc.MoveLeaderResponse; readonly message: string }
  | { readonly kind: "roleGet"; readonly response: rpc.AuthRoleGetResponse; readonly role: string }
  | { readonly kind: "roleList"; readonly response: rpc.AuthRoleListResponse }
  | { readonly kind: "userGet"; readonly response: rpc.AuthUserGetResponse; readonly user: string }
  | { readonly kind: "userList"; readonly response: rpc.AuthUserListResponse }
  | { readonly kind: "authStatus"; readonly response: rpc.AuthStatusResponse }
  | { readonly kind: "downgrade"; readonly response: rpc.DowngradeResponse; readonly message: string }
  /**
   * The outcome of a command that sends many requests, such as `export`. The `simple` format prints `message`, and `json` prints `counts`.
   */
  | { readonly kind: "summary"; readonly message: string; readonly counts: Readonly<Record<string, bigint | number>> }
  /** A key that differs between two clusters. */
  | {
      readonly kind: "difference";
      readonly difference: Difference;
      readonly key: Uint8Array;
      /** The value on each side, if the key exists there, and their line diff. Only the `json` format prints these. */
      readonly values?: Record<"source" | "dest", Uint8Array | undefined> & { readonly diff: readonly string[] };
    }
  /** A log line of a long-running command. */
  | {
      readonly kind: "event";
      readonly level: "info" | "warn";
      readonly message: string;
      readonly time: Date;
      readonly facts: EventFields;
    }
  /**
   * The result of a litectl-only command or flag. The `simple` format prints `text`, `json` prints `data`, and the table formats print
   * `table`.
   */
  | {
      readonly kind: "report";
      readonly text: string | Uint8Array;
      readonly data: ReportData;
      readonly table?: { readonly columns: readonly string[]; readonly rows: readonly (readonly string[])[] };
    }
  /** A mutation whose response contains only a header. */
  | { readonly kind: "change"; readonly response: HeaderOnly; readonly message: string };

export interface HeaderOnly {
  readonly header: rpc.ResponseHeader | undefined;
}

export type ResultKind = Result["kind"];
export type ResultOf<Kind extends ResultKind> = Extract<Result, { readonly kind: Kind }>;

export interface Style {
  readonly hex: boolean;
}

/**
 * A format's formatting functions, one per kind of result. If a kind has no function, printing it fails with "… not supported as output
 * format".
 */
export type Printer = {
  readonly [Kind in ResultKind]?: (result: ResultOf<Kind>, style: Style) => string | Uint8Array;
};

/** The result of one endpoint's health check. */
export interface EndpointHealth {
  readonly endpoint: string;
  readonly isHealthy: boolean;
  readonly tookNs: bigint;
  /** Empty if healthy. */
  readonly error: string;
}

export interface EndpointStatus {
  readonly endpoint: string;
  readonly status: rpc.StatusResponse;
  /** Set only with `--litecd-version`. */
  readonly build?: LitecdBuild | undefined;
}

/** A server's litecd build. A field is "none" for an etcd server, and "unknown" if the server does not report it or could not be read. */
export interface LitecdBuild {
  readonly version: string;
  readonly commit: string;
}

export interface EndpointHash {
  readonly endpoint: string;
  readonly hash: rpc.HashKVResponse;
}

/** The output of `snapshot status`. */
export interface SnapshotSummary {
  readonly hash: number;
  readonly revision: number;
  /** Number of live keys. */
  readonly keys: number;
  readonly sizeBytes: number;
  /** The storage version, as x.y.z. */
  readonly version: string;
}

/** The fields of a log event. Numbers stay numbers in JSON. */
export type EventFields = Readonly<Record<string, string | number>>;

/** A hash of a file's key history. */
export interface FileHash {
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
}

/**
 * One part of a large range that is printed incrementally. The header is printed with the first part, and `more` and `count` with the last.
 * The first part is never empty unless it is the whole range.
 */
export interface RangePart {
  readonly position: "whole" | "first" | "middle" | "last";
  readonly response: rpc.RangeResponse;
}

/** Returns whether a part is the first of its range, and whether it is the last. */
export function partEdges({ position = "whole" }: Partial<Pick<RangePart, "position">>): {
  begins: boolean;
  ends: boolean;
} {
  return { begins: position === "whole" || position === "first", ends: position === "whole" || position === "last" };
}
