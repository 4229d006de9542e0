/** The order in which a fair queue serves clients and connections, and which items it drops. */
import { describe, expect, it } from "vitest";
import { FairQueue, type Queued } from "../../../src/base/async/fair-queue.js";

interface Item extends Queued {
  readonly name: string;
  readonly cost: number;
}

/** Items are named "client/connection". */
function openQueue() {
  const queue = new FairQueue<Item>(({ cost }) => cost);
  const add = (name: string, cost: number): Item => {
    const [client = "", connection = ""] = name.split("/");
    const item = { name, cost, owner: { client, connection } };
    queue.add(item);
    return item;
  };
  const serve = (): Item => {
    const [item] = queue.next();
    if (item === undefined) throw new Error("the queue is empty");
    queue.delete(item);
    queue.charge(item.owner, item.cost);
    return item;
  };
  /** Serves until `name` has its turn, and returns the number of items before it. `refill` replaces each of them. */
  const servedBefore = (name: string, refill = (item: Item): unknown => add(item.name, item.cost)): number => {
    for (let count = 0; count < 10_000; count++) {
      const item = serve();
      if (item.name === name) return count;
      refill(item);
    }
    return Number.POSITIVE_INFINITY;
  };
  return { queue, add, serve, servedBefore };
}

const times = <T>(count: number, make: (n: number) => T): T[] => Array.from({ length: count }, (_, n) => make(n));

describe("the order", () => {
  it("of one connection is that of arrival, whatever the costs", () => {
    const { add, serve } = openQueue();
    const items = [9, 1, 500, 0, 3].map((cost) => add("a/1", cost));
    expect(times(5, serve)).toEqual(items);
  });

  it("gives clients equal cost, however many connections and items they have", () => {
    const { add, serve } = openQueue();
    for (let n = 0; n < 2000; n++) add("small/1", 1);
    for (let n = 0; n < 200; n++) add(`large/${n % 20}`, 10);
    const cost = { small: 0, large: 0 };
    for (const item of times(1100, serve)) cost[item.owner?.client as keyof typeof cost] += item.cost;
    expect(cost.small / cost.large).toBeCloseTo(1, 0);
    expect(Math.abs(cost.small - cost.large)).toBeLessThan(0.25 * cost.large);
  });

  describe.each(["another/1", "host/quiet"])("lets %s pass 20 busy connections of host", (quiet) => {
    it.each([1, 5])("that have %d items each, at any point of their round", (depth) => {
      const { add, serve, servedBefore } = openQueue();
      for (let n = 0; n < 20 * depth; n++) add(`host/${n % 20}`, 100 + (n % 7));
      const busy = (count: number) => times(count, serve).map(({ name, cost }) => add(name, cost));
      for (let round = 0; round < 60; round++) {
        // In the first round, each connection shows its cost.
        busy(round === 0 ? 20 : 1 + (round % 3));
        add(quiet, 3);
        expect(servedBefore(quiet)).toBeLessThanOrEqual(1);
      }
    });

    it.each([[[4000]], [[4000, 4000, 100]]])("after one of them has had items of the costs %j", (costs) => {
      const { queue, add, serve, servedBefore } = openQueue();
      for (let n = 0; n < 40; n++) add(`host/${n % 20}`, 100);
      times(20, serve);
      for (const cost of costs) queue.charge({ client: "host", connection: "0" }, cost);
      add(quiet, 3);
      expect(servedBefore(quiet)).toBeLessThanOrEqual(1);
    });

    it("whose costs are from before a pause", () => {
      const { add, serve, servedBefore } = openQueue();
      for (let n = 0; n < 20; n++) {
        add(`host/${n}`, 100);
        serve();
      }
      for (let n = 0; n < 100; n++) add(`host/${n % 20}`, 100);
      add(quiet, 3);
      expect(servedBefore(quiet)).toBeLessThanOrEqual(1);
    });
  });

  it("lets a cheap connection pass the new connections of a program that opens one per call", () => {
    const { add, serve, servedBefore } = openQueue();
    add("host/quiet", 3);
    serve();
    let opened = 0;
    const open = () => add(`host/${opened++}`, 100);
    times(50, open);
    serve();
    add("host/quiet", 3);
    expect(servedBefore("host/quiet", open)).toBe(0);
  });

  it("does not let new connections starve one that has a cost", () => {
    const { add, serve, servedBefore } = openQueue();
    add("host/old", 100);
    serve();
    let opened = 0;
    const open = () => add(`host/${opened++}`, 100);
    times(10, open);
    add("host/old", 100);
    expect(servedBefore("host/old", open)).toBeLessThan(40);
  });

  it("does not let a newcomer starve clients that have been busy for long", () => {
    const { add, serve, servedBefore } = openQueue();
    for (let n = 0; n < 1000; n++) add(`${n % 2 === 0 ? "a" : "b"}/1`, 100);
    times(900, serve);
    times(100, () => add("new/1", 100));
    expect(servedBefore("a/1")).toBeLessThanOrEqual(4);
  });

  it("remembers a bounded number of connections that have no items", () => {
    const { queue, add, serve } = openQueue();
    for (let n = 0; n < 5000; n++) {
      add(`${n}/1`, 1);
      serve();
    }
    expect((queue as unknown as { clients: { known: Map<string, unknown> } }).clients.known.size).toBeLessThanOrEqual(
      1024,
    );
  });
});

describe("a full queue", () => {
  it("drops the oldest items of the largest connection of the largest client", () => {
    const { queue, add } = openQueue();
    const [, first, second] = [add("a/1", 3), add("a/2", 2), add("a/2", 2), add("a/2", 2), add("b/1", 7)];
    expect(queue.trim(16, add("c/1", 3))).toEqual([first, second]);
    expect(queue.size).toBe(15);
  });

  it("refuses the new item if its own connection is the largest", () => {
    const { queue, add } = openQueue();
    add("a/1", 5);
    add("b/1", 5);
    const added = add("a/1", 1);
    expect([queue.trim(10, added), queue.has(added), queue.size]).toEqual([[added], false, 10]);
  });

  it("drops one of many equal clients that have been served, so that a newcomer gets in", () => {
    const { queue, add, serve } = openQueue();
    times(3, (n) => add(`${n}/1`, 1));
    times(3, serve);
    times(3, (n) => add(`${n}/1`, 1));
    expect(queue.trim(3, add("root/1", 1)).map(({ name }) => name)).toEqual([expect.stringMatching(/^\d/)]);
    expect(serve().name).toBe("root/1");
  });
});
