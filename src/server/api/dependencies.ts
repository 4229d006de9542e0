/** Dependencies of the API services. */
import type { RangeRequest, TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import type { BackupState } from "../../../proto/gen/litecd/backup.js";
import type { ClientLoadRequest, ClientLoadResponse } from "../../../proto/gen/litecd/clients.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import type { EncodedRead, RangeChunk, RangeResult, StateReader } from "../state/types.js";
import type { WatchHub } from "../watch/hub.js";
import type { AuditLog } from "./auth/audit-log.js";
import type { AccountHooks, Guard } from "./auth/guard.js";
import type { Passwords } from "./auth/passwords.js";
import type { TokenProvider } from "./auth/tokens.js";
import type { ApiLimits, TrustHandlers } from "./types.js";

/** The kinds of successful calls that are counted in metrics. */
export type CountedCall = "range" | "put" | "deleteRange" | "txn" | "leaseGrant" | "leaseRevoke" | "leaseRenew";

export interface ApiDependencies {
  readonly replica: Replica;
  readonly hub: WatchHub;
  readonly limits: ApiLimits;
  readonly tokens: TokenProvider;
  readonly passwords: Passwords;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Creates the Trust service. Present only in a cluster that was created with `litecd init`. */
  readonly trust?: ((deps: GuardedDependencies) => TrustHandlers) | undefined;
  /** Present together with `trust`. */
  readonly accounts?: AccountHooks | undefined;
  /** Returns the leader's state of continuous backup. If absent, the Backup service reports that nothing is backed up. */
  readonly backupStatus?: ((check: boolean, options: WaitOptions) => Promise<BackupState>) | undefined;
  /** Reports the load of this member's clients. Absent in the simulator. */
  readonly clientLoad?: ((request: ClientLoadRequest) => Omit<ClientLoadResponse, "header">) | undefined;
  /** Called once for each successful call. */
  readonly onCall?: (call: CountedCall) => void;
  /** Called after each read of the local state, with its duration. */
  readonly onRead?: (read: ObservedRead, durationMs: number) => void;
}

/** Dependencies of the handlers, including the guard and the audit log that all of them share. */
export interface GuardedDependencies extends ApiDependencies {
  readonly guard: Guard;
  readonly audit: AuditLog;
}

/** One read of the local state. The result is undefined if the read failed, and "cached" for a hit in the response cache. */
export type ObservedRead =
  | {
      readonly kind: "range";
      readonly request: RangeRequest;
      readonly result: RangeResult | RangeChunk | EncodedRead | "cached" | undefined;
    }
  | { readonly kind: "txn"; readonly request: TxnRequest; readonly result: ReadTxnResult | EncodedRead | undefined };

type ReadTxnResult = ReturnType<StateReader["readTxn"]>;
