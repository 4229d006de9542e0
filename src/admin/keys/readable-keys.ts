/** Determines which keys a user can read and write when authentication is enabled, and provides a reader that is limited to those keys. */

import { mapConcurrently } from "../../base/async/map-concurrently.js";
import { byteText } from "../../base/go/go-formats.js";
import {
  type Interval,
  intersectIntervals,
  isEmpty,
  isSingleKey,
  type KeyText,
  keyBytes,
  prefixInterval,
  rangeToInterval,
} from "../../base/keys/keys.js";
import {
  type CallOptions,
  type Codec,
  type EtcdClient,
  isEtcdError,
  type KeyRange,
  type ScanOptions,
  type ScanPage,
} from "../../client/index.js";
import type { ConnectedCluster } from "../connected-cluster.js";
import { ignoreError } from "../ignore-error.js";
import { ownCertificate } from "../members/certificates.js";
import { intervalToKeyRange, type KeyReader, keyRangeToInterval } from "./ranges.js";

export const everything: readonly Interval[] = [{ start: "", end: undefined }];

export function isEverything([first]: readonly Interval[]): boolean {
  return first?.start === "" && first.end === undefined;
}

/** Returns the non-empty parts of the intervals that lie within `bounds`. */
export function clipIntervals(intervals: readonly Interval[], bounds: Interval): readonly Interval[] {
  return intervals.map((interval) => intersectIntervals(interval, bounds)).filter((part) => !isEmpty(part));
}

const displayKey = (key: KeyText): string => byteText(keyBytes(key));

/** Describes an interval: "under app/", "app/port", "all keys" or "from a up to but excluding b". */
export function rangeText(interval: Interval): string {
  const { start, end } = interval;
  if (isSingleKey(interval)) return displayKey(start);
  if (end === undefined && (start === "" || start === "\0")) return "all keys";
  if (prefixInterval(start).end === end) return `under ${displayKey(start)}`;
  return end === undefined
    ? `from ${displayKey(start)} onwards`
    : `from ${displayKey(start)} up to but excluding ${displayKey(end)}`;
}

/** Returns a reader of the keys in the intervals. */
export function readerOf(client: EtcdClient, intervals: readonly Interval[]): KeyReader {
  return isEverything(intervals) ? client : new ReadablePart(client, intervals);
}

/**
 * A `KeyReader` that reads only the keys in the given intervals, which must be sorted and disjoint. If a requested range overlaps none of
 * the intervals, it is sent to the server unchanged, so that the caller gets the server's permission error.
 */
class ReadablePart implements KeyReader {
  private readonly client: EtcdClient;
  private readonly intervals: readonly Interval[];

  constructor(client: EtcdClient, intervals: readonly Interval[]) {
    this.client = client;
    this.intervals = intervals;
  }

  readonly count: KeyReader["count"] = async (range, options = {}) => {
    let count = 0;
    for (const part of this.readableRanges(range)) count += await this.client.count(part, options);
    return count;
  };

  async list(range: KeyRange, options: Parameters<KeyReader["list"]>[1]): ReturnType<KeyReader["list"]> {
    const [first = range, ...others] = this.readableRanges(range);
    let { header, count } = await this.client.list(first, options);
    for (const part of others) count += (await this.client.list(part, options)).count;
    return { header, count };
  }

  as(codec: Codec<Uint8Array>): ReturnType<KeyReader["as"]> {
    return { scan: (range, options = {}) => ({ pages: () => this.pages(codec, range, options) }) };
  }

  private async *pages(
    codec: Codec<Uint8Array>,
    range: KeyRange,
    options: ScanOptions,
  ): AsyncGenerator<ScanPage<Uint8Array>> {
    let { revision } = options;
    for (const part of this.readableRanges(range)) {
      const scan = this.client.as(codec).scan(part, { ...options, ...(revision === undefined ? {} : { revision }) });
      for await (const page of scan.pages()) {
        revision = page.revision;
        yield page;
      }
    }
  }

