/**
 * One level of the key tree: the direct children of a prefix. Each child, called a branch, is a key or a longer prefix. A `Level` holds the
 * loaded branches in key order, and updates them from change events. It does no I/O.
 */
import type { KeyPart } from "../../base/keys/key-parts.js";
import type { Level as Answered, Branch, KeyEvent } from "../messages.js";

/** A placeholder for branches that are not loaded, either because loading is in progress or because the level is too large. */
export interface Gap {
  readonly kind: "gap";
  /** Distinguishes this gap from other gaps. */
  readonly name: string;
  readonly isFinal: boolean;
}

export type Entry = Branch | Gap;

export function isSameEntry(one: Pick<Entry, "kind" | "name">, other: Pick<Entry, "kind" | "name">): boolean {
  return one.name === other.name && one.kind === other.kind;
}

/** A run: a sequence of consecutive branches that have been loaded. */
interface BranchRun {
  readonly from: string;
  branches: Branch[];
  /** The key at which the next page starts. Undefined at the end of the level. */
  next: string | undefined;
  /** The revision at which the branches were read. Only later events need to be applied. */
  revision: number | undefined;
}

export class Level {
  /** The run that starts at the beginning of the level. */
  readonly head: BranchRun;
  /** Whether `head` has finished loading. */
  isRead = false;
  /** Progress of measuring the sizes. Once this is "done", a branch that is missing from `bytes` has size 0. */
  measuring: "not" | "begun" | "done" = "not";
  /** The revision at which the sizes were measured. */
  measuredAt = Infinity;
  /** Total size of keys and values per branch, keyed by kind and name. */
  readonly bytes: Map<string, number>;
  private readonly prefix: string;
  /** A second run, which starts at the selected name. It lets the tree show the selection before `head` has loaded that far. */
  private selectionRun: BranchRun | undefined;

  constructor(prefix: string, revision: number | undefined, bytes?: ReadonlyMap<string, number>) {
    this.prefix = prefix;
    this.head = { from: prefix, branches: [], next: prefix, revision };
    this.bytes = new Map(bytes);
  }

  get keys(): number {
    return this.head.branches.reduce((sum, { keys }) => sum + keys, 0);
  }

  entries(): readonly Entry[] {
    const gap = (side: string): Gap => ({ kind: "gap", name: side + this.prefix, isFinal: this.isRead });
    const entries: Entry[] = [...this.head.branches];
    if (this.head.next !== undefined && (entries.length > 0 || this.selectionRun !== undefined)) entries.push(gap("<"));
    if (this.selectionRun === undefined) return entries;
    return entries.concat(this.selectionRun.branches, this.selectionRun.next === undefined ? [] : [gap(">")]);
  }

  /** Whether this name is within a loaded run. */
  covers(name: string): boolean {
    return covers(this.head, name) || (this.selectionRun !== undefined && covers(this.selectionRun, name));
  }

  /** Appends the next page to `head`. */
  extend({ branches, next, revision }: Answered): void {
    this.head.branches.push(...branches);
    this.head.next = next;
    this.head.revision = revision;
    this.trimSelectionRun();
  }

  /** Sets `selectionRun` to a page that was read starting at `from`. */
  setSelectionRun(from: string, { branches, next, revision }: Answered): void {
    this.selectionRun = { from, branches: [...branches], next, revision };
    this.trimSelectionRun();
  }

  /**
   * Adds a provisional branch: a branch that is known to exist, but whose page has not been loaded yet. A provisional prefix has a key
   * count of 0.
   */
  addProvisionalBranch({ kind, name }: KeyPart): void {
    if (this.covers(name)) return;
    this.selectionRun = {
      from: name,
      branches: [{ kind, name, keys: kind === "key" ? 1 : 0 }],
      next: name,
      revision: undefined,
    };
  }

  /**
   * Applies an event to a branch's key count. The branch is added when its first key is created, and removed when its last key is deleted.
   */
  count({ kind, name }: KeyPart, event: KeyEvent): void {
    const run = [this.head, this.selectionRun].find((one) => one !== undefined && covers(one, name));
    if (run === undefined || event.kind === "changed" || event.revision <= (run.revision ?? 0)) return;
    const at = lowerBound(run.branches, name);
    const found = run.branches[at]?.name === name ? run.branches[at] : undefined;
    const keys = (found?.keys ?? 0) + (event.kind === "created" ? 1 : -1);
    run.branches.splice(at, found === undefined ? 0 : 1, ...(keys > 0 ? [{ kind, name, keys }] : []));
  }

  /** Applies an event to a branch's size. */
  resize({ kind, name }: KeyPart, { bytes, growth, revision }: KeyEvent): void {
    if (kind === "key") this.bytes.set(kind + name, bytes);
    else if (revision > this.measuredAt) this.bytes.set(kind + name, (this.bytes.get(kind + name) ?? 0) + growth);
  }

  /** Removes from `selectionRun` the branches that `head` has reached. */
  private trimSelectionRun(): void {
    const { selectionRun, head } = this;
    if (selectionRun === undefined) return;
    selectionRun.branches =
      head.next === undefined ? [] : selectionRun.branches.slice(lowerBound(selectionRun.branches, head.next));
    if (selectionRun.branches.length === 0) this.selectionRun = undefined;
  }
}

function covers({ from, next }: BranchRun, name: string): boolean {
  return !isBefore(name, from) && (next === undefined || isBefore(name, next));
}

/** Returns the index of the first branch that does not sort before `name`. */
function lowerBound(branches: readonly Branch[], name: string): number {
  let [low, high] = [0, branches.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(branches[middle]?.name ?? "", name)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Compares names by their bytes, as the server does. JavaScript's string order differs for non-ASCII characters. */
function isBefore(one: string, other: string): boolean {
  return toByteString(one) < toByteString(other);
}

const encoder = new TextEncoder();

/** Converts a name to a string with one character per byte. In a name, a lone surrogate represents a byte that is not valid UTF-8. */
function toByteString(text: string): string {
  return text.replace(/\P{ASCII}/gu, (character) => {
    const code = character.charCodeAt(0);
    return String.fromCharCode(...(code >= 0xdc80 && code <= 0xdcff ? [code - 0xdc00] : encoder.encode(character)));
  });
}
