/**
 * Maps each method of the console's API to its handler, for one cluster. Handlers that modify the store are registered only if writes are
 * enabled.
 */

import { MomentReader } from "../../admin/changes/moment-reader.js";
import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import {
  effectiveUser,
  everything,
  isEverything,
  rangeText,
  readableBy,
  writableBy,
} from "../../admin/keys/readable-keys.js";
import type { Interval } from "../../base/keys/keys.js";
import { isEtcdError } from "../../client/index.js";
import type { ApiMethod, ApiRequest, ApiResponse, ConsoleInfo } from "../messages.js";
import { find, getPreviews, listLevel, measureSizes, search } from "./handlers/browse.js";
import { ChangeFeed } from "./handlers/change-feed.js";
import { listChanges } from "./handlers/change-list.js";
import { getClients } from "./handlers/clients.js";
import { ClusterMonitor } from "./handlers/cluster-monitor.js";
import type { Downloads } from "./handlers/downloads.js";
import { handleFavourites } from "./handlers/favourites.js";
import { compareWithRevision, getRevisionAt } from "./handlers/historical-reads.js";
import { getChange, getHistory, getKey } from "./handlers/key-details.js";
import { getLease, getTtls, listLeases, revokeLease } from "./handlers/leases.js";
import { countUsage } from "./handlers/usage.js";
import { getAccess, getWritePermission } from "./handlers/users-and-roles.js";
import { Quorum } from "./quorum-fallback.js";
import type { RequestContext, Scope } from "./request-context.js";
import { keepTokenAlive } from "./token-refresh.js";

type HandlerTable = {
  readonly [Q in ApiMethod]?: (
    context: RequestContext,
    request: ApiRequest<Q>,
  ) => ApiResponse<Q> | Promise<ApiResponse<Q>>;
};

export interface Handlers extends AsyncDisposable {
  /** Resolves with undefined for an unknown method. Rejects with the handler's error. */
  handle(method: string, request: unknown, signal: AbortSignal): Promise<object | undefined>;
}

export interface HandlerOptions {
  readonly cluster: ConnectedCluster;
  /** Separator between the levels of a key. */
  readonly separator: string;
  /** The reason why writes are disabled. Empty if they are enabled. */
  readonly whyReadOnly: string;
  readonly downloads: Downloads;
  /** Returns the part of `ConsoleInfo` that is the same for every cluster. */
  readonly sharedInfo: () => Pick<ConsoleInfo, "clusters" | "linkBase">;
}

/** Creates the request handlers for one cluster. Rejects if the cluster does not respond. */
export async function createHandlers(config: HandlerOptions): Promise<Handlers> {
  const { cluster, separator, downloads } = config;
  const { client } = cluster;
  const canWrite = config.whyReadOnly === "";
  const quorum = new Quorum(cluster);
  const writable = canWrite ? cachedWritableRanges(cluster, quorum) : () => Promise.resolve([]);
  const readable = await readableBy(cluster);
  const scope: Scope = { cluster, separator, readable, writable, moments: new MomentReader(client, readable) };
  const feed = new ChangeFeed(client, scope.readable, quorum);
  const monitor = new ClusterMonitor(cluster, () => void feed[Symbol.asyncDispose]()); // after a restore, the next request restarts the feed
  // Start the monitor and the change feed immediately, so that the page has the cluster's health when it loads and misses no change.
  monitor.start();
  feed.start();
  const table: HandlerTable = {
    ...readHandlers,
    ...(canWrite ? await loadWriteHandlers() : {}),
    about: () => getConsoleInfo(scope, config),
    news: async (_, request) => {
      if (quorum.isLost || monitor.isQuorumInDoubt) void quorum.probe();
      return { ...(await feed.since(request)), health: monitor.health, hasQuorum: !quorum.isLost };
    },
    changes: (context, request) => listChanges(context, request, (revision) => feed.observedAt(revision)),
    cluster: (_, { since }) => monitor.since(since),
    doctor: () => monitor.runAllChecks(),
    snapshot: (context) => downloads.snapshot(context),
    download: (context, request) => downloads.value(context, request),
    export: (context, request) => downloads.export(context, request),
  };
  const tokenRefresh = keepTokenAlive(cluster);
  return {
    handle: async (method, request, signal) => {
      const handler = Object.hasOwn(table, method) ? table[method as ApiMethod] : undefined;
      if (handler === undefined) return undefined;
      const context = { scope, client, options: { ...cluster.deadline(), signal } };
      const run = async (callContext: RequestContext): Promise<object> => await handler(callContext, request as never);
      if (serializableReads.has(method as ApiMethod)) return await quorum.readOrStale(context, run);
      return await (quorumReads.has(method as ApiMethod) ? quorum.readOrExplain(() => run(context)) : run(context));
    },
    [Symbol.asyncDispose]: async () => {
      tokenRefresh[Symbol.dispose]();
      monitor[Symbol.dispose]();
      await feed[Symbol.asyncDispose]();
    },
  };
}

