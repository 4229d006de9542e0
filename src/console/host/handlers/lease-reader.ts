/**
 * Reads leases within the user's permissions. A server refuses to list the keys of a lease if one of them is unreadable, and may then also
 * refuse to list the leases. In these cases, a scan of the readable keys finds the part that the user may see.
 */
import { borrowed, intervalToKeyRange } from "../../../admin/keys/ranges.js";
import { keyBytesAfter } from "../../../base/keys/keys.js";
import { cmp, isEtcdError, type KeyValue, type LeaseInfo, type ScanPage } from "../../../client/index.js";
import type { RequestContext } from "../request-context.js";

export interface VisibleLease extends Omit<LeaseInfo, "keys"> {
  readonly keys: readonly Uint8Array[];
  readonly hasHiddenKeys?: true;
}

/** The scan has a limit, because the page repeats its request every few seconds. */
const scannedKeysMax = 20_000;

type KeysByLease = ReadonlyMap<bigint, readonly Uint8Array[]>;

/** Serves one request, and scans at most once. All methods propagate RPC errors. */
export class LeaseReader {
  private readonly context: RequestContext;
  private scan: Promise<KeysByLease> | undefined;
  private isListDenied = false;
  private isScanPartial = false;

  constructor(context: RequestContext) {
    this.context = context;
  }

  /** Explains what the results so far have omitted. Undefined if they are complete. */
  get note(): string | undefined {
    if (this.scan === undefined) return undefined;
    return [
      "You do not have permission to read all leased keys. Only the keys that you may read are shown and counted.",
      ...(this.isListDenied ? ["Leases without such a key are not listed."] : []),
      ...(this.isScanPartial
        ? [`Only the first ${scannedKeysMax.toLocaleString("en")} readable keys were searched.`]
        : []),
    ].join(" ");
  }

  async list(): Promise<readonly bigint[]> {
    try {
      return await this.context.client.leases.list(this.context.options);
    } catch (error) {
      if (!isEtcdError(error, "PermissionDenied")) throw error;
    }
    this.isListDenied = true;
    return [...(await this.readableKeys()).keys()];
  }

  /** Returns undefined if the lease does not exist. */
  async read(id: bigint): Promise<VisibleLease | undefined> {
    const { client, options } = this.context;
    try {
      return await client.leases.timeToLive(id, { ...options, keys: true });
    } catch (error) {
      if (!isEtcdError(error, "PermissionDenied")) throw error;
    }
    const info = await client.leases.timeToLive(id, options);
    return info && { ...info, keys: (await this.readableKeys()).get(id) ?? [], hasHiddenKeys: true };
  }

  private readableKeys(): Promise<KeysByLease> {
    this.scan ??= this.scanKeys();
    return this.scan;
  }

  private async scanKeys(): Promise<KeysByLease> {
    const { scope, client, options } = this.context;
    const found = new Map<bigint, Uint8Array[]>();
    let scanned = 0;
    for (const interval of scope.readable) {
      const scan = client.as(borrowed).scan(intervalToKeyRange(interval), { ...options, keysOnly: true });
      for await (const page of scan.pages()) {
        for (const { keyBytes, lease } of await this.withLeases(page)) {
          this.isScanPartial = ++scanned > scannedKeysMax;
          if (this.isScanPartial) return found;
          if (lease === undefined) continue;
          if (!found.has(lease)) found.set(lease, []);
          found.get(lease)?.push(Uint8Array.from(keyBytes));
        }
      }
    }
    return found;
  }

  /**
   * Returns the keys of a keys-only page with their leases, in any order. etcd 3.7 omits the leases, unless it sorts by value. A sort makes
   * the server load the values, so a compare first checks whether the page lacks a lease. No value is transferred.
   */
  private async withLeases({ kvs, revision }: ScanPage<Uint8Array>): Promise<readonly KeyValue<Uint8Array>[]> {
    const { client, options } = this.context;
    const [first, last] = [kvs[0], kvs.at(-1)];
    if (first === undefined || last === undefined || kvs.some(({ lease }) => lease !== undefined)) return kvs;
    const range = { from: first.keyBytes, to: keyBytesAfter(last.keyBytes) };
    const { consistency: _, ...call } = options;
    if ((await client.txn({ if: [cmp.lease(range).equal(0n)], then: [] }, call)).succeeded) return kvs;
    return (await client.as(borrowed).list(range, { ...options, revision, keysOnly: true, sort: { by: "value" } })).kvs;
  }
}
