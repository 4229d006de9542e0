/**
 * Maps each method of the console's API to its handler, for one cluster. Handlers that modify the store are registered only if writes are
 * enabled.
 */

import type { ConnectedCluster } from "../../admin/connected-cluster.js";
import { effectiveUser, fullAccess, isEverything, rangeText, readableBy } from "../../admin/keys/readable-keys.js";
import { isEtcdError } from "../../client/index.js";
import type { ApiMethod, ApiRequest, ApiResponse, ConsoleInfo, Updates } from "../messages.js";
import { loginAlert } from "./handlers/alerts.js";
import { find, getPreviews, listLevel, measureSizes, search } from "./handlers/browse.js";
import { ChangeFeed } from "./handlers/change-feed.js";
import { listChanges } from "./handlers/change-list.js";
import { getClients } from "./handlers/clients.js";
import { ClusterMonitor, unknownFigures } from "./handlers/cluster-monitor.js";
import type { Downloads } from "./handlers/downloads.js";
import { handleFavourites } from "./handlers/favourites.js";
import { compareWithRevision, getRevisionAt } from "./handlers/historical-reads.js";
import { getChange, getHistory, getKey } from "./handlers/key-details.js";
import { getLease, getTtls, listLeases, revokeLease } from "./handlers/leases.js";
import { countUsage } from "./handlers/usage.js";
import { getAccess, getWritePermission } from "./handlers/users-and-roles.js";
import { Permissions } from "./permissions.js";
import { Quorum } from "./quorum-fallback.js";
import { isLoginFailure, isOutage, type RequestContext, type Scope } from "./request-context.js";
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

/** Maximum ages of the permissions: normally, and while something fails. On etcd, every request for them appends to the Raft log. */
const permissionsAgeMs = { normal: 10_000, inDoubt: 2_000 };

/** Creates the request handlers for one cluster. Rejects if the cluster does not respond. */
export async function createHandlers(config: HandlerOptions): Promise<Handlers> {
  const { cluster, downloads } = config;
  const state = await connect(config);
  const { quorum, permissions, feed, monitor } = state;
  const table: HandlerTable = {
    ...readHandlers,
    ...(config.whyReadOnly === "" ? await loadWriteHandlers() : {}),
    about: ({ scope }) => ({ ...getConsoleInfo(scope, config), permissions: permissions.version }),
    news: ({ scope }, request) => getUpdates(state, scope, request),
    changes: (context, request) => listChanges(context, request, (revision) => feed.observedAt(revision)),
    cluster: (_, { since }) => {
      const { loginProblem: note } = permissions;
      return note === undefined ? monitor.since(since) : { members: [], moments: [], note };
    },
    doctor: () => monitor.runAllChecks(),
    snapshot: (context, request) => downloads.snapshot(context, request, monitor.endpoints),
    download: (context, request) => downloads.value(context, request),
    export: (context, request) => downloads.export(context, request),
  };
  const tokenRefresh = keepTokenAlive({ cluster, grants: () => permissions.grants });
  return {
    handle: async (method, request, signal) => {
      const handler = Object.hasOwn(table, method) ? table[method as ApiMethod] : undefined;
      if (handler === undefined) return undefined;
      const context = { scope: state.scope(), client: cluster.client, options: { ...cluster.deadline(), signal } };
      const run = async (callContext: RequestContext): Promise<object> => await handler(callContext, request as never);
      try {
        if (serializableReads.has(method as ApiMethod)) return await quorum.readOrStale(context, run);
        return await (quorumReads.has(method as ApiMethod) ? quorum.readOrExplain(context, run) : run(context));
      } catch (error) {
        // The page's next update then has the new permissions.
        if (isEtcdError(error, "PermissionDenied") || isLoginFailure(error)) await permissions.refresh(0);
        // The next attempt at a write then goes to a member that has a quorum.
        if (isOutage(error) && !quorum.isLost) await quorum.probe();
        throw error;
      }
    },
    [Symbol.asyncDispose]: async () => {
      for (const part of [tokenRefresh, monitor, quorum]) part[Symbol.dispose]();
      await feed[Symbol.asyncDispose]();
    },
  };
}

/** What the console tracks about one cluster. */
interface ClusterState {
  readonly quorum: Quorum;
  readonly permissions: Permissions;
  readonly feed: ChangeFeed;
  readonly monitor: ClusterMonitor;
  readonly scope: () => Scope;
}

async function connect({ cluster, separator, whyReadOnly }: HandlerOptions): Promise<ClusterState> {
  const probe = { cluster, grants: () => permissions.grants };
  // If the roles can never be read, the page enables all writes, and relies on the server to reject forbidden ones.
  const permissions = new Permissions(cluster, fullAccess);
  // After a restore, the next request restarts the feed.
  const monitor = new ClusterMonitor(cluster, () => void feed[Symbol.asyncDispose](), probe.grants);
  const quorum: Quorum = new Quorum(probe, () => monitor.endpoints);
  if (cluster.endpoints.length > 1) await quorum.probe();
  permissions.grants = { ...fullAccess, readable: await readableBy(cluster) };
  if (!quorum.isLost) await permissions.refresh(0);
  const feed: ChangeFeed = new ChangeFeed(cluster.client, permissions.grants.readable, quorum);
  // Start both immediately, so that the page has the cluster's health when it loads and misses no change.
  monitor.start();
  feed.start();
  const scope = (): Scope => {
    const { readable, writable, isRoot } = permissions.grants;
    return {
      cluster,
      separator,
      readable,
      isRoot,
      writable: whyReadOnly === "" ? writable : [],
      moments: feed.follow(readable),
    };
  };
  return { quorum, permissions, feed, monitor, scope };
}

async function getUpdates(
  { quorum, permissions, feed, monitor }: ClusterState,
  { cluster }: Scope,
  request: ApiRequest<"news">,
): Promise<Updates> {
  if (quorum.isDegraded || monitor.isQuorumInDoubt) void quorum.probe();
  const changes = await feed.since(request);
  const { health } = monitor;
  // A rejected login looks like an outage, so check it before reporting one.
  const isInDoubt = changes.problem !== undefined || health?.troubles[0]?.level === "critical";
  const refreshing = quorum.isLost
    ? undefined
    : permissions.refresh(permissionsAgeMs[isInDoubt ? "inDoubt" : "normal"]);
  if (isInDoubt) await refreshing;
  const { loginProblem, version } = permissions;
  const updates = { ...changes, health, hasQuorum: !quorum.isLost, permissions: version };
  if (loginProblem === undefined) return updates;
  return {
    ...updates,
    problem: undefined,
    health: { ...unknownFigures, troubles: [loginAlert(loginProblem, cluster)] },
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
  const { put, count, remove } = await import("./handlers/writes.js");
  const { revert, undo } = await import("./handlers/revert.js");
  const { relocate } = await import("./handlers/copy-and-move.js");
  const { importFiles } = await import("./handlers/import.js");
  return { put, count, delete: remove, revert, undo, relocate, import: importFiles, revoke: revokeLease };
}

function getConsoleInfo(
  { cluster, separator, readable, writable }: Scope,
  config: HandlerOptions,
): Omit<ConsoleInfo, "permissions"> {
  const isAll = isEverything(readable);
  const canWrite = writable.length > 0;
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
