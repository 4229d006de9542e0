/** Simulates copies of data directories and moves under partitions. Only the connections are simulated, with the production address book. */
import { expect, it } from "vitest";
import { isNightly, seeds } from "../support/settings.js";
import { type LinksOptions, SimLinks } from "./world/links.js";
import { SimProcess } from "./world/process.js";
import { World } from "./world/world.js";

const electionMs = 1000;
/** Long enough for the timeouts of a link and of several surveys. */
const settleMs = 20_000;

class Machines {
  readonly world: World;
  readonly random;
  readonly ids;
  readonly all: SimLinks[] = [];
  readonly duplicates: SimLinks[] = [];
  readonly counted = new Set<SimLinks>();
  /** Where a name leads for a member, keyed by the member's id and the URL. By default, it leads to the first machine. */
  readonly dns = new Map<string, string>();
  private readonly cuts = new Set<string>();
  private hosts = 0;

  constructor(seed: number) {
    this.world = new World(seed);
    this.random = this.world.random("machines");
    this.ids = [1n, 2n, 3n, 4n, 5n].slice(0, this.random.pick([3, 3, 5]));
  }

  get running() {
    return this.all.filter(({ options }) => options.process.alive);
  }

  newUrl() {
    return `host${(this.hosts += 1)}`;
  }

  start(
    id: bigint,
    url: string,
    { configuredUrl = url, seedUrls = [], disk = { moves: [] } }: Partial<LinksOptions> = {},
  ) {
    const { world, random } = this;
    const process = new SimProcess(world, url, { rate: 0.95 + random.fraction() * 0.1, wallMs: 0 });
    const links: SimLinks = new SimLinks({
      id,
      url,
      configuredUrl,
      seedUrls,
      disk,
      process,
      random,
      electionMs,
      at: (at) => {
        const address = at.split("#")[1] ?? this.dns.get(`${id} ${at}`) ?? at;
        return this.running.find(({ options }) => options.url === address);
      },
      isOpen: (from, to) => !this.cuts.has(pair(from.options.url, to.options.url)),
      onConnected: (to) => this.counted.add(to),
      onDuplicate: () => {
        this.duplicates.push(links);
        process.stop();
      },
    });
    links.book.setMembers(this.ids.filter((one) => one !== id).map((one) => ({ id: one, peerUrls: [storedUrl(one)] })));
    this.all.push(links);
    return links;
  }

  async startAll() {
    const members = this.ids.map((id) => this.start(id, storedUrl(id)));
    await this.world.sleep(2000);
    return this.random.shuffled(members) as [SimLinks, SimLinks, ...SimLinks[]];
  }

  /** Cuts each link between these URLs with probability `chance`. Earlier cuts are healed. */
  partition(urls: readonly string[], chance: number, spared: readonly string[] = []) {
    this.cuts.clear();
    for (const a of urls) for (const b of urls) if (a < b && this.random.chance(chance)) this.cuts.add(pair(a, b));
    for (const link of spared) this.cuts.delete(link);
  }

  expectFullMesh() {
    const { running } = this;
    expect(new Set(running.map(({ identity }) => identity.id)).size).toBe(running.length);
    for (const from of running)
      for (const to of running) if (from !== to) expect(from.peer(to.identity.id) === to, "connected").toBe(true);
  }
}

function storedUrl(id: bigint) {
  return `http://stored${id}:2380`;
}

function pair(a: string, b: string) {
  return [a, b].toSorted().join(" ");
}

function simulate(title: string, scenario: (machines: Machines) => Promise<void>) {
  it(title, async () => {
    for (const seed of seeds(isNightly ? 2000 : 100)) {
      const machines = new Machines(seed);
      let isDone = false;
      scenario(machines).then(
        () => (isDone = true),
        (error: Error) => machines.world.fail(new Error(`seed ${seed}: ${error.message}`, { cause: error })),
      );
      await machines.world.run(Infinity, () => isDone);
    }
  });
}

