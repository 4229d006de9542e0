/** A cluster that is looked at: its client, and how its members are reached one by one. */
import type { CallOptions, EtcdClient } from "../client/index.js";
import type { Web } from "./members/web-pages.js";

export interface ReachedCluster {
  readonly client: EtcdClient;
  /** As they were written; outputs keep the spelling. */
  readonly endpoints: readonly string[];
  /** The context that leads there; undefined without one. */
  readonly name: string | undefined;
  /** Who asks; empty without a login. */
  readonly user: string;
  /** The time that a short question may take, running from now. */
  deadline(): CallOptions & { readonly timeoutMs: number };
  /** The same for each of the many calls of long work, which an election must not end. */
  longDeadline(): CallOptions;
  /** Aims a call at one endpoint, in the user's spelling. */
  at(endpoint: string, options: CallOptions): CallOptions;
  /** Where the HTTP pages of an endpoint are, and with which certificates. */
  web(endpoint: string): Web;
  /** A new client that logs in at this endpoint only, for the caller to close; undefined without a password. */
  loginAt?(endpoint: string): EtcdClient | undefined;
}

/** What it takes to read and write its keys. */
export type ClusterCalls = Pick<ReachedCluster, "client" | "deadline" | "longDeadline">;
