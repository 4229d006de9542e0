/** Maps each API method to its handler for one cluster. Handlers that modify the store are registered only if the page may write. */
import type { Interval } from "../../base/keys.js";
import { isEtcdError } from "../../client/index.js";
import {
  everything,
  isEverything,
  rangeText,
  readableBy,
  userOf,
  writableBy,
} from "../../explore/keys/readable-keys.js";
import type { ReachedCluster } from "../../explore/reached-cluster.js";
import type { About, Answer, Asked, Question } from "../messages.js";
import { accessOf, rightsOn } from "./answers/access.js";
import { Feed } from "./answers/change-feed.js";
import { Pulse } from "./answers/cluster.js";
import type { Downloads } from "./answers/downloads.js";
import { favouritesOf } from "./answers/favourites.js";
import { changeOf, keyOf, pastOf } from "./answers/key.js";
import { find, levelOf, previewsOf, search, sizesOf } from "./answers/keys.js";
import { leaseOf, leasesOf } from "./answers/leases.js";
import { differencesOf, revisionThen } from "./answers/past.js";
import type { Asking, Scope } from "./question.js";
import { Quorum } from "./quorum.js";
import { keepTokenAlive } from "./token-refresh.js";

type Table = { readonly [Q in Question]?: (asking: Asking, asked: Asked<Q>) => Answer<Q> | Promise<Answer<Q>> };

export interface Answers extends AsyncDisposable {
  /** Resolves with undefined for an unknown method. Rejects with the handler's error. */
  answer(question: string, asked: unknown, signal: AbortSignal): Promise<object | undefined>;
}

export interface Outlook {
  readonly cluster: ReachedCluster;
  /** Separator between the levels of a key. */
  readonly separator: string;
  /** The reason why writes are disabled. Empty if they are enabled. */
  readonly whyReadOnly: string;
  readonly downloads: Downloads;
  /** Returns the information that all clusters of a console share. */
  readonly surroundings: () => Pick<About, "clusters" | "linkBase">;
}

/** Creates the request handlers for one cluster. Rejects if the cluster does not respond. */
export async function answersOf(outlook: Outlook): Promise<Answers> {
  const { cluster, separator, downloads } = outlook;
  const { client } = cluster;
  const canWrite = outlook.whyReadOnly === "";
  const quorum = new Quorum(cluster);
  const writable = canWrite ? writableIn(cluster, quorum) : () => Promise.resolve([]);
  const scope: Scope = { cluster, separator, readable: await readableBy(cluster), writable };
  const feed = new Feed(client, scope.readable, quorum);
  const pulse = new Pulse(cluster, () => void feed[Symbol.asyncDispose]()); // the next request restarts the feed
  // Start both immediately, so that the page has the cluster's health when it loads and misses no change.
  pulse.start();
  feed.start();
  const table: Table = {
    ...reading,
    ...(canWrite ? await writingTable() : {}),
    about: () => aboutOf(scope, outlook),
    news: async (_, asked) => {
      if (quorum.isLost || pulse.isQuorumInDoubt) void quorum.probe();
      return { ...(await feed.since(asked)), health: pulse.health, hasQuorum: !quorum.isLost };
    },
    cluster: (_, { since }) => pulse.since(since),
    snapshot: (asking) => downloads.snapshot(asking),
    download: (asking, asked) => downloads.value(asking, asked),
    export: (asking, asked) => downloads.export(asking, asked),
  };
  const tokenRefresh = keepTokenAlive(cluster);
  return {
    answer: async (question, asked, signal) => {
      const give = Object.hasOwn(table, question) ? table[question as Question] : undefined;
      if (give === undefined) return undefined;
      const asking = { scope, client, options: { ...cluster.deadline(), signal } };
      const run = async (how: Asking): Promise<object> => await give(how, asked as never);
      if (serializableReads.has(question as Question)) return await quorum.readOrStale(asking, run);
      return await (quorumReads.has(question as Question) ? quorum.readOrExplain(() => run(asking)) : run(asking));
    },
    [Symbol.asyncDispose]: async () => {
      tokenRefresh[Symbol.dispose]();
      pulse[Symbol.dispose]();
      await feed[Symbol.asyncDispose]();
    },
  };
}

const reading: Table = {
  level: levelOf,
  sizes: sizesOf,
  previews: previewsOf,
  rights: rightsOn,
  search,
  find,
  key: keyOf,
  history: pastOf,
  change: changeOf,
  at: revisionThen,
  compare: differencesOf,
  leases: leasesOf,
  lease: leaseOf,
  access: accessOf,
  favourites: favouritesOf,
};

/** Requests that consist of range reads, which one member can serve without a quorum. */
const serializableReads = new Set<Question>([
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
const quorumReads = new Set<Question>(["history", "change", "at", "leases", "lease", "access", "export", "count"]);

async function writingTable(): Promise<Table> {
  const { put, count, remove, revert, undo } = await import("./answers/writing.js");
  const { relocate, importFile } = await import("./answers/transfer.js");
  return { put, count, delete: remove, revert, undo, relocate, import: importFile };
}

/** Cache TTL for write permissions. On some servers, reading permissions appends to the Raft log. */
const rightsAgeMsMax = 30_000;
const rightsWaitMsMax = 2_000;

/**
 * Reading permissions needs a quorum, so the last known ones stay in effect without one. If none are known, the page offers everything,
 * and the server refuses what is not allowed.
 */
function writableIn(cluster: ReachedCluster, quorum: Quorum): Scope["writable"] {
  let known: { readonly untilMs: number; readonly intervals: Promise<readonly Interval[]> } | undefined;
  return () => {
    if (known === undefined || (performance.now() > known.untilMs && !quorum.isLost)) {
      const before = known?.intervals ?? everything;
      const intervals = writableBy(cluster, { timeoutMs: rightsWaitMsMax }).catch((error: unknown) => {
        if (!isEtcdError(error)) throw error;
        return before;
      });
      known = { untilMs: performance.now() + rightsAgeMsMax, intervals };
    }
    return known.intervals;
  };
}

async function aboutOf({ cluster, separator, readable, writable }: Scope, outlook: Outlook): Promise<About> {
  const isAll = isEverything(readable);
  const canWrite = (await writable()).length > 0;
  return {
    place: placeOf(cluster),
    context: cluster.name,
    // Client certificates often have a common name even if authentication is disabled.
    user: isAll ? cluster.user : userOf(cluster),
    canWrite,
    whyReadOnly: outlook.whyReadOnly || (canWrite ? "" : "Your roles grant no write permission."),
    separator,
    limits: isAll ? undefined : readable.map(rangeText),
    ...outlook.surroundings(),
  };
}

/** Returns the display name of a cluster. */
export function placeOf({ name, endpoints: [first = "", ...others] }: ReachedCluster): string {
  return name ?? first.replace(/^\w+:\/\//, "") + (others.length === 0 ? "" : ` and ${others.length} more`);
}
