/** Tests single decisions of the address book. test/sim/copies.test.ts tests them together, under partitions. */
import { setImmediate } from "node:timers/promises";
import { beforeEach, describe, expect, it, vi } from "vitest";
import { ClusterViewAnswer } from "../../../proto/gen/internal/peer.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { AddressBook } from "../../../src/server/peer/address-book.js";

const original = { id: 1n, instance: "a", urls: ["one"] };
const moved = { id: 1n, instance: "b", urls: ["elsewhere"] };
const third = { id: 3n, instance: "c", urls: ["three"] };
const caller = { id: 2n, instance: "d", urls: ["two"] };

let book: AddressBook;
let nowMs: number;
let views: Record<string, Parameters<typeof ClusterViewAnswer.fromPartial<Partial<ClusterViewAnswer>>>[0]>;
const [onRemoved, warn] = [vi.fn(), vi.fn()];

beforeEach(() => {
  nowMs = 0;
  views = {};
  vi.clearAllMocks();
  book = new AddressBook({
    memberId: 9n,
    instance: "self",
    origin: "first",
    seedUrls: ["seed"],
    clock: { monotonicMs: () => nowMs },
    logger: { ...silentLogger, warn },
    electionMs: 1000,
    requestView: async (url) => views[url] && ClusterViewAnswer.fromPartial(views[url]),
    onChange: () => undefined,
    onRemoved,
  });
  book.setMembers([original, third].map(({ id, urls }) => ({ id, peerUrls: urls })));
});

async function survey() {
  nowMs += 1000;
  book.tick();
  await setImmediate();
}

const urlsOf = (id: bigint) => book.addresses().find((address) => address.id === id)?.peerUrls;
const report = (pingMs: number, reportMs: number) => [
  { id: 1n, instance: "a", url: "one", sinceMs: 0, pingMs, reportMs },
];

describe("a caller that is not a member", () => {
  it("is dialed until it disconnects", () => {
    expect(book.refusal(caller)).toBeUndefined();
    book.addCaller(caller);
    expect([urlsOf(2n), book.isMember(2n)]).toEqual([["two"], false]);
    book.removeCaller(2n);
    expect(urlsOf(2n)).toBeUndefined();
  });

  it("has a single entry after it has become a member", () => {
    book.addCaller(caller);
    book.setMembers([{ id: 2n, peerUrls: ["two"] }]);
    book.removeCaller(2n);
    expect(book.addresses()).toEqual([{ id: 2n, peerUrls: ["two"] }]);
  });

  it("is ignored without URLs, and beyond 16 such callers", () => {
    book.addCaller({ ...caller, urls: [] });
    expect(urlsOf(2n)).toBeUndefined();
    for (let id = 100n; id < 200n; id++) book.addCaller({ ...caller, id });
    expect(book.addresses()).toHaveLength(18);
  });
});

describe("a member at a new URL", () => {
  beforeEach(() => {
    expect(book.refusal(moved)?.kind).toBe("address");
  });

  it("is accepted and dialed first after a survey without objections", async () => {
    expect(urlsOf(1n)).toEqual(["one"]);
    await survey();
    expect(book.refusal(moved)).toBeUndefined();
    expect(urlsOf(1n)).toEqual(["elsewhere", "one"]);
    book.connected(moved, "elsewhere");
    expect(book.problems()).toEqual([{ id: 1n, urls: moved.urls, kind: "moved" }]);
  });

  it("is dialed only at the stored URL if it responds there", async () => {
    views = { one: { process: moved } };
    await survey();
    expect([book.refusal(moved), urlsOf(1n)]).toEqual([undefined, ["one"]]);
  });

  it("waits while another process responds at the stored URL", async () => {
    views = { one: { process: original } };
    await survey();
    expect(book.refusal(moved)?.kind).toBe("address");
  });

  it("waits while a member that has moved too is connected to another process", async () => {
    views = { seed: { process: { ...third, urls: ["seed"] }, connected: report(1, 2) } };
    await survey();
    expect(book.refusal(moved)?.kind).toBe("address");
  });

  it("waits while a connected member does not respond", async () => {
    book.connected(third, "three");
    await survey();
    expect(book.refusal(moved)?.kind).toBe("address");
    views = { three: { process: third } };
    await survey();
    expect(book.refusal(moved)).toBeUndefined();
  });

  it("is a duplicate only if the old process responds to a ping that was sent after the new one called", async () => {
    book.connected(original, "one");
    views = { one: { process: original } };
    await survey();
    book.responded(1n, -1);
    expect(book.refusal(moved)?.kind).toBe("address");
    book.responded(1n, 1);
    expect(book.refusal(moved)?.kind).toBe("duplicate");
    book.disconnected(1n);
    expect(book.refusal(moved)?.kind).toBe("duplicate");
    expect(book.problems()).toEqual([{ id: 1n, urls: moved.urls, kind: "duplicate" }]);
  });

  it("is no duplicate because of a report from a machine whose clock stood still", async () => {
    for (const reportMs of [501, 502]) {
      views = { three: { process: third, connected: report(500, reportMs) } };
      await survey();
      expect(book.refusal(moved)?.kind).toBe("address");
    }
    views = { three: { process: third, connected: report(503, 504) } };
    await survey();
    expect(book.refusal(moved)?.kind).toBe("duplicate");
  });
});

it("ignores the reports of a copied cluster", async () => {
  const copy = { ...third, instance: "copy", urls: ["seed"] };
  book.connected(third, "three");
  const connected = [{ id: 1n, instance: "b", url: "elsewhere", sinceMs: 0, pingMs: 1, reportMs: 2 }];
  views = { three: { process: third }, seed: { process: copy, connected } };
  await survey();
  expect(book.refusal(original)).toBeUndefined();
});

it("learns of its own removal from an address on the command line", async () => {
  views = { seed: { process: caller, removed: [9n] } };
  await survey();
  expect(onRemoved).toHaveBeenCalled();
});

it("learns of its removal from a forced cluster, and ignores that cluster otherwise", async () => {
  views = { seed: { process: moved, origin: "forced" } };
  await survey();
  await survey();
  expect([urlsOf(1n), onRemoved.mock.calls]).toEqual([["one"], []]);
  views = { seed: { process: moved, origin: "forced", removed: [9n] } };
  await survey();
  expect(onRemoved).toHaveBeenCalled();
});
