/** The tree of keys as far as it was opened: levels that are read when they are needed, and kept up to date by news. */
import { type Part, partOf } from "../../base/key-parts.js";
import type { KeyEvent } from "../messages.js";
import { wayTo } from "./controls/names.js";
import { ask, isPassing, problemOf } from "./host.js";
import { type Entry, Level } from "./level.js";

/** A line of the tree. */
export interface Row {
  readonly entry: Entry;
  /** How many levels are above it. */
  readonly depth: number;
  /** The name of the branch that it is in. */
  readonly above: string;
  /** Its place among the branches there, from 1 on, and how many they are. */
  readonly place: number;
  readonly among: number;
  readonly isOpen: boolean;
}

/** A branch on the way to a key, and the level that it is in, if that was read. */
interface Step {
  readonly level: Level | undefined;
  readonly part: Part;
}

/** Branches of a level that are read by themselves. */
export const branchesMax = 200_000;
/** Larger levels are measured only if somebody asks for it: all values are read. */
const measuredKeysMax = 100_000;
const recentMax = 5_000;
/** Before levels are read again that could not be read, or are out of date. */
const retryMs = 3_000;

export class Forest {
  problem = "";
  /** They grow when branches have come or gone, and when sizes have changed. */
  readonly versions = { rows: 0, sizes: 0 };
  private readonly separator: string;
  private readonly draw: () => void;
  private readonly levels = new Map<string, Level>();
  private readonly open = new Set<string>();
  /** The level that is listed beside the tree, and whether it is wanted with its sizes however large it is. */
  private listed = { prefix: "", needsSizes: false };
  /** The names on the way to what is chosen, by the levels that they are in. */
  private wanted = new Map<string, string>();
  /** Other reading makes way for them: first for the look at the key itself, then for its neighbours. */
  private sketching: Promise<unknown> = Promise.resolve();
  private seeking: Promise<unknown> = Promise.resolve();
  /** Levels that are being read. Sizes wait for them. */
  private readonly filling = new Set<Promise<void>>();
  private readonly signal: AbortSignal;
  private again: ReturnType<typeof setTimeout> | undefined;
  /** What a level that is being read may not have seen. */
  private readonly recent: KeyEvent[] = [];
  /** The revision that is shown; undefined for the present, which changes. */
  private readonly past: number | undefined;

  constructor(
    { separator, past }: { readonly separator: string; readonly past: number | undefined },
    draw: () => void,
    signal: AbortSignal,
  ) {
    this.separator = separator;
    this.past = past;
    this.draw = draw;
    this.signal = signal;
    void this.read("");
  }

  /** undefined if nobody has asked for it. */
  levelOf(prefix: string): Level | undefined {
    return this.levels.get(prefix);
  }

  rows(): Row[] {
    const rows: Row[] = [];
    const add = (above: string, depth: number): void => {
      const entries = this.levels.get(above)?.entries() ?? [];
      for (const [at, entry] of entries.entries()) {
        const isOpen = entry.kind === "prefix" && this.open.has(entry.name);
        rows.push({ entry, depth, above, place: at + 1, among: entries.length, isOpen });
        if (isOpen) add(entry.name, depth + 1);
      }
    };
    add("", 0);
    return rows;
  }

  /** Of keys and values; undefined until they are measured. */
  bytesOf(above: string, { kind, name }: Entry): number | undefined {
    return this.levels.get(above)?.bytes.get(kind + name);
  }

  toggle(prefix: string, isOpen = !this.open.has(prefix)): void {
    if (isOpen === this.open.has(prefix)) return;
    if (isOpen) this.open.add(prefix);
    else this.open.delete(prefix);
    if (isOpen && !this.levels.has(prefix)) void this.read(prefix);
    this.changed("rows");
  }

  /** Keeps a level read, open or not, until another one is listed. */
  list(prefix: string, needsSizes: boolean): void {
    this.listed = { prefix, needsSizes };
    const level = this.levels.get(prefix);
    if (level === undefined) void this.read(prefix);
    else if (level.isRead) this.measure(prefix, level).catch((error: unknown) => this.failAndReread(error));
  }

  /** Opens what a part is in, and reads around it before all that precedes it. */
  reveal(part: Part): void {
    const way = wayTo(part, this.separator);
    this.wanted = new Map(way.map(({ name }, at) => [way[at - 1]?.name ?? "", name]));
    const isKnown = [...this.wanted].every(([above, name]) => this.levels.get(above)?.covers(name) === true);
    const sketching = isKnown || part.kind === "prefix" ? Promise.resolve() : this.sketch(part.name, way);
    this.sketching = sketching;
    for (const above of this.wanted.keys()) if (above !== "") this.toggle(above, true);
    const { wanted } = this;
    this.seeking = sketching.then(async () => {
      if (this.wanted === wanted) await Promise.all([...wanted.keys()].map((above) => this.seek(above)));
    });
  }

  /** Counts what came and went. */
  apply(events: readonly KeyEvent[]): void {
    this.recent.push(...events);
    this.recent.splice(0, this.recent.length - recentMax);
    for (const event of events) {
      const way = wayTo({ kind: "key", name: event.key }, this.separator);
      const steps = way.map((part, at) => ({ level: this.levels.get(way[at - 1]?.name ?? ""), part }));
      for (const { level, part } of steps) if (level?.isRead === true) level.count(part, event);
      weigh(steps, event);
    }
    if (events.some(({ kind }) => kind !== "changed")) this.changed("rows");
    if (events.length > 0) this.changed("sizes");
  }

