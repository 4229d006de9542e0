/** Separate stores with authentication that look identical until a login adds an entry to one of their logs. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { status } from "../../../proto/status.js";
import { type ClientOptions, createClient } from "../../../src/client/index.js";
import { type Connection, type Transport, TransportError } from "../../../src/client/transport/transport.js";

const header = { clusterId: 7n, memberId: 1n, revision: 1n, raftTerm: 2n };

class FakeStore implements Connection {
  raftIndex = 10n;
  puts = 0;
  /** etcd 3.4 checks tokens for KV calls only. */
  checks = /./;
  /** Number of reads with another store's token. etcd may never respond to such a read. */
  foreignReads = 0;
  private readonly tokens = new Set<string>();

  isReady = () => true;
  ready = async () => {};
  close = () => {};
  serverStream = () => expect.unreachable();
  duplex = () => expect.unreachable();

  logIn(): string {
    const token = crypto.randomUUID();
    this.tokens.add(token);
    this.raftIndex += 1n;
    return token;
  }

  unary: Connection["unary"] = async ({ path }, request, { metadata }) => {
    const token = metadata["token"];
    const isUsersRead = path.endsWith("/Range") && !(request as { countOnly?: boolean }).countOnly;
    if (isUsersRead && !this.tokens.has(token ?? "")) this.foreignReads += 1;
    return this.respond(path.split("/").at(-1), token) as never;
  };

  private respond(method: string | undefined, token: string | undefined) {
    if (method === "Authenticate") return { header, token: this.logIn() };
    if (this.checks.test(method ?? "") && !this.tokens.has(token ?? "")) {
      const { code, message } = token === undefined ? status.UserEmpty : status.InvalidAuthToken;
      throw new TransportError(message, { grpcStatus: code, sent: true });
    }
    if (method === "Put") this.puts += 1;
    const members = [{ ID: 1n, name: "default", clientURLs: [] }];
    return { header, members, kvs: [], version: "3.7.0", leader: 1n, raftTerm: 2n, raftIndex: this.raftIndex };
  }
}

function clientFor(stores: Record<string, FakeStore>, options: Partial<ClientOptions> = {}) {
  const transport: Transport = { connect: (endpoint) => stores[new URL(endpoint).hostname]! };
  const endpoints = Object.keys(stores).map((name) => `http://${name}:1`);
  return createClient({ ...options, endpoints, transport, auth: { username: "root", password: "pw" } });
}

describe("a call to separate stores with authentication", () => {
  afterEach(() => void vi.restoreAllMocks());

  // The client's own logins make the indexes equal for some of these offsets.
  it.for([-2n, -1n, 0n, 1n, 2n])("is rejected if their Raft indexes initially differ by %d", async (offset) => {
    for (const firstEndpoint of [0, 1]) {
      vi.spyOn(Math, "random").mockReturnValue(firstEndpoint / 1000);
      for (const checks of [/./, /Put|Range/]) {
        for (const call of ["put", "get"]) {
          const stores = {
            a: Object.assign(new FakeStore(), { checks }),
            b: Object.assign(new FakeStore(), { checks }),
          };
          stores.b.raftIndex += offset;
          // With this routing, a read does not wait for a Status.
          await using client = clientFor(stores, call === "get" ? { routing: "spread" } : {});
          const result = call === "put" ? client.put("key", "value") : client.get("key");
          await expect(result, `${call}, ${checks}`).rejects.toMatchObject({ code: "WrongCluster" });
          for (const store of Object.values(stores)) expect(store).toMatchObject({ puts: 0, foreignReads: 0 });
        }
      }
    }
  });

  it("is rejected if the client has already logged in", async () => {
    for (const endpoint of ["http://a:1", "http://b:1"]) {
      const stores = { a: new FakeStore(), b: new FakeStore() };
      await using client = clientFor(stores);
      await client.raw.cluster.memberList({}, { target: { endpoint } });
      await expect(client.put("key", "value")).rejects.toMatchObject({ code: "WrongCluster" });
    }
  });

  it("is sent if both endpoints lead to the same store", async () => {
    const store = new FakeStore();
    await using client = clientFor({ a: store, b: store });
    await client.put("key", "value");
    expect(store).toMatchObject({ puts: 1, raftIndex: 11n });
  });
});