simulate("no member counts a copy while it reaches the original, or a member that reaches it", async (machines) => {
  const { world, random } = machines;
  const [original, witness, ...others] = await machines.startAll();
  const url = machines.newUrl();
  const urls = [url, ...machines.running.map(({ options }) => options.url)];
  const spared = [original, ...others].map(({ options }) => pair(options.url, witness.options.url));
  machines.partition(urls, 0.6, spared);
  await world.sleep(random.around(5000));
  // A cloned machine may still have the original's flags.
  const copy = machines.start(original.identity.id, url, { configuredUrl: random.pick([url, original.options.url]) });
  for (let round = 0; round < 5; round++) {
    await world.sleep(random.around(4000));
    machines.partition(urls, 0.6, spared);
  }
  machines.partition([], 0);
  await world.sleep(settleMs);
  expect(machines.counted.has(copy)).toBe(false);
  expect(machines.duplicates.map(({ options }) => options.url)).toEqual([url]);
  machines.expectFullMesh();
});

simulate("the old machine of a member that has moved stays out", async (machines) => {
  const { world, random } = machines;
  const [old, witness, ...others] = await machines.startAll();
  old.options.process.stop();
  const moved = machines.start(old.identity.id, machines.newUrl());
  await world.sleep(settleMs);
  machines.expectFullMesh();
  const spared = [moved, ...others].map(({ options }) => pair(options.url, witness.options.url));
  machines.partition(
    [old, moved, ...others].map(({ options }) => options.url),
    0.6,
    spared,
  );
  await world.sleep(random.around(10_000));
  const back = machines.start(old.identity.id, old.options.url);
  await world.sleep(settleMs);
  expect(machines.counted.has(back)).toBe(false);
  expect(machines.duplicates.map(({ options }) => options.url)).toEqual([old.options.url]);
});

simulate("a cluster that has moved survives restarts while its old machines run again", async (machines) => {
  const { world, random } = machines;
  const old = await machines.startAll();
  for (const { options } of old) options.process.stop();
  const seedUrls = machines.ids.map(() => machines.newUrl());
  const live = machines.ids.map((id, at) => machines.start(id, seedUrls[at] ?? "", { seedUrls }));
  await world.sleep(settleMs);
  const stale = old
    .slice(0, random.between(1, old.length))
    .map(({ options }) => machines.start(options.id, options.url));
  for (const [at, { options }] of live.entries()) {
    await world.sleep(random.around(5000));
    options.process.stop();
    await world.sleep(random.around(3000));
    live[at] = machines.start(options.id, options.url, options);
  }
  await world.sleep(settleMs);
  for (const from of live) expect(live.filter((to) => from.peer(to.identity.id) === to).length).toBe(live.length - 1);
  for (const { options } of stale) options.process.stop();
  expect(machines.running.length).toBe(live.length);
});

simulate("a member that missed a move gives up the old machine", async (machines) => {
  const { world } = machines;
  const [old, absent] = await machines.startAll();
  for (const { options } of [old, absent]) options.process.stop();
  const moved = machines.start(old.identity.id, machines.newUrl());
  await world.sleep(settleMs);
  for (const { options } of [absent, old]) machines.start(options.id, options.url);
  await world.sleep(settleMs);
  expect(machines.running).toContain(moved);
  expect(machines.duplicates.map(({ options }) => options.url)).toEqual([old.options.url]);
  machines.expectFullMesh();
});

simulate("after any partitions have healed, at most one process of each member is left", async (machines) => {
  const { world, random } = machines;
  const [original] = await machines.startAll();
  const url = machines.newUrl();
  const configuredUrl = random.pick([url, original.options.url]);
  const urls = [url, ...machines.running.map(({ options }) => options.url)];
  for (let round = 0; round < 5; round++) {
    machines.partition(urls, 0.7);
    await world.sleep(random.around(8000));
    if (round === 0) machines.start(original.identity.id, url, { configuredUrl });
  }
  machines.partition([], 0);
  await world.sleep(settleMs);
  expect(machines.duplicates.every(({ identity }) => identity.id === original.identity.id)).toBe(true);
  machines.expectFullMesh();
});

