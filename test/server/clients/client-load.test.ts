/** How a member attributes load to clients and prefixes, and how it bounds its tables. */

import { describe, expect, it } from "vitest";
import { Code } from "../../../proto/status.js";
import { keyText } from "../../../src/base/keys/keys.js";
import type { Applied } from "../../../src/server/state/types.js";
import { callOwner } from "../../../src/serving/grpc/handler-types.js";
import { op, txn } from "../api/wire.js";
import { keys, openLoad } from "./fixture.js";

describe("a client", () => {
  it("counts as connected from before its first call until its last connection closes", () => {
    const { hadClients, connect } = openLoad();
    for (const connection of [connect(), connect()]) {
      expect(hadClients).toEqual([true]);
      connection.close();
    }
    expect(hadClients).toEqual([true, false]);
  });

  it("has one row for all its connections, whose totals outlive them", () => {
    const { connect, report, clock } = openLoad();
    for (const port of [1, 2, 3]) {
      const connection = connect(`[::1]:${port}`);
      connection.call("Range", keys("a"), { user: "ada", readMs: 2, responseBytes: 100 });
      connection.call("Put", keys("a"), { user: "ada", code: Code.PERMISSION_DENIED });
      if (port < 3) connection.close();
    }
    const total = { calls: 6, errors: 3, receivedBytes: 60, sentBytes: 300, readMs: 6, connects: 3 };
    const row = { user: "ada", address: "[::1]", userAgent: "app", connections: 1, openCalls: 0, total };
    expect(report().clients).toMatchObject([{ ...row, recent: { calls: 3 } }]);
    expect(report({ connections: true }).clients).toMatchObject([{ address: "[::1]:3", total: { calls: 2 } }]);
    clock.advance(4000);
    expect(report().clients).toMatchObject([{ ...row, recent: { calls: 0, costMs: 0 }, idleSeconds: 4 }]);
  });

  it("is the user, else the certificate's name, else the address, and a bad token is not counted for the previous user", () => {
    const { connect, report } = openLoad();
    const first = connect("10.0.0.1:1");
    first.call("Range", keys("a"), { user: "ada" });
    first.call("Range", keys("a"), { code: Code.UNAUTHENTICATED });
    connect("10.0.0.2:1", "app", "web").call("Range", keys("a"));
    const rows = report().clients.map(({ user, address, total }) => [user, address, total?.errors]);
    expect(rows).toEqual([
      ["ada", "10.0.0.1", 0],
      ["", "10.0.0.1", 1],
      ["web", "10.0.0.2", 0],
    ]);
  });

  it("that logs in leaves no row without a user, and is charged for its password check", () => {
    const { connect, report } = openLoad();
    const login = connect().begin("Authenticate", { name: "ada", password: "secret" });
    login.addCost(80);
    login.identified("ada");
    login.ended(Code.OK);
    expect(report().clients).toMatchObject([{ user: "ada", total: { costMs: expect.closeTo(80.5, 0) } }]);
  });

  it("is listed before its first call, and while its first read is still running", () => {
    const { connect, report } = openLoad();
    const connection = connect();
    expect(report().clients).toMatchObject([{ address: "10.0.0.1", userAgent: "", connections: 1 }]);
    connection.begin("Range", keys("big/", "big0"), { user: "ada" }).addReadTime(50);
    const { clients, prefixes } = report();
    expect(clients).toMatchObject([
      { connections: 0 },
      { user: "ada", connections: 1, openCalls: 1, total: { readMs: 50 } },
    ]);
    expect(prefixes).toMatchObject([{ user: "ada", costMs: expect.closeTo(25, 0) }]);
  });

  it("is charged for the requests of a stream that get no response", () => {
    const { connect, report } = openLoad();
    const stream = connect().begin("Watch", {});
    for (let n = 1; n < 1000; n++) stream.received({}, 2);
    expect(report().clients[0]?.total?.calls).toBe(1000);
  });

  it("keeps its leases until they are revoked, or missing from a snapshot", () => {
    const { connect, report, load } = openLoad();
    const connection = connect();
    for (const id of [1n, 2n, 3n]) connection.begin("LeaseGrant", {}).leaseGranted(id);
    connection.close();
    load.applied([
      {
        leases: [
          { kind: "revoked", id: 1n },
          { kind: "revoked", id: 9n },
        ],
      } as unknown as Applied,
    ]);
    expect(report().clients[0]?.leases).toBe(2);
    load.restored(() => [{ id: 3n }]);
    expect(report().clients[0]?.leases).toBe(1);
  });

  it("reports when its watches last reached a new maximum", () => {
    const { connect, report, clock } = openLoad();
    const stream = connect().begin("Watch", {});
    const [remove] = Array.from({ length: 10 }, () => stream.addWatch());
    clock.advance(60_000);
    remove?.();
    stream.addWatch();
    expect(report().clients).toMatchObject([{ watches: 10, watchPeakSeconds: 60 }]);
    stream.addWatch();
    expect(report().clients).toMatchObject([{ watches: 11, watchPeakSeconds: 0 }]);
  });
});

