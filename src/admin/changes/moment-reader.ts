/** Looks up the time and author of changes. litecd records them, and etcd does not. */
import { contains, type Interval } from "../../base/keys/keys.js";
import type { CallOptions, EtcdClient, Moment } from "../../client/index.js";
import { ignoreError } from "../ignore-error.js";
import { intervalToKeyRange } from "../keys/ranges.js";
import type { Position } from "./change.js";

export class MomentReader {
  private readonly client: EtcdClient;
  private readonly intervals: readonly Interval[];
  private isSupported = true;

  /** The user must have permission to read each interval. */
  constructor(client: EtcdClient, intervals: readonly Interval[]) {
    this.client = client;
    this.intervals = intervals;
  }

  /** Returns the known times and authors by revision. The result is empty if the server records none. Propagates other RPC errors. */
  async read(changes: readonly Position[], options: CallOptions = {}): Promise<ReadonlyMap<bigint, Moment>> {
    const found = new Map<bigint, Moment>();
    for (const interval of this.intervals) {
      const revisions = changes.filter(({ key }) => contains(interval, key)).map(({ revision }) => revision);
      if (revisions.length === 0 || !this.isSupported) continue;
      const request = this.client.moments(intervalToKeyRange(interval), revisions, options);
      const moments = await ignoreError(request, "Unsupported");
      if (moments === undefined) this.isSupported = false;
      else for (const [revision, moment] of moments) found.set(revision, moment);
    }
    return found;
  }
}
