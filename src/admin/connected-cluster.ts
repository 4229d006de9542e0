/** The `ConnectedCluster` interface: a client for a cluster, plus call options for deadlines and for addressing a single member. */
import type { CallOptions, EtcdClient } from "../client/index.js";
import type { HttpTarget } from "./members/http-pages.js";

export interface ConnectedCluster {
  readonly client: EtcdClient;
  /** The endpoints as the user wrote them. Commands print endpoints in this form. */
  readonly endpoints: readonly string[];
  /** The name of the litectl context (saved connection settings) in use, if any. */
  readonly name: string | undefined;
  /** The name of the logged-in user, or an empty string if no user is logged in. */
  readonly user: string;
  /** Whether the client reads a snapshot or a backup, which has no members. */
  readonly isCopy?: boolean;
  /** Returns the call options for a short request, with a deadline that starts now. */
  deadline(): CallOptions & { readonly timeoutMs: number };
  /** Returns the call options for one request of a long operation. The deadline is long enough to outlast a leader election. */
  longDeadline(): CallOptions;
  /** Returns call options that send a request to `endpoint` only. Pass the endpoint as the user wrote it. */
  at(endpoint: string, options: CallOptions): CallOptions;
  /** Returns the URL and TLS options for fetching an endpoint's HTTP pages, such as `/metrics`. */
  web(endpoint: string): HttpTarget;
  /**
   * Creates a client that logs in at this endpoint only. The caller must close the client. Returns undefined if no password is available.
   */
  loginAt?(endpoint: string): EtcdClient | undefined;
}

/** The part of `ConnectedCluster` that is needed to read and write keys. */
export type ClusterCalls = Pick<ConnectedCluster, "client" | "deadline" | "longDeadline">;