  /** Reads all levels again, in a while: more has happened than was told, and may go on. */
  readAgain(): void {
    this.again ??= setTimeout(() => this.readAll(), retryMs);
  }

  private changed(what: keyof Forest["versions"]): void {
    this.versions[what]++;
    this.draw();
  }

  private fail(error: unknown): void {
    if (this.signal.aborted) return;
    this.problem = problemOf(error);
    this.changed("rows");
  }

  /** For requests that are not retried by themselves: only a successful read clears the error. */
  private failAndReread(error: unknown): void {
    this.fail(error);
    if (isPassing(error)) this.readAgain();
  }

  private readAll(): void {
    this.again = undefined;
    if (this.signal.aborted) return;
    for (const prefix of this.levels.keys()) {
      if (prefix === "" || prefix === this.listed.prefix || this.open.has(prefix)) void this.read(prefix);
      else this.levels.delete(prefix);
    }
  }

  /** Servers count all keys of a range for each page of it, but find one key at once; and if that is there, so is the way to it. */
  private async sketch(key: string, way: readonly Part[]): Promise<void> {
    try {
      const { previews } = await ask("previews", { keys: [key], revision: this.past }, this.signal);
      if (previews.length === 0 || ![...this.wanted.values()].includes(key)) return;
      for (const [at, part] of way.entries()) this.levels.get(way[at - 1]?.name ?? "")?.sketch(part);
      this.changed("rows");
    } catch {
      // The panel of the key says why it cannot be read, and the tree does without it.
    }
  }

  private async seek(prefix: string): Promise<void> {
    const [from, level] = [this.wanted.get(prefix), this.levels.get(prefix)];
    if (from === undefined || level === undefined || level.covers(from)) return;
    try {
      const found = await ask("level", { prefix, from, revision: this.past, isAwaited: true }, this.signal);
      if (this.wanted.get(prefix) !== from) return;
      level.land(from, found);
      this.changed("rows");
    } catch (error) {
      this.failAndReread(error);
    }
  }

  /** A level that was there stays until the new one is whole. */
  private async read(prefix: string): Promise<void> {
    const before = this.levels.get(prefix);
    const level = new Level(prefix, this.past, before?.bytes);
    if (before === undefined) this.levels.set(prefix, level);
    try {
      const filling = this.fill(prefix, level);
      this.filling.add(filling);
      await filling.finally(() => this.filling.delete(filling));
      this.levels.set(prefix, level);
      this.problem = "";
      this.changed("rows");
      await this.seek(prefix);
      await this.measure(prefix, level);
    } catch (error) {
      if (before === undefined && !level.isRead) this.levels.delete(prefix);
      this.fail(error);
      setTimeout(() => {
        // Somebody may have opened it again meanwhile.
        const isTried = before === undefined && !level.isRead && this.levels.has(prefix);
        if (!this.signal.aborted && !isTried) void this.read(prefix);
      }, retryMs);
    }
  }

  private async fill(prefix: string, level: Level): Promise<void> {
    const { head } = level;
    for (
      let from: string | undefined;
      head.next !== undefined && head.branches.length < branchesMax;
      from = head.next
    ) {
      await (from === undefined ? this.sketching : this.seeking);
      level.extend(await ask("level", { prefix, from, revision: head.revision }, this.signal));
      if (head.next !== undefined && this.levels.get(prefix) === level) this.changed("rows");
    }
    for (const event of this.recent) {
      if (event.key.startsWith(prefix)) level.count(partOf(event.key, prefix.length, this.separator), event);
    }
    level.isRead = true;
  }

  private async measure(prefix: string, level: Level): Promise<void> {
    const isAsked = this.listed.prefix === prefix && this.listed.needsSizes;
    if (level.measuring !== "not" || (level.keys > measuredKeysMax && !isAsked)) return;
    level.measuring = "begun";
    const sums = new Map<string, number>();
    let from: string | undefined;
    do {
      await Promise.allSettled(this.filling);
      const { parts, next } = await ask("sizes", { prefix, from, revision: this.past }, this.signal).catch(
        (error: unknown) => {
          level.measuring = "not";
          throw error;
        },
      );
      for (const { kind, name, bytes } of parts) {
        const sum = (sums.get(kind + name) ?? 0) + bytes;
        sums.set(kind + name, sum);
        level.bytes.set(kind + name, sum);
      }
      from = next;
      if (from === undefined) level.measuring = "done";
      this.changed("sizes");
    } while (from !== undefined);
  }
}

/** An event tells how large a key is. What the key is in grows by the difference, if it is known how large it was. */
function weigh(steps: readonly Step[], { kind, bytes }: KeyEvent): void {
  const own = steps.at(-1);
  const before = own?.level?.bytes.get(`key${own.part.name}`) ?? (kind === "created" ? 0 : undefined);
  for (const { level, part } of steps) {
    const id = part.kind + part.name;
    if (part.kind === "key") level?.bytes.set(id, bytes);
    else if (level?.measuring === "done" && before !== undefined) {
      level.bytes.set(id, (level.bytes.get(id) ?? 0) + bytes - before);
    }
  }
}
