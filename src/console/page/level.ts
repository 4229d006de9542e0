/** The branches of one level as far as they are read, in the order of keys, and what changes do to them. Pure. */
import type { Part } from "../../base/key-parts.js";
import type { Level as Answered, Branch, KeyEvent } from "../messages.js";

/** Branches that are not read: not yet, or, of a level that is too long, not at all. */
export interface Gap {
  readonly kind: "gap";
  /** Tells it from others. */
  readonly name: string;
  readonly isFinal: boolean;
}

export type Entry = Branch | Gap;

export function isSameEntry(one: Pick<Entry, "kind" | "name">, other: Pick<Entry, "kind" | "name">): boolean {
  return one.name === other.name && one.kind === other.kind;
}

/** Branches that follow each other. */
interface Stretch {
  readonly from: string;
  branches: Branch[];
  /** Where to read on; undefined at the end of the level. */
  next: string | undefined;
  /** Later events are not counted in the branches. */
  revision: number | undefined;
}

export class Level {
  /** From the beginning on. */
  readonly head: Stretch;
  /** Whether the head is as long as it gets. */
  isRead = false;
  /** With "done", a branch that `bytes` does not know has none. */
  measuring: "not" | "begun" | "done" = "not";
  /** Of keys and values, by kind and name. */
  readonly bytes: Map<string, number>;
  private readonly prefix: string;
  /** Begins at a name that somebody wants to see before the head has come there. */
  private island: Stretch | undefined;

  constructor(prefix: string, revision: number | undefined, bytes = new Map<string, number>()) {
    this.prefix = prefix;
    this.head = { from: prefix, branches: [], next: prefix, revision };
    this.bytes = bytes;
  }

  get keys(): number {
    return this.head.branches.reduce((sum, { keys }) => sum + keys, 0);
  }

  entries(): readonly Entry[] {
    const gap = (side: string): Gap => ({ kind: "gap", name: side + this.prefix, isFinal: this.isRead });
    const entries: Entry[] = [...this.head.branches];
    if (this.head.next !== undefined && (entries.length > 0 || this.island !== undefined)) entries.push(gap("<"));
    if (this.island === undefined) return entries;
    return entries.concat(this.island.branches, this.island.next === undefined ? [] : [gap(">")]);
  }

  /** Whether it is known if there is a branch of this name. */
  covers(name: string): boolean {
    return covers(this.head, name) || (this.island !== undefined && covers(this.island, name));
  }

  /** Takes what follows the head. */
  extend({ branches, next, revision }: Answered): void {
    this.head.branches.push(...branches);
    this.head.next = next;
    this.head.revision = revision;
    this.wash();
  }

  /** Takes what follows a name. */
  land(from: string, { branches, next, revision }: Answered): void {
    this.island = { from, branches: [...branches], next, revision };
    this.wash();
  }

  /** Takes a branch of which it is only known that it is there, until what follows it is read. A prefix has 0 keys meanwhile. */
  sketch({ kind, name }: Part): void {
    if (this.covers(name)) return;
    this.island = {
      from: name,
      branches: [{ kind, name, keys: kind === "key" ? 1 : 0 }],
      next: name,
      revision: undefined,
    };
  }

  /** A branch comes with its first key and goes with the last one. */
  count({ kind, name }: Part, event: KeyEvent): void {
    const stretch = [this.head, this.island].find((one) => one !== undefined && covers(one, name));
    if (stretch === undefined || event.kind === "changed" || event.revision <= (stretch.revision ?? 0)) return;
    const at = placeOf(stretch.branches, name);
    const found = stretch.branches[at]?.name === name ? stretch.branches[at] : undefined;
    const keys = (found?.keys ?? 0) + (event.kind === "created" ? 1 : -1);
    stretch.branches.splice(at, found === undefined ? 0 : 1, ...(keys > 0 ? [{ kind, name, keys }] : []));
  }

  /** The island loses what the head has reached. */
  private wash(): void {
    const { island, head } = this;
    if (island === undefined) return;
    island.branches = head.next === undefined ? [] : island.branches.slice(placeOf(island.branches, head.next));
    if (island.branches.length === 0) this.island = undefined;
  }
}

function covers({ from, next }: Stretch, name: string): boolean {
  return !isBefore(name, from) && (next === undefined || isBefore(name, next));
}

/** Of the first branch that is not before a name. */
function placeOf(branches: readonly Branch[], name: string): number {
  let [low, high] = [0, branches.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(branches[middle]?.name ?? "", name)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** By their bytes, as the store has them. Beyond ASCII that is not JavaScript's order. */
function isBefore(one: string, other: string): boolean {
  return bytesIn(one) < bytesIn(other);
}

const encoder = new TextEncoder();

/** Byte text with a character for each byte. */
function bytesIn(text: string): string {
  return text.replace(/\P{ASCII}/gu, (character) => {
    const code = character.charCodeAt(0);
    return String.fromCharCode(...(code >= 0xdc80 && code <= 0xdcff ? [code - 0xdc00] : encoder.encode(character)));
  });
}
