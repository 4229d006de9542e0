/** Functions for reading and generating watch events in tests. */
import type { Delta, EtcdClient, FollowOptions, KeyRange, Snapshot, WatchEvent } from "../../../src/client/index.js";
import type { RealEtcd } from "../../support/real-etcd.js";

/** Returns the first `count` items, or all items if there are fewer. Only the test's timeout limits the wait. */
export async function take<T>(items: AsyncIterable<T>, count: number): Promise<T[]> {
  const taken: T[] = [];
  if (count === 0) return taken;
  for await (const item of items) if (taken.push(item) === count) break;
  return taken;
}

export function eventKey(event: WatchEvent<unknown>): string {
  return event.type === "put" ? event.kv.key : event.key;
}

export function eventRevision(event: WatchEvent<unknown>): bigint {
  return event.type === "put" ? event.kv.modRevision : event.modRevision;
}

/** Returns `count` consecutive revisions, starting at `first`. */
export function revisions(first: bigint, count: number): bigint[] {
  return Array.from({ length: count }, (_, index) => first + BigInt(index));
}

/** Puts `count` keys of 100 bytes, one revision each. Returns the first revision. */
export async function putMany(client: EtcdClient, prefix: string, count: number): Promise<bigint> {
  const put = (index: number) => client.put(`${prefix}${String(index).padStart(5, "0")}`, "x".repeat(100));
  const { header } = await put(0);
  for (let index = 1; index < count; index += 250) {
    await Promise.all(Array.from({ length: Math.min(250, count - index) }, (_, offset) => put(index + offset)));
  }
  return header.revision;
}

/** Returns the number of watchers on the server, from its metrics. */
export async function watcherCount(server: RealEtcd): Promise<number> {
  const text = await (await fetch(`${server.endpoint}/metrics`)).text();
  return Number(/^etcd_debugging_mvcc_watcher_total (\d+)/m.exec(text)?.[1]);
}

export interface Following {
  /** Rejects if the iteration has ended. */
  next(): Promise<Snapshot<string> | Delta<string>>;
  return(): Promise<unknown>;
}

/** Returns an iterator over `follow` that a test advances step by step. */
export function follow(client: EtcdClient, range: KeyRange, options?: FollowOptions): Following {
  const iterator = client.follow(range, options)[Symbol.asyncIterator]();
  return {
    next: async () => {
      const { done, value } = await iterator.next();
      if (done === true) throw new Error("the follow iteration has ended");
      return value;
    },
    return: async () => iterator.return?.(),
  };
}
