/** Closing, returning early or aborting takes effect immediately and leaks nothing, even if no server responds. */

import { afterEach, describe, expect, it } from "vitest";
import { LeaseGrantResponse, StatusResponse } from "../../proto/gen/etcd/rpc.js";
import { Code } from "../../proto/status.js";
import { createCache } from "../../src/client/cache/index.js";
import {
  type Connection,
  createClient,
  type EtcdClient,
  type Transport,
  TransportError,
  type WireCall,
} from "../../src/client/index.js";
import { isFenceLookup } from "../support/clients/fence-lookup.js";
import { StoreTransport } from "../support/clients/store-transport.js";
import { WatchTransport } from "../support/clients/watch-transport.js";

const clients: EtcdClient[] = [];

function createTrackedClient(transport: Transport): EtcdClient {
  const client = createClient({ endpoints: "one:1", transport });
  clients.push(client);
  return client;
}

afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()));
});

function cancelled(): TransportError {
  return new TransportError("Cancelled on client", { grpcStatus: Code.CANCELLED, sent: true });
}

/** A transport that accepts calls and never responds. */
class UnresponsiveTransport implements Transport {
  readonly calls: WireCall[] = [];

  connect(): Connection {
    return {
      isReady: () => true,
      ready: () => Promise.resolve(),
      unary: (_method, request, call) => {
        if (!isFenceLookup(request)) this.calls.push(call);
        return new Promise((_resolve, reject) => {
          call.signal?.addEventListener("abort", () => reject(cancelled()), { once: true });
        });
      },
      serverStream: () => {
        throw cancelled();
      },
      duplex: () => {
        throw cancelled();
      },
      close: () => {},
    };
  }
}

describe("a watch from the current revision", () => {
  it("closes immediately while its revision read is pending, and cancels the read once no watch needs it", async () => {
    const transport = new UnresponsiveTransport();
    const client = createTrackedClient(transport);
    const watches = [client.watch("a"), client.watch("b")];
    await expect.poll(() => transport.calls.length).toBe(1);
    await watches[0]?.close();
    expect(transport.calls[0]?.signal?.aborted).toBe(false);
    await watches[1]?.close();
    expect(transport.calls[0]?.signal?.aborted).toBe(true);
  });

  it("starts even if an earlier watch that shares its revision read is closed", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const client = createTrackedClient(service);
    const first = client.watch("a");
    const second = client.watch("b");
    await first.close();
    expect(await second.started).toBe(11n);
  });

  it("starts even if it is created in the same tick in which another watch is closed", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const client = createTrackedClient(service);
    const first = client.watch("a");
    const closed = first.close();
    const second = client.watch("b");
    await closed;
    expect(await second.started).toBe(11n);
  });

  it("rejects a pending requestProgress with ClientClosed when the client closes", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    const client = createTrackedClient(service);
    const watch = client.watch("a", { from: 3 });
    await watch.started;
    const progress = watch.requestProgress();
    const rejection = expect(progress).rejects.toMatchObject({ code: "ClientClosed" });
    await client.close();
    await rejection;
  });
});

/** Resolves with "pending" if the promise takes longer than half a second. */
async function orPending<T>(promise: Promise<T>): Promise<T | "pending"> {
  return Promise.race([promise, new Promise<"pending">((resolve) => setTimeout(resolve, 500, "pending"))]);
}

function createFixture(): { client: EtcdClient; service: WatchTransport } {
  const service = new WatchTransport();
  service.onCreate = (stream, _, index) => stream.confirm(index);
  return { client: createTrackedClient(service), service };
}