  private readableRanges(range: KeyRange): readonly KeyRange[] {
    const parts = clipIntervals(this.intervals, keyRangeToInterval(range));
    return parts.length === 0 ? [range] : parts.map(intervalToKeyRange);
  }
}

/**
 * Returns the key intervals that the user can read. First tries to read all keys. If the server denies that, returns the intervals that the
 * user's roles grant. Propagates RPC errors.
 */
export async function readableBy(cluster: ConnectedCluster): Promise<readonly Interval[]> {
  const options = cluster.deadline();
  // Use a serializable read, which checks permissions without a quorum. This lets the web console load and report the problem when the
  // quorum is lost.
  const reading = { ...options, limit: 1, keysOnly: true, consistency: "serializable" } as const;
  const all = await ignoreError(cluster.client.list({ all: true }, reading), "PermissionDenied");
  if (all !== undefined) return everything;
  return (await grantedTo(cluster, options)).readable;
}

export interface Grants {
  readonly readable: readonly Interval[];
  readonly writable: readonly Interval[];
  /** Whether the user has the root role, or authentication is not in use. */
  readonly isRoot: boolean;
}

export const fullAccess: Grants = { readable: everything, writable: everything, isRoot: true };

/** Returns what the user may do. Needs a quorum if there is a user. Propagates RPC errors, such as that of a missing login. */
export async function readGrants(cluster: ConnectedCluster, options: CallOptions): Promise<Grants> {
  if (effectiveUser(cluster) === "") return { ...fullAccess, readable: await readableBy(cluster) };
  const { auth } = cluster.client.raw;
  try {
    if (!(await auth.authStatus({}, options)).enabled) return fullAccess;
  } catch (error) {
    // Some servers allow AuthStatus only for root, so a denial means that authentication is enabled.
    if (isEtcdError(error, "PermissionDenied")) return await grantedTo(cluster, options);
    if (!isEtcdError(error, "Unsupported")) throw error;
    // etcd 3.4 lacks AuthStatus. UserList succeeds only without authentication, or for root.
    if ((await ignoreError(auth.userList({}, options), "PermissionDenied")) !== undefined) return fullAccess;
  }
  return await grantedTo(cluster, options);
}

async function grantedTo(cluster: ConnectedCluster, options: CallOptions): Promise<Grants> {
  const { roles } = await cluster.client.raw.auth.userGet({ name: effectiveUser(cluster) }, options);
  if (roles.includes("root")) return fullAccess;
  const responses = await mapConcurrently(roles, (role) => cluster.client.raw.auth.roleGet({ role }, options));
  const allowing = (operation: keyof typeof insufficientType): readonly Interval[] => {
    const granted = responses
      .flatMap(({ perm }) => perm)
      .filter(({ permType }) => permType !== insufficientType[operation]);
    return merged(granted.map(({ key, rangeEnd }) => rangeToInterval(key, rangeEnd)));
  };
  return { readable: allowing("read"), writable: allowing("write"), isRoot: false };
}

/** Returns the user name under which the server authenticates this client: the login name, or else the certificate's common name. */
export function effectiveUser(cluster: ConnectedCluster): string {
  const [endpoint = ""] = cluster.endpoints;
  return cluster.user || (ownCertificate(cluster.web(endpoint))?.subject ?? "");
}

/**
 * For each operation, the one Permission.Type that does not allow it: WRITE (1) does not allow reads, and READ (0) does not allow writes.
 */
const insufficientType = { read: 1, write: 0 } as const;

/** Sorts the intervals and merges those that overlap or are adjacent. */
export function merged(intervals: readonly Interval[]): readonly Interval[] {
  const found: Interval[] = [];
  for (const next of intervals.toSorted((one, other) => (one.start < other.start ? -1 : 1))) {
    const last = found.at(-1);
    if (last === undefined || (last.end !== undefined && last.end < next.start)) found.push(next);
    else if (last.end !== undefined && (next.end === undefined || next.end > last.end)) {
      found[found.length - 1] = { start: last.start, end: next.end };
    }
  }
  return found;
}
