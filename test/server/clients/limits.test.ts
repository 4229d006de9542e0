/** When the limits of a client delay and refuse its calls. */
import { setImmediate as settle } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { Code, status } from "../../../proto/status.js";
import type { ClientLimitsConfig } from "../../../src/server/config/config.js";
import { op, txn } from "../api/wire.js";
import { type CallOptions, keys, openLoad } from "./fixture.js";

const refused = status.TooManyRequests.message;

function openLimited(limits: ClientLimitsConfig) {
  const fixture = openLoad(limits);
  const first = fixture.connect();
  const start = (method: string, request: unknown, options: CallOptions = {}, connection = first) => {
    const abort = new AbortController();
    const account = connection.begin(method, request, options);
    const call = {
      state: "waiting",
      abort,
      respond: (bytes: number) => {
        account.sent({}, bytes);
        account.ended(Code.OK);
      },
    };
    account.admit(abort)?.then(
      () => (call.state = "admitted"),
      (error: Error) => (call.state = error.message),
    );
    return call;
  };
  const statesAfter = async (ms: number, calls: readonly { readonly state: string }[]) => {
    await settle();
    fixture.clock.advance(ms);
    await settle();
    return calls.map(({ state }) => state);
  };
  return { ...fixture, first, start, statesAfter };
}

describe("the read rate", () => {
  const limits = { readBytesPerSecond: { max: 1000, users: new Map([["backup", 0]]) } };

  it("admits a read that is larger than the limit, and delays the next until the excess is paid", async () => {
    const { start, statesAfter, report } = openLimited(limits);
    const large = start("Range", keys("a"));
    await settle();
    large.respond(4000);
    const next = [start("Range", keys("a")), start("Txn", txn({ failure: [op.range("a")] })), start("Put", keys("a"))];
    expect(await statesAfter(2990, next)).toEqual(["waiting", "waiting", "admitted"]);
    expect(await statesAfter(20, next)).toEqual(["admitted", "waiting", "admitted"]);
    next[0]?.respond(1);
    expect(await statesAfter(0, next)).toEqual(["admitted", "admitted", "admitted"]);
    expect(report().clients[0]?.total).toMatchObject({ delayed: 2, refused: 0 });
  });

  it("starts only a few of a burst of lists, whose sizes are unknown", async () => {
    const { start, statesAfter } = openLimited(limits);
    const lists = Array.from({ length: 100 }, () => start("Range", keys("a", "b")));
    expect((await statesAfter(0, lists)).filter((state) => state === "admitted")).toHaveLength(8);
  });

  it("is shared by a user's hosts, and leaves other clients and exempt users alone", async () => {
    const { start, statesAfter, connect } = openLimited(limits);
    const large = ["ada", "backup"].map((user) => start("Range", keys("a"), { user }));
    await settle();
    for (const call of large) call.respond(9000);
    const next = ["ada", "backup", "bob"].map((user) => start("Range", keys("a"), { user }, connect("10.0.0.2:1")));
    expect(await statesAfter(0, next)).toEqual(["waiting", "admitted", "admitted"]);
  });

  it("refuses a call after 30 s, and forgets one that was cancelled", async () => {
    const { start, statesAfter, lines } = openLimited(limits);
    const large = start("Range", keys("a"));
    await settle();
    large.respond(1e12);
    const next = [start("Range", keys("a")), start("Range", keys("a"))];
    next[1]?.abort.abort();
    expect(await statesAfter(29_999, next)).toEqual(["waiting", status.Canceled.message]);
    expect(await statesAfter(1, next)).toEqual([refused, status.Canceled.message]);
    const line = { msg: "a client exceeded a limit", flag: "--max-client-read-rate", "remote-addr": "10.0.0.1:1" };
    expect(lines).toContainEqual(expect.objectContaining({ ...line, action: "refused" }));
  });
});

