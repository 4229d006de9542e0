/** What commands hand to a printer, and what a printer is: a table from the kind of result to its text. */

import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import type { Difference } from "../../explore/keys/comparison.js";
import type { ReportData } from "../../explore/values/report-json.js";

/** Everything that can be printed. `message` is the line of the simple format where the response itself has none. */
export type Result =
  | ({ readonly kind: "range"; readonly valueOnly?: boolean } & Partial<Pick<RangePart, "place">> &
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
  /** `name` and `peerUrls` are the arguments as given: the new member has to be started with them. */
  | {
      readonly kind: "memberAdd";
      readonly response: rpc.MemberAddResponse;
      readonly name: string;
      readonly peerUrls: string;
    }
  | { readonly kind: "memberChange"; readonly response: rpc.MemberListResponse; readonly message: string }
  | { readonly kind: "endpointHealth"; readonly endpoints: readonly EndpointHealth[] }
  /** `names` are those of the members by their ids, for a person's table. */
  | {
      readonly kind: "endpointStatus";
      readonly endpoints: readonly EndpointStatus[];
      readonly names?: ReadonlyMap<bigint, string> | undefined;
    }
  | { readonly kind: "endpointHash"; readonly endpoints: readonly EndpointHash[] }
  | { readonly kind: "snapshotStatus"; readonly status: SnapshotFacts }
  | { readonly kind: "hashKv"; readonly hash: FileHash }
  | { readonly kind: "moveLeader"; readonly response: rpc.MoveLeaderResponse; readonly message: string }
  | { readonly kind: "roleGet"; readonly response: rpc.AuthRoleGetResponse; readonly role: string }
  | { readonly kind: "roleList"; readonly response: rpc.AuthRoleListResponse }
  | { readonly kind: "userGet"; readonly response: rpc.AuthUserGetResponse; readonly user: string }
  | { readonly kind: "userList"; readonly response: rpc.AuthUserListResponse }
  | { readonly kind: "authStatus"; readonly response: rpc.AuthStatusResponse }
  | { readonly kind: "downgrade"; readonly response: rpc.DowngradeResponse; readonly message: string }
  /** The outcome of a command that sends many requests: a sentence, and the numbers in it. */
  | { readonly kind: "summary"; readonly message: string; readonly counts: Readonly<Record<string, bigint | number>> }
  /** A key that is not the same in two clusters. */
  | { readonly kind: "difference"; readonly difference: Difference; readonly key: Uint8Array }
  /** A line of the log that a long-running command prints. */
  | {
      readonly kind: "event";
      readonly level: "info" | "warn";
      readonly message: string;
      readonly time: Date;
      readonly facts: EventFacts;
    }
  /** What only litectl tells: `text` for people and pipes, `data` in JSON, and a table if it can be one. */
  | {
      readonly kind: "report";
      readonly text: string | Uint8Array;
      readonly data: ReportData;
      readonly table?: { readonly columns: readonly string[]; readonly rows: readonly (readonly string[])[] };
    }
  /** A change whose response has a header only. */
  | { readonly kind: "change"; readonly response: HeaderOnly; readonly message: string };

export interface HeaderOnly {
  readonly header: rpc.ResponseHeader | undefined;
}

export type ResultKind = Result["kind"];
export type ResultOf<Kind extends ResultKind> = Extract<Result, { readonly kind: Kind }>;

export interface Style {
  readonly hex: boolean;
}

/** How a format prints each kind of result. A kind that is missing fails with "… not supported as output format". */
export type Printer = {
  readonly [Kind in ResultKind]?: (result: ResultOf<Kind>, style: Style) => string | Uint8Array;
};

/** What the health check of one endpoint found. */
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
  /** Only with `--litecd-version`: the version, "none" for etcd, or "unknown" if it could not be read. */
  readonly litecdVersion?: string | undefined;
}

export interface EndpointHash {
  readonly endpoint: string;
  readonly hash: rpc.HashKVResponse;
}

/** What `snapshot status` prints about a file. */
export interface SnapshotFacts {
  readonly hash: number;
  readonly revision: number;
  /** Keys that are not deleted. */
  readonly keys: number;
  readonly sizeBytes: number;
  /** x.y.z. */
  readonly version: string;
}

/** The details of an event by name; numbers stay numbers in JSON. */
export type EventFacts = Readonly<Record<string, string | number>>;

/** A hash of a file's key history. */
export interface FileHash {
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
}

/** How a key differs at the destination: it is missing there, it is only there, or it has another value. */

/**
 * One of the parts that a large range is printed in. Together they are the text of the whole: the header comes with the
 * first one, `more` and `count` with the last one, and the first has pairs unless it is the whole.
 */
export interface RangePart {
  readonly place: "whole" | "first" | "middle" | "last";
  readonly response: rpc.RangeResponse;
}

/** Whether a part begins its range, and whether it ends it. */
export function edges({ place = "whole" }: Partial<Pick<RangePart, "place">>): { begins: boolean; ends: boolean } {
  return { begins: place === "whole" || place === "first", ends: place === "whole" || place === "last" };
}