describe("calling return() on an iterator while next() is pending", () => {
  it("ends a watch iterator, and a new iterator receives later events", async () => {
    const { client, service } = createFixture();
    const watch = client.watch("k", { from: 11 });
    await watch.started;
    const iterator = watch[Symbol.asyncIterator]();
    const waiting = iterator.next();
    await iterator.return?.();
    expect(await orPending(waiting)).toEqual({ done: true, value: undefined });
    const [stream] = service.streams;
    stream?.event(stream.creates[0]?.watchId ?? 0n, 11n);
    expect(await orPending(watch[Symbol.asyncIterator]().next())).toMatchObject({ value: { revision: 11n } });
  });

  it("ends a follow iterator and closes its watch", async () => {
    const { client, service } = createFixture();
    const iterator = client.follow("k")[Symbol.asyncIterator]();
    expect(await iterator.next()).toMatchObject({ value: { kind: "snapshot" } });
    const waiting = iterator.next();
    await expect.poll(() => service.streams[0]?.creates.length).toBe(1);
    expect(await orPending(Promise.resolve(iterator.return?.()))).toEqual({ done: true, value: undefined });
    expect(await orPending(waiting)).toEqual({ done: true, value: undefined });
    expect(await orPending(iterator.next())).toEqual({ done: true, value: undefined });
    await expect.poll(() => service.open.length).toBe(0);
  });

  it("ends a follow iterator while it reads the first snapshot", async () => {
    const transport = new UnresponsiveTransport();
    const iterator = createTrackedClient(transport).follow("k")[Symbol.asyncIterator]();
    const waiting = iterator.next();
    await expect.poll(() => transport.calls.length).toBe(1);
    expect(await orPending(Promise.resolve(iterator.return?.()))).toEqual({ done: true, value: undefined });
    expect(await orPending(waiting)).toEqual({ done: true, value: undefined });
  });

  it("ends a cache iterator", async () => {
    const { client } = createFixture();
    await using cache = await createCache(client, "k");
    const iterator = cache.watch()[Symbol.asyncIterator]();
    const waiting = iterator.next();
    expect(await orPending(Promise.resolve(iterator.return?.()))).toEqual({ done: true, value: undefined });
    expect(await orPending(waiting)).toEqual({ done: true, value: undefined });
  });
});

describe("a cache", () => {
  it("stops sending progress requests once the wait for a revision has timed out", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream, _, index) => stream.confirm(index);
    let progressRequests = 0;
    service.onProgress = (stream) => {
      progressRequests++;
      stream.send({ watchId: -1n });
    };
    await using cache = await createCache(createTrackedClient(service), "k");
    const future = cache.get("k", { consistency: "serializable", minRevision: 1_000n, timeoutMs: 50 });
    await expect(future).rejects.toMatchObject({ code: "TimedOut" });
    let before = -1;
    // Requests that are already in flight may still arrive.
    await expect
      .poll(
        () => {
          const still = progressRequests === before;
          before = progressRequests;
          return still;
        },
        { interval: 200 },
      )
      .toBe(true);
  });
});

describe("a lease", () => {
  it("is not kept alive if it is granted while the client closes", async () => {
    let grant: ((value: unknown) => void) | undefined;
    const connection: Connection = {
      isReady: () => true,
      ready: () => Promise.resolve(),
      unary: (method) => {
        if (method.path.endsWith("/Status")) {
          const status = StatusResponse.encode(StatusResponse.fromPartial({ leader: 1n })).finish();
          return Promise.resolve(method.decode(status));
        }
        const granted = LeaseGrantResponse.encode(LeaseGrantResponse.fromPartial({ ID: 5n, TTL: 60n })).finish();
        return new Promise((resolve) => {
          grant = () => resolve(method.decode(granted));
        });
      },
      serverStream: () => {
        throw cancelled();
      },
      duplex: () => {
        throw cancelled();
      },
      close: () => {},
    };
    const client = createTrackedClient({ connect: () => connection });
    const lease = client.leases.grant(60);
    await expect.poll(() => grant !== undefined).toBe(true);
    grant?.(undefined);
    await Promise.all([lease, client.close()]).then(
      ([granted]) => expect(granted).toMatchObject({ state: "lost", remainingMs: 0 }),
      (error: unknown) => expect(error).toMatchObject({ code: "ClientClosed" }),
    );
  });
});

describe("a scan whose stream stalls", () => {
  it("waits for its full timeout, even if that exceeds the maximum timer delay", async () => {
    const transport = new StoreTransport({ always: { hangAfter: 1 } });
    const client = createTrackedClient(transport);
    for (let number = 0; number < 40; number++) await client.put(`k/${number}`, "");
    const stop = new AbortController();
    const scan = client.scan({ prefix: "k/" }, { timeoutMs: 2 ** 32, signal: stop.signal }).pages();
    const pages = scan[Symbol.asyncIterator]();
    for (let page = 0; page < 2; page++) await pages.next();
    expect(await orPending(pages.next())).toBe("pending");
    expect(transport.requests.filter(({ name }) => name === "RangeStream")).toHaveLength(1);
    stop.abort();
  });
});