describe("the write rate", () => {
  it("lets a client write its limit per second, in order", async () => {
    const { start, statesAfter } = openLimited({ writeBytesPerSecond: { max: 1000 } });
    const puts = Array.from({ length: 100 }, () => start("Put", keys("a"), { requestBytes: 100 }));
    const admitted = async (ms: number) => (await statesAfter(ms, puts)).indexOf("waiting");
    expect(await admitted(0)).toBe(10);
    for (let step = 0; step < 199; step++) await admitted(10);
    expect(await admitted(10)).toBe(30);
  });

  it("refuses the connection that fills the queue, and not the client's other connections", async () => {
    const { start, statesAfter, connect } = openLimited({ writeBytesPerSecond: { max: 1000 } });
    const puts = Array.from({ length: 66 }, () => start("Put", keys("a"), { requestBytes: 2 ** 20 }));
    const other = start("Put", keys("a"), {}, connect("10.0.0.1:2"));
    const states = await statesAfter(0, [...puts, other]);
    expect(states).toEqual(["admitted", refused, ...Array(63).fill("waiting"), refused, "waiting"]);
  });
});

describe("the limit on connections", () => {
  it("makes a further connection wait for one to close, and refuses it after a second", async () => {
    const { start, statesAfter, connect, first } = openLimited({ connections: { max: 1 } });
    const [second, third] = [connect("10.0.0.1:2"), connect("10.0.0.1:3")];
    const calls = [first, first, second, second].map((connection) => start("Put", keys("a"), {}, connection));
    expect(await statesAfter(999, calls)).toEqual(["admitted", "admitted", "waiting", "waiting"]);
    expect(await statesAfter(1, calls)).toEqual(["admitted", "admitted", refused, refused]);
    const again = [second, third].map((connection) => start("Put", keys("a"), {}, connection));
    await settle();
    first.close();
    expect(await statesAfter(0, again)).toEqual(["admitted", "waiting"]);
  });

  it("is not used up by connections that close before or while they wait", async () => {
    const { start, statesAfter, connect, first } = openLimited({ connections: { max: 1 } });
    const second = connect("10.0.0.1:2");
    for (const connection of [first, second]) start("Put", keys("a"), {}, connection);
    const late = second.begin("Put", keys("a"), { user: "ada" });
    second.close();
    first.close();
    await late.admit(new AbortController());
    expect(await statesAfter(0, [start("Put", keys("a"), { user: "ada" }, connect("10.0.0.1:4"))])).toEqual([
      "admitted",
    ]);
    await settle();
    expect(await statesAfter(0, [start("Put", keys("a"), {}, connect("10.0.0.1:3"))])).toEqual(["admitted"]);
  });
});

it("the mode that only reports delays and refuses nothing, and counts what it would have", async () => {
  const one = { max: 1 };
  const limits = { connections: one, watches: one, writeBytesPerSecond: { max: 1000 }, reportOnly: true };
  const { start, statesAfter, connect, report, first, lines } = openLimited(limits);
  const puts = [first, connect("10.0.0.1:2")].map((on) => start("Put", keys("a"), { requestBytes: 5000 }, on));
  expect(await statesAfter(0, puts)).toEqual(["admitted", "admitted"]);
  const stream = first.begin("Watch", {});
  expect([stream.addWatch(), stream.addWatch()]).not.toContain(undefined);
  expect(report()).toMatchObject({ reportOnly: true, clients: [{ watches: 2, total: { delayed: 1, refused: 2 } }] });
  expect(lines.map(({ msg }) => msg)).toEqual(Array(3).fill("a client exceeded a limit that is not enforced"));
});

it.each([
  ["10.0.0.7", "10.0.0.7:1", undefined, 3],
  ["::1", "[::1]:1", undefined, 3],
  ["[::1]", "[::1]:1", undefined, 3],
  ["0:0:0:0:0:0:0:1", "[::1]:1", undefined, 3],
  ["FE80::0A%eth0", "[fe80::a%eth0]:1", undefined, 3],
  ["fe80::a%eth0", "[fe80::a%eth1]:1", undefined, 1],
  ["::ffff:10.0.0.7", "10.0.0.7:1", undefined, 3],
  ["[::ffff:a00:7]", "10.0.0.7:1", undefined, 3],
  ["unix", "unix:1", undefined, 3],
  ["10.0.0.7", "10.0.0.70:1", undefined, 1],
  ["10.0.0.7", "10.0.0.7:1", "ada", 1],
])("an override for the host %s leaves a client at %s with the user %s %i watches", (host, remote, user, allowed) => {
  const { connect } = openLoad({ watches: { max: 1, users: new Map([[host, 3]]) } });
  const stream = connect(remote).begin("Watch", {}, user === undefined ? {} : { user });
  expect(Array.from({ length: 5 }, () => stream.addWatch()).filter(Boolean)).toHaveLength(allowed);
});
