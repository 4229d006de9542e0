/** A queue in which clients take turns, so that one client's backlog does not starve the others. Each client's items stay in order. */

export interface Queued {
  readonly client: string | undefined;
}

export class FairQueue<Item extends Queued> {
  /** The clients that have items, in the order of their turns. */
  private readonly clients = new Map<Queued["client"], Set<Item>>();
  private lastServed: Queued["client"];

  get isEmpty(): boolean {
    return this.clients.size === 0;
  }

  has(item: Item): boolean {
    return this.clients.get(item.client)?.has(item) === true;
  }

  add(item: Item): void {
    this.clients.set(item.client, (this.clients.get(item.client) ?? new Set<Item>()).add(item));
  }

  delete(item: Item): boolean {
    const items = this.clients.get(item.client);
    if (!items?.delete(item)) return false;
    if (items.size === 0) this.clients.delete(item.client);
    return true;
  }

  /** Returns the items of the next client, oldest first. The caller deletes those that it serves. */
  nextTurn(): Iterable<Item> {
    // The previous client moves to the back only now, behind the clients that arrived during its turn.
    const rest = this.clients.get(this.lastServed);
    this.clients.delete(this.lastServed);
    if (rest !== undefined) this.clients.set(this.lastServed, rest);
    const [first] = this.clients;
    this.lastServed = first?.[0];
    return first?.[1] ?? [];
  }
}