simulate("a member drops a copy when it reaches a member that counts the original", async (machines) => {
  const { world } = machines;
  const [original, deceived, ...others] = await machines.startAll();
  const url = machines.newUrl();
  const urls = [url, ...machines.running.map(({ options }) => options.url)];
  const links = (from: SimLinks) => others.map(({ options }) => pair(options.url, from.options.url));
  const spared = [pair(url, deceived.options.url), ...links(original)];
  machines.partition(urls, 1, spared);
  await world.sleep(5000);
  const copy = machines.start(original.identity.id, url);
  await world.sleep(settleMs);
  // This is the case that remains unsafe.
  expect(deceived.peer(copy.identity.id) === copy).toBe(true);
  machines.partition(urls, 1, [...spared, ...links(deceived)]);
  await world.sleep(settleMs);
  expect(machines.duplicates.map(({ options }) => options.url)).toEqual([url]);
});

simulate("members that restart, move or have outdated flags are never taken for copies", async (machines) => {
  const { world, random } = machines;
  await machines.startAll();
  for (let round = 0; round < 12; round++) {
    const { identity, options } = random.pick(machines.running);
    options.process.stop();
    const url = random.pick([options.url, storedUrl(identity.id), machines.newUrl()]);
    const seedUrls = machines.running.map((other) => other.options.url);
    const configuredUrl = url === storedUrl(identity.id) && random.chance(0.5) ? "outdated" : url;
    machines.start(identity.id, url, { configuredUrl, seedUrls, disk: options.disk });
    machines.partition([url, ...seedUrls], random.pick([0, 0.5]));
    const { process } = random.pick(machines.running).options;
    if (random.chance(0.3)) process.pause();
    await world.sleep(random.around(3000));
    process.resume();
  }
  machines.partition([], 0);
  await world.sleep(settleMs);
  expect(machines.duplicates.length).toBe(0);
  machines.expectFullMesh();
});

simulate("members find each other after all have moved, even if they know only one new address", async (machines) => {
  for (const { options } of await machines.startAll()) options.process.stop();
  const first = machines.newUrl();
  for (const id of machines.ids) machines.start(id, id === 1n ? first : machines.newUrl(), { seedUrls: [first] });
  await machines.world.sleep(settleMs);
  expect(machines.running.length).toBe(machines.ids.length);
  machines.expectFullMesh();
});

simulate("members that return under their names connect while the others resolve old addresses", async (machines) => {
  const { world, random } = machines;
  await machines.startAll();
  for (let round = 0; round < 6; round++) {
    const { identity, options } = random.pick(machines.running);
    options.process.stop();
    await world.sleep(random.around(3000));
    const [url, configuredUrl] = [machines.newUrl(), storedUrl(identity.id)];
    for (const id of machines.ids) if (random.chance(0.5)) machines.dns.set(`${id} ${configuredUrl}`, url);
    // A new machine has no cached answers.
    for (const { options: other } of machines.running)
      machines.dns.set(`${identity.id} ${storedUrl(other.id)}`, other.url);
    machines.start(identity.id, url, { configuredUrl, disk: options.disk });
    await world.sleep(settleMs / 2);
    machines.expectFullMesh();
    expect(machines.running.flatMap(({ book }) => book.problems())).toEqual([]);
  }
  for (const { options } of machines.running)
    for (const id of machines.ids) machines.dns.set(`${id} ${storedUrl(options.id)}`, options.url);
  await world.sleep(settleMs);
  const dialed = machines.running.flatMap(({ book }) => book.sightings());
  expect(dialed.map(({ url }) => url)).toEqual(dialed.map(({ id }) => storedUrl(id)));
  expect(machines.duplicates.length).toBe(0);
});