describe("the tables", () => {
  it("keep the costly and the connected among 20 000 hosts, and return the first of each order", () => {
    const { connect, report, load } = openLoad();
    const script = connect("10.1.1.1:1", "script");
    script.call("Range", keys("a"), { readMs: 500 });
    script.close();
    connect("10.2.2.2:1", "watcher").begin("Watch", {}).addWatch();
    for (let n = 0; n < 20_000; n++) {
      const connection = connect(`host-${n}:1`);
      connection.call("Range", keys("a"));
      connection.close();
    }
    expect(load.clients.rows.size).toBeLessThan(2100);
    const { clients, omitted } = report({ limit: 1 });
    expect(clients.map(({ userAgent }) => userAgent)).toEqual(["script", "watcher"]);
    expect(omitted).toBe(load.clients.rows.size - 2);
  });

  it("collect a client's changing user agents in one row, and shorten them", () => {
    const { connect, report } = openLoad();
    for (let n = 0; n < 100; n++) connect(`10.0.0.1:${n}`, `${n}`.padEnd(5000, "x")).call("Range", keys("a"));
    const { clients } = report();
    expect(clients.map(({ userAgent }) => userAgent.length)).toEqual([...Array(16).fill(128), 14]);
    expect(clients.at(-1)).toMatchObject({ userAgent: "(other agents)", connections: 84 });
  });

  it("find a hot key and its client among 200 000 other prefixes, and forget them after four seconds", () => {
    const { connect, report, clock } = openLoad();
    const [hot, other] = [connect("10.0.0.1:1"), connect("10.0.0.2:1")];
    for (let n = 0; n < 200_000; n++) {
      other.call("Range", keys(`key-${n}`));
      if (n % 32 === 0) hot.call("Range", keys("/app/flags/dark"), { user: "ada" });
    }
    const { prefixes } = report({ limit: 1000 });
    const [first] = prefixes.map((one) => ({ ...one, prefix: keyText(one.prefix), key: keyText(one.key) }));
    expect(first).toMatchObject({ prefix: "/app/flags/", key: "/app/flags/dark", user: "ada", address: "10.0.0.1" });
    expect((2 * (first?.reads ?? 0)) / 6250).toBeCloseTo(1, 0);
    clock.advance(4000);
    expect(report().prefixes).toEqual([]);
  });

  it("count the prefixes of a quiet client exactly while another is sampled", () => {
    const { connect, report } = openLoad();
    const [busy, quiet] = [connect("10.0.0.1:1"), connect("10.0.0.2:1")];
    for (let n = 0; n < 10_000; n++) busy.call("Range", keys("busy/a"));
    for (let n = 0; n < 6; n++) quiet.call("Range", keys("quiet/a"));
    expect(report().prefixes[1]?.reads).toBe(3);
  });

  it("name no key or client for a prefix that many share evenly", () => {
    const { connect, report } = openLoad();
    for (let n = 0; n < 11; n++) connect(`10.0.0.${n}:1`).call("Put", keys(`a/${n}`));
    expect(report().prefixes).toMatchObject([{ writes: 5.5, key: Buffer.alloc(0), address: "" }]);
  });

  it("do not report the start of a range as a hot key", () => {
    const { connect, report } = openLoad();
    connect().call("Range", keys("a/1\0", "a0"));
    expect(report().prefixes).toMatchObject([{ prefix: Buffer.from("a/"), key: Buffer.alloc(0), address: "10.0.0.1" }]);
  });

  it("count a range that spans several prefixes for the keys that it read, or else for their parent", () => {
    const { connect, report } = openLoad();
    const scan = connect().begin("Range", keys("/r/a/1", "/r0"));
    scan.readPairs(() => [
      [Buffer.from("/r/a/1"), 1],
      [Buffer.from("/r/z/1"), 999],
    ]);
    scan.sent({}, 1_000_000);
    scan.ended(Code.OK);
    for (const end of ["/r0", "\0"]) connect().call("Range", keys("/r/a/1", end));
    const bytes = new Map(report().prefixes.map((one) => [keyText(one.prefix), one.bytes]));
    expect([...bytes.keys()].toSorted()).toEqual(["\0", "/r/", "/r/a/", "/r/z/"]);
    expect((bytes.get("/r/z/") ?? 0) / (bytes.get("/r/a/") ?? 0)).toBeCloseTo(999);
  });

  it("count the operations of the branch that a transaction took", () => {
    const { connect, report } = openLoad();
    const account = connect().begin(
      "Txn",
      txn({ success: [op.put("a/1"), op.put("b/1")], failure: [op.range("c/1")] }),
    );
    account.sent({ succeeded: true }, 10);
    account.ended(Code.OK);
    expect(report().prefixes.map(({ prefix, writes }) => [keyText(prefix), writes])).toEqual([
      ["a/", 0.5],
      ["b/", 0.5],
    ]);
  });

  it("hold the last 128 slow or large requests and 16 of one client, but no call that waits by design", () => {
    const { connect, report, clock } = openLoad();
    const connection = connect();
    for (let n = 0; n < 200; n++) connect(`host-${n}:1`).call("Put", keys("a"), { requestBytes: 2 ** 20 });
    for (let n = 0; n < 200; n++) connection.call("Range", keys(`${n}`.padEnd(999, "k")), { responseBytes: 2 ** 20 });
    const calls = ["Lock", "Campaign", "Watch", "RangeStream"].map((name) => connection.begin(name, keys("a", "b")));
    clock.advance(301);
    for (const call of calls) call.ended(Code.CANCELLED);
    connection.call("Range", keys("quick"));
    const { slow, clients } = report();
    expect([slow.length, slow.filter(({ method }) => method === "Put").length]).toEqual([128, 112]);
    expect(slow[0]).toMatchObject({ method: "RangeStream", address: "10.0.0.1:1", durationMs: 301, code: "CANCELLED" });
    expect(keyText(slow[1]?.key ?? Buffer.alloc(0))).toBe("199".padEnd(256, "k"));
    expect(clients[0]?.total?.errors).toBe(1);
  });
});

it.each([
  ["ada", "app", "user ada"],
  [undefined, "app", "user app"],
  [undefined, undefined, "10.0.0.1"],
])("queues the user %s with the certificate name %s as %s", (user, certificateName, client) => {
  const remote = "10.0.0.1:1";
  const account = openLoad().connect(remote, "agent", certificateName).begin("Put", keys("k"));
  expect(callOwner({ remote, metadata: new Map(), account }, user)).toEqual({ client, connection: remote });
});
