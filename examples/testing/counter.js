/** The code under test: a counter in etcd that many processes can increment concurrently. */
import { cmp, op } from "litecd";

/**
 * Increments a counter and resolves with its new value. Uses compare-and-swap, and retries if another client changed the
 * counter first.
 *
 * @param {import("litecd").EtcdClient} client
 * @param {string} name
 * @returns {Promise<number>}
 */
export async function increment(client, name) {
  for (;;) {
    const current = await client.get(name);
    const next = Number(current?.value ?? 0) + 1;
    const unchanged = current === undefined ? cmp.absent(name) : cmp.modRevision(name).equal(current.modRevision);
    const { succeeded } = await client.txn({ if: [unchanged], then: [op.put(name, String(next))] });
    if (succeeded) return next;
  }
}