const readHandlers: HandlerTable = {
  level: listLevel,
  sizes: measureSizes,
  usage: countUsage,
  previews: getPreviews,
  rights: getWritePermission,
  search,
  find,
  key: getKey,
  history: getHistory,
  change: getChange,
  at: getRevisionAt,
  compare: compareWithRevision,
  clients: getClients,
  leases: listLeases,
  lease: getLease,
  ttls: getTtls,
  access: getAccess,
  favourites: handleFavourites,
};

/** API methods that use only range reads. A single member can serve them without a quorum. */
const serializableReads = new Set<ApiMethod>([
  "level",
  "sizes",
  "previews",
  "search",
  "find",
  "key",
  "compare",
  "download",
]);
/** Reads that need a quorum. */
const quorumReads = new Set<ApiMethod>([
  "history",
  "usage",
  "change",
  "changes",
  "at",
  "leases",
  "lease",
  "ttls",
  "access",
  "export",
  "count",
]);

async function loadWriteHandlers(): Promise<HandlerTable> {
  const { put, count, remove, revert, undo } = await import("./handlers/writes.js");
  const { relocate } = await import("./handlers/copy-and-move.js");
  const { importFiles } = await import("./handlers/import.js");
  return { put, count, delete: remove, revert, undo, relocate, import: importFiles, revoke: revokeLease };
}

/** Cache TTL for the user's write permissions. On some servers, every request for permissions appends an entry to the Raft log. */
const permissionsAgeMsMax = 30_000;
const permissionsWaitMsMax = 2_000;

/**
 * Returns a cached getter for the key ranges that the user may write. Reading permissions needs a quorum, so the cached ranges stay in
 * effect during an outage. If the permissions could never be read, the page enables all writes and relies on the server to reject forbidden
 * ones.
 */
function cachedWritableRanges(cluster: ConnectedCluster, quorum: Quorum): Scope["writable"] {
  let cached: { readonly untilMs: number; readonly intervals: Promise<readonly Interval[]> } | undefined;
  return () => {
    if (cached === undefined || (performance.now() > cached.untilMs && !quorum.isLost)) {
      const before = cached?.intervals ?? everything;
      const intervals = writableBy(cluster, { timeoutMs: permissionsWaitMsMax }).catch((error: unknown) => {
        if (!isEtcdError(error)) throw error;
        return before;
      });
      cached = { untilMs: performance.now() + permissionsAgeMsMax, intervals };
    }
    return cached.intervals;
  };
}

async function getConsoleInfo(
  { cluster, separator, readable, writable }: Scope,
  config: HandlerOptions,
): Promise<ConsoleInfo> {
  const isAll = isEverything(readable);
  const canWrite = (await writable()).length > 0;
  return {
    place: clusterLabel(cluster),
    context: cluster.name,
    // Show a certificate's common name as the user only if access is restricted. A client certificate often has a common name even when
    // authentication is disabled.
    user: isAll ? cluster.user : effectiveUser(cluster),
    canWrite,
    isCopy: cluster.isCopy === true,
    whyReadOnly: config.whyReadOnly || (canWrite ? "" : "Your roles grant no write permission."),
    separator,
    limits: isAll ? undefined : readable.map(rangeText),
    ...config.sharedInfo(),
  };
}

/** Returns the display name of a cluster. */
export function clusterLabel({ name, endpoints: [first = "", ...others] }: ConnectedCluster): string {
  return name ?? first.replace(/^\w+:\/\//, "") + (others.length === 0 ? "" : ` and ${others.length} more`);
}
