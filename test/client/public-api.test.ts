/** The SDK's public API: custom transports, and the fields of the errors that callers receive. */
import { afterEach, describe, expect, it } from "vitest";
import { createCache } from "../../src/client/cache/index.js";
import {
  createClient,
  type EtcdClient,
  keepRegistered,
  type Transport,
  TransportError,
} from "../../src/client/index.js";
import { Endpoint } from "../../src/client/transport/endpoint-balancer.js";
import { WatchTransport } from "../support/clients/watch-transport.js";
import { FakeCluster } from "./fake-cluster.js";

const clients: EtcdClient[] = [];

function createTrackedClient(transport: Transport, endpoints: readonly string[] = ["one:1"]): EtcdClient {
  const client = createClient({ endpoints, transport });
  clients.push(client);
  return client;
}

afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close()));
});

describe("a custom transport", () => {
  it("can report a server error that the retry logic classifies", async () => {
    const cluster = new FakeCluster(["one:1", "two:2"]);
    cluster
      .member("one:1")
      .failures.push(new TransportError("etcdserver: leader changed", { grpcStatus: 14, sent: true }));
    const client = createTrackedClient(cluster, ["one:1"]);
    await expect(client.put("a", "1")).rejects.toMatchObject({ code: "LeaderChanged", outcome: "unknown" });
  });
});

describe("a watch that failed", () => {
  const denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";

  it("names the endpoint that rejected it", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream) => stream.send({ watchId: -1n, created: true, canceled: true, cancelReason: denied });
    const watch = createTrackedClient(service).watch("a", { from: 3 });
    await expect(watch.started).rejects.toMatchObject({ code: "PermissionDenied", endpoint: "one:1", attempts: 1 });
  });

  it("names the endpoint that compacted its history", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream) => stream.send({ watchId: -1n, created: true, canceled: true, compactRevision: 9n });
    const watch = createTrackedClient(service).watch("a", { from: 3 });
    await expect(watch.started).rejects.toMatchObject({ code: "Compacted", endpoint: "one:1", attempts: 1 });
  });

  it("names the last endpoint tried when maxDisconnectedMs expires", async () => {
    const service = new WatchTransport();
    service.onCreate = (stream) => stream.break();
    const watch = createTrackedClient(service).watch("a", { from: 3, maxDisconnectedMs: 200 });
    const expected = { code: "TimedOut", endpoint: "one:1", cause: { message: "broken" } };
    await expect(watch.started).rejects.toMatchObject(expected);
  });
});

describe("an already aborted signal", () => {
  it("fails a cache, a registration and a watch with an Aborted error", async () => {
    const client = createTrackedClient(new FakeCluster(["one:1"]));
    const signal = AbortSignal.abort("enough");
    const expected = { code: "Aborted", cause: "enough" };
    await expect(createCache(client, "a", { signal })).rejects.toMatchObject(expected);
    await expect(keepRegistered(client, "a", "1", { signal })).rejects.toMatchObject(expected);
    await expect(client.watch("a", { signal }).started).rejects.toMatchObject(expected);
  });
});

describe("a closed endpoint", () => {
  it("leaves no new connection open", () => {
    let open = 0;
    const connection = new WatchTransport().connect("one:1");
    const connect = () => {
      open++;
      return { ...connection, close: () => void open-- };
    };
    const endpoint = new Endpoint("one:1", connect, () => {});
    endpoint.connection("calls");
    endpoint.close();
    endpoint.connection("calls");
    expect(open).toBe(0);
  });
});
