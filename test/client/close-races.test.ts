/** Closing a client or changing its endpoints leaks no connection, whichever operation is in flight. */
import { describe, expect, it } from "vitest";
import {
  type Connection,
  createClient,
  type EtcdClient,
  type Transport,
  TransportError,
} from "../../src/client/index.js";
import { WatchTransport } from "../support/clients/watch-transport.js";

/** A transport that counts open connections. A connection is not ready until `ready()` has resolved. */
class CountingTransport implements Transport {
  open = 0;
  readonly service = new WatchTransport();
  private readonly refusing: string | undefined;

  /** `refusing` is an endpoint that refuses connections. */
  constructor(refusing?: string) {
    this.refusing = refusing;
    this.service.onCreate = (stream, _, index) => stream.confirm(index);
  }

  connect(endpoint: string): Connection {
    let [ready, closed] = [false, false];
    this.open++;
    return {
      ...this.service.connect(endpoint),
      isReady: () => ready && !closed,
      ready: async () => {
        await Promise.resolve();
        if (endpoint === this.refusing) throw new TransportError("refused", { grpcStatus: 14, sent: false });
        ready = true;
      },
      close: () => {
        if (!closed) this.open--;
        closed = true;
      },
    };
  }
}

/** Waits for `count` microtasks. */
async function awaitMicrotasks(count: number): Promise<void> {
  for (let index = 0; index < count; index++) await Promise.resolve();
}

const operations: Record<string, (client: EtcdClient) => Promise<unknown>> = {
  "a read": (client) => client.get("a", { signal: new AbortController().signal }),
  "a read without a signal": (client) => client.get("a"),
  "a write": (client) => client.put("a", "1"),
  "a watch": (client) => client.watch("a", { from: 3 }).started,
  "a watch from now": (client) => client.watch("a").started,
  "a lease": (client) => client.leases.attach(5n, { timeoutMs: 5 }),
  "a follow loop": (client) => client.follow("a")[Symbol.asyncIterator]().next(),
};

/** More microtasks than any of the operations needs to start waiting for a response. */
const microtasksMax = 40;

describe.each(Object.entries(operations))("with %s in flight", (_name, operation) => {
  it.each([1, 2])("leaks no connection when a client with %i endpoints closes at any point", async (count) => {
    for (let microtasks = 0; microtasks < microtasksMax; microtasks++) {
      const transport = new CountingTransport();
      const client = createClient({ endpoints: ["one:1", "two:2"].slice(0, count), transport });
      const settled = operation(client).catch(() => {});
      await awaitMicrotasks(microtasks);
      await client.close();
      await settled;
      await awaitMicrotasks(100);
      expect(transport.open, `after ${microtasks} microtasks`).toBe(0);
    }
  });

  it.each([undefined, "one:1"])(
    "leaks no connection when an endpoint is removed at any point (refusing endpoint: %s)",
    async (refusingEndpoint) => {
      for (let microtasks = 0; microtasks < microtasksMax; microtasks++) {
        const transport = new CountingTransport(refusingEndpoint);
        const client = createClient({ endpoints: "one:1", transport });
        const settled = operation(client).catch(() => {});
        await awaitMicrotasks(microtasks);
        client.setEndpoints("two:2");
        await settled;
        await client.close();
        await awaitMicrotasks(100);
        expect(transport.open, `after ${microtasks} microtasks`).toBe(0);
      }
    },
  );
});
