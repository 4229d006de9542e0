/**
 * A queue that serves the client with the least recent cost, and within that client the connection with the least recent cost. Each
 * connection's items stay in order. Costs fade with the work that the queue does for others, not with time, so the queue needs no clock.
 */

export interface Owner {
  readonly client: string;
  readonly connection: string;
}

export interface Queued {
  /** Items without an owner belong to one connection of one client. */
  readonly owner: Owner | undefined;
}

const nobody: Owner = { client: "", connection: "" };
/** The queue remembers the costs of this many connections that have no items. */
const idleMax = 1024;

/** A client or a connection. */
interface Party {
  /** The recent cost plus the group's `base`. Undefined until the party has been served. */
  tag: number | undefined;
  /** Total size of the party's items. */
  size: number;
}

interface Client<Item> extends Party {
  readonly connections: Group<Connection<Item>>;
}

interface Connection<Item> extends Party {
  readonly owner: Owner;
  readonly client: Client<Item>;
  readonly items: Set<Item>;
}

/** Parties that compete with each other: all clients, or the connections of one client. */
class Group<Member extends Party> {
  readonly known = new Map<string, Member>();
  /** The members that have items, longest wait first. */
  readonly waiting = new Set<Member>();
  /** Raising this lowers all costs at once. */
  private base = 0;
  /**
   * The tag of members that have not been served, which follows the cost of the previous newcomer. If they cost nothing, a program that
   * opens a connection per call would always go first.
   */
  private newcomerTag = 0;

  /** Compares the tags, because one expensive item can bring all costs down to 0, and a quiet member must still go first then. */
  cheapest(): Member | undefined {
    let best: Member | undefined;
    for (const member of this.waiting) if (best === undefined || this.tagOf(member) < this.tagOf(best)) best = member;
    return best;
  }

  /** Returns the member with the largest size. A tie goes to the higher cost, and then to `first`. */
  largest(first: Member | undefined): Member | undefined {
    let best = first;
    for (const member of this.waiting) {
      if (best === undefined || (member.size - best.size || this.cost(member) - this.cost(best)) > 0) best = member;
    }
    return best;
  }

  /**
   * A member's cost never exceeds twice its latest item, so a newcomer cannot starve a member that has been busy for long. The excess is
   * taken off all members, which preserves their differences. Waiting lowers a cost too, so every item is served eventually.
   */
  charge(member: Member, cost: number): void {
    const before = this.cost(member);
    const isWaiting = this.waiting.delete(member);
    const excess = Math.max(before - cost, 0);
    const aging = Math.max(cost / (2 * this.waiting.size + 2) - excess, 0);
    this.base += excess;
    for (const other of this.waiting) if (other.tag !== undefined) other.tag -= aging;
    this.newcomerTag = member.tag === undefined ? this.base + cost / 4 : this.newcomerTag - aging;
    member.tag = this.base + Math.min(before, cost) + cost;
    if (isWaiting) this.waiting.add(member);
  }

  private tagOf({ tag = this.newcomerTag }: Member): number {
    return tag;
  }

  private cost(member: Member): number {
    return Math.max(0, this.tagOf(member) - this.base);
  }
}

export class FairQueue<Item extends Queued> {
  /** Total size of the items. */
  size = 0;
  private readonly clients = new Group<Client<Item>>();
  /** The connections without items, least recently used first. */
  private readonly idle = new Set<Connection<Item>>();
  private readonly sizeOf: (item: Item) => number;

  constructor(sizeOf: (item: Item) => number = () => 1) {
    this.sizeOf = sizeOf;
  }

  get isEmpty(): boolean {
    return this.clients.waiting.size === 0;
  }

  has(item: Item): boolean {
    return this.find(item.owner)?.items.has(item) === true;
  }

  add(item: Item): void {
    const connection = this.findOrCreate(item.owner);
    connection.items.add(item);
    this.resize(connection, this.sizeOf(item));
  }

  delete(item: Item): boolean {
    const connection = this.find(item.owner);
    if (!connection?.items.delete(item)) return false;
    this.resize(connection, -this.sizeOf(item));
    return true;
  }

  /**
   * Returns the items of the connection to serve next, oldest first. The caller deletes the item that it serves, and calls {@link charge}.
   */
  next(): Iterable<Item> {
    return this.clients.cheapest()?.connections.cheapest()?.items ?? [];
  }

  /** Records the cost of serving one item, in any unit. */
  charge(owner: Owner | undefined, cost: number): void {
    const connection = this.findOrCreate(owner);
    this.clients.charge(connection.client, cost);
    connection.client.connections.charge(connection, cost);
    this.resize(connection, 0);
  }

  /**
   * Removes items of the largest connection of the largest client until the queue fits in `sizeMax`, and returns them. If that connection
   * is the one of `added`, only `added` is removed.
   */
  trim(sizeMax: number, added: Item): Item[] {
    const own = this.find(added.owner);
    const removed: Item[] = [];
    while (this.size > sizeMax) {
      const client = this.clients.largest(own?.client);
      const connection = client?.connections.largest(client === own?.client ? own : undefined);
      const [victim = added] = connection === own ? [] : (connection?.items ?? []);
      this.delete(victim);
      removed.push(victim);
      if (victim === added) break;
    }
    return removed;
  }

  private find({ client, connection }: Owner = nobody): Connection<Item> | undefined {
    return this.clients.known.get(client)?.connections.known.get(connection);
  }

  private findOrCreate(owner: Owner = nobody): Connection<Item> {
    const found = this.find(owner);
    if (found !== undefined) return found;
    const client = this.clients.known.get(owner.client) ?? { tag: undefined, size: 0, connections: new Group() };
    const connection = { tag: undefined, size: 0, owner, client, items: new Set<Item>() };
    this.clients.known.set(owner.client, client);
    client.connections.known.set(owner.connection, connection);
    return connection;
  }

  /** Updates the sizes, and whether the connection and its client wait. */
  private resize(connection: Connection<Item>, change: number): void {
    const { client } = connection;
    connection.size += change;
    client.size += change;
    this.size += change;
    this.idle.delete(connection);
    if (connection.items.size > 0) {
      client.connections.waiting.add(connection);
      this.clients.waiting.add(client);
      return;
    }
    client.connections.waiting.delete(connection);
    if (client.connections.waiting.size === 0) this.clients.waiting.delete(client);
    this.idle.add(connection);
    if (this.idle.size > idleMax) this.forgetOlderHalf();
  }

  /** Forgets many connections at once, because finding the first entry of a Set skips all entries that were deleted before. */
  private forgetOlderHalf(): void {
    for (const connection of this.idle) {
      if (this.idle.size <= idleMax / 2) return;
      const { owner, client } = connection;
      this.idle.delete(connection);
      client.connections.known.delete(owner.connection);
      if (client.connections.known.size === 0) this.clients.known.delete(owner.client);
    }
  }
}
