/** Reads the holders and waiters of locks and elections, for `litectl locks` and the console. */
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { isQueueKey, parseClaim } from "../../base/keys/recipe-keys.js";
import { type Bytes, bytes, type CallOptions, type EtcdClient, type KeyValue } from "../../client/index.js";

export type ClaimState = "holder" | "waiting" | "holder or waiting" | "in the way";

export interface LockQueue {
  /** Ordered by create revision. A claim waits for every older key under the name, unless that belongs to a work queue. */
  readonly claims: readonly { readonly kv: KeyValue<Bytes>; readonly state: ClaimState }[];
  /** The number of later keys. */
  readonly more: number;
}

const claimsMax = 200;

/** `name` is byte text. */
export async function readLockQueue(client: EtcdClient, name: string, options: CallOptions): Promise<LockQueue> {
  const [view, range] = [client.as(bytes), { prefix: byteTextToBytes(`${name}/`) }];
  const oldest = await view.list(range, { ...options, sort: { by: "create" }, limit: claimsMax });
  const counts = ({ keyBytes }: KeyValue<Bytes>): boolean => !isQueueKey(byteText(keyBytes), name);
  let [all, count] = [[...oldest.kvs], oldest.count];
  if (!all.every(counts)) {
    all = [];
    for await (const kv of view.scan(range, options)) if (counts(kv)) all.push(kv);
    count = all.length;
  }
  const kvs = all.toSorted((one, other) => Number(one.createRevision - other.createRevision)).slice(0, claimsMax);
  const kinds = kvs
    .map(({ keyBytes, lease }) => parseClaim(byteText(keyBytes), lease))
    .map((one) => (one?.name === name ? one.kind : undefined));
  const claims = kvs.map((kv, at): LockQueue["claims"][number] => {
    const kind = kinds[at];
    const isHeld = kinds.slice(0, at).every((older) => kind === "read" && older === "read");
    // The server does not know a semaphore's number of permits.
    const state =
      kind === undefined ? "in the way" : isHeld ? "holder" : kind === "semaphore" ? "holder or waiting" : "waiting";
    return { kv, state };
  });
  const more = count - kvs.length;
  return { more, claims: more > 0 ? claims : claims.slice(0, kinds.findLastIndex((kind) => kind !== undefined) + 1) };
}
