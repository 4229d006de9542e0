/** A connected cluster: its client, and the means to address members individually. */
import type { CallOptions, EtcdClient } from "../client/index.js";
import type { HttpTarget } from "./members/http-pages.js";

export interface ConnectedCluster {
  readonly client: EtcdClient;
  /** The endpoints as the user wrote them, which is also how they are printed. */
  readonly endpoints: readonly string[];
  /** The name of the context in use, if any. */
  readonly name: string | undefined;
  /** The logged-in user, or empty without a login. */
  readonly user: string;
  /** Returns the call options for a short request, with a deadline that starts now. */
  deadline(): CallOptions & { readonly timeoutMs: number };
  /** Returns the call options for each request of a long operation, which must survive a leader election. */
  longDeadline(): CallOptions;
  /** Returns call options that target one endpoint, given as the user wrote it. */
  at(endpoint: string, options: CallOptions): CallOptions;
  /** Returns the URL and TLS options for an endpoint's HTTP pages. */
  web(endpoint: string): HttpTarget;
  /** Creates a client that logs in at this endpoint only. The caller must close it. Returns undefined without a password. */
  loginAt?(endpoint: string): EtcdClient | undefined;
}

/** The subset needed to read and write keys. */
export type ClusterCalls = Pick<ConnectedCluster, "client" | "deadline" | "longDeadline">;
