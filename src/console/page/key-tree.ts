/**
 * The model of the key tree. A level is the list of direct children of a prefix. Each child is a branch: either a key or a longer prefix.
 * Levels are loaded on demand and kept up to date by change events.
 */
import { type KeyPart, keyPartAt } from "../../base/keys/key-parts.js";
import type { KeyEvent, Sizes } from "../messages.js";
import { callApi, errorMessage, isTransient } from "./api-client.js";
import { pathTo } from "./controls/names.js";
import { type Entry, Level } from "./key-tree-level.js";

/** A row of the tree. */
export interface Row {
  readonly entry: Entry;
  /** Number of ancestor levels. */
  readonly depth: number;
  /** The parent prefix. */
  readonly above: string;
  /** The row's 1-based position among its siblings. */
  readonly position: number;
  /** Number of siblings, including this row. */
  readonly siblingCount: number;
  readonly isOpen: boolean;
}

/** Maximum number of branches that are loaded automatically for one level. */
export const branchesMax = 200_000;
/** If a level has more keys than this, its sizes are measured only on request. Measuring reads all values. */
const measuredKeysMax = 100_000;
const recentMax = 5_000;
/** Delay before reloading levels that failed to load or are stale. */
const retryMs = 3_000;

export class KeyTree {
  problem = "";
  /** Change counters: `rows` increments when branches are added or removed, and `sizes` when sizes change. */
  readonly versions = { rows: 0, sizes: 0 };
  private readonly separator: string;
  private readonly rerender: () => void;
  private readonly levels = new Map<string, Level>();
  private readonly open = new Set<string>();
  /**
   * The level shown in the table next to the tree. If `needsSizes` is true, the level's sizes are measured even if it exceeds
   * `measuredKeysMax`.
   */
  private listed = { prefix: "", needsSizes: false };
  /** The path to the selected key or prefix: maps each level's prefix to the branch name in that level. */
  private wanted = new Map<string, string>();
  /** Two priority requests that other reads wait for. The first looks up the selected key, and the second reads that key's neighbours. */
  private keyLookup: Promise<unknown> = Promise.resolve();
  private neighbourRead: Promise<unknown> = Promise.resolve();
  /** Levels that are being loaded. Size requests wait for them. */
  private readonly filling = new Set<Promise<void>>();
  private readonly signal: AbortSignal;
  private reloadTimer: ReturnType<typeof setTimeout> | undefined;
  /** Recent events. They are replayed on a level after it has loaded, since the loaded data may be older than the events. */
  private readonly recent: KeyEvent[] = [];
  /** The past revision being shown. Undefined for live data. */
  private readonly past: number | undefined;

  constructor(
    { separator, past }: { readonly separator: string; readonly past: number | undefined },
    rerender: () => void,
    signal: AbortSignal,
  ) {
    this.separator = separator;
    this.past = past;
    this.rerender = rerender;
    this.signal = signal;
    void this.read("");
  }

  /** Returns undefined if the level has not been requested. */
  getLevel(prefix: string): Level | undefined {
    return this.levels.get(prefix);
  }

  rows(): Row[] {
    const rows: Row[] = [];
    const add = (above: string, depth: number): void => {
      const entries = this.levels.get(above)?.entries() ?? [];
      for (const [at, entry] of entries.entries()) {
        const isOpen = entry.kind === "prefix" && this.open.has(entry.name);
        rows.push({ entry, depth, above, position: at + 1, siblingCount: entries.length, isOpen });
        if (isOpen) add(entry.name, depth + 1);
      }
    };
    add("", 0);
    return rows;
  }

  /** Returns the total size of an entry's keys and values, or undefined until it is measured. */
  getBytes(above: string, { kind, name }: Entry): number | undefined {
    return this.levels.get(above)?.bytes.get(kind + name);
  }

  toggle(prefix: string, isOpen = !this.open.has(prefix)): void {
    if (isOpen === this.open.has(prefix)) return;
    if (isOpen) this.open.add(prefix);
    else this.open.delete(prefix);
    if (isOpen && !this.levels.has(prefix)) void this.read(prefix);
    this.changed("rows");
  }

  /** Sets the level shown in the table next to the tree. That level stays loaded even if it is collapsed in the tree. */
  list(prefix: string, needsSizes: boolean): void {
    this.listed = { prefix, needsSizes };
    const level = this.levels.get(prefix);
    if (level === undefined) void this.read(prefix);
    else if (level.isRead) this.measure(prefix, level).catch((error: unknown) => this.failAndReread(error));
  }

  /** Expands the ancestors of a key or prefix. In each level, the branches next to the selection are loaded before the rest. */
  reveal(part: KeyPart): void {
    const path = pathTo(part, this.separator);
    this.wanted = new Map(path.map(({ name }, at) => [path[at - 1]?.name ?? "", name]));
    const isKnown = [...this.wanted].every(([above, name]) => this.levels.get(above)?.covers(name) === true);
    const keyLookup = isKnown || part.kind === "prefix" ? Promise.resolve() : this.showProvisionalPath(part.name, path);
    this.keyLookup = keyLookup;
    for (const above of this.wanted.keys()) if (above !== "") this.toggle(above, true);
    const { wanted } = this;
    this.neighbourRead = keyLookup.then(async () => {
      if (this.wanted === wanted) await Promise.all([...wanted.keys()].map((above) => this.loadNeighbours(above)));
    });
  }

  /** Updates key counts and sizes from change events. */
  apply(events: readonly KeyEvent[]): void {
    this.recent.push(...events);
    this.recent.splice(0, this.recent.length - recentMax);
    for (const event of events) {
      const path = pathTo({ kind: "key", name: event.key }, this.separator);
      for (const [at, part] of path.entries()) {
        const level = this.levels.get(path[at - 1]?.name ?? "");
        if (level?.isRead === true) level.count(part, event);
        level?.resize(part, event);
      }
    }
    if (events.some(({ kind }) => kind !== "changed")) this.changed("rows");
    if (events.length > 0) this.changed("sizes");
  }

  /** Schedules a reload of all levels after events were missed. The reload is delayed because the burst of changes may continue. */
  scheduleReload(): void {
    this.reloadTimer ??= setTimeout(() => this.readAll(), retryMs);
  }

  private changed(what: keyof KeyTree["versions"]): void {
    this.versions[what]++;
    this.rerender();
  }

  private fail(error: unknown): void {
    if (this.signal.aborted) return;
    this.problem = errorMessage(error);
    this.changed("rows");
  }

  /**
   * Shows the error of a request that is not retried. For a transient error, also schedules a reload of the tree. Without that reload, the
   * error would stay on screen, because only a successful read clears it.
   */
  private failAndReread(error: unknown): void {
    this.fail(error);
    if (isTransient(error)) this.scheduleReload();
  }

  private readAll(): void {
    this.reloadTimer = undefined;
    if (this.signal.aborted) return;
    for (const prefix of this.levels.keys()) {
      if (prefix === "" || prefix === this.listed.prefix || this.open.has(prefix)) void this.read(prefix);
      else this.levels.delete(prefix);
    }
  }

  /**
   * Shows the path to a key before the levels on that path are loaded. One lookup is enough: if the key exists, its ancestor prefixes exist
   * too. Loading a level is much slower, because the server counts all keys in the range for every page.
   */
  private async showProvisionalPath(key: string, path: readonly KeyPart[]): Promise<void> {
    try {
      const { previews } = await callApi("previews", { keys: [key], revision: this.past }, this.signal);
      if (previews.length === 0 || ![...this.wanted.values()].includes(key)) return;
      for (const [at, part] of path.entries()) this.levels.get(path[at - 1]?.name ?? "")?.addProvisionalBranch(part);
      this.changed("rows");
    } catch {
      // Ignore the error. The key's panel reports it, and the tree still shows the path once the levels have loaded.
    }
  }

  private async loadNeighbours(prefix: string): Promise<void> {
    const [from, level] = [this.wanted.get(prefix), this.levels.get(prefix)];
    if (from === undefined || level === undefined || level.covers(from)) return;
    try {
      const found = await callApi("level", { prefix, from, revision: this.past, isAwaited: true }, this.signal);
      if (this.wanted.get(prefix) !== from) return;
      level.setSelectionRun(from, found);
      this.changed("rows");
    } catch (error) {
      this.failAndReread(error);
    }
  }

  /** Loads a level. On a reload, the old level stays visible until the new level is complete. */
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
      await this.loadNeighbours(prefix);
      await this.measure(prefix, level);
    } catch (error) {
      if (before === undefined && !level.isRead) this.levels.delete(prefix);
      this.fail(error);
      setTimeout(() => {
        // Skip the retry if the user has expanded the level again in the meantime, since that started another load.
        const isLoadingAgain = before === undefined && !level.isRead && this.levels.has(prefix);
        if (!this.signal.aborted && !isLoadingAgain) void this.read(prefix);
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
      await (from === undefined ? this.keyLookup : this.neighbourRead);
      level.extend(await callApi("level", { prefix, from, revision: head.revision }, this.signal));
      if (head.next !== undefined && this.levels.get(prefix) === level) this.changed("rows");
    }
    for (const event of this.recent) {
      if (event.key.startsWith(prefix)) level.count(keyPartAt(event.key, prefix.length, this.separator), event);
    }
    level.isRead = true;
  }

  private async measure(prefix: string, level: Level): Promise<void> {
    const isRequested = this.listed.prefix === prefix && this.listed.needsSizes;
    if (level.measuring !== "not" || (level.keys > measuredKeysMax && !isRequested)) return;
    level.measuring = "begun";
    const sums = new Map<string, number>();
    let [from, revision]: [string | undefined, number | undefined] = [undefined, this.past];
    do {
      await Promise.allSettled(this.filling);
      const page: Sizes = await callApi("sizes", { prefix, from, revision }, this.signal).catch((error: unknown) => {
        level.measuring = "not";
        throw error;
      });
      for (const { kind, name, bytes } of page.parts) {
        const sum = (sums.get(kind + name) ?? 0) + bytes;
        sums.set(kind + name, sum);
        level.bytes.set(kind + name, sum);
      }
      [from, revision] = [page.next, page.revision];
      if (from !== undefined) this.changed("sizes");
    } while (from !== undefined);
    // Drop what an earlier measurement or an event has left, and then add the changes after the measured revision.
    level.bytes.clear();
    for (const [id, sum] of sums) level.bytes.set(id, sum);
    [level.measuring, level.measuredAt] = ["done", revision];
    for (const event of this.recent) {
      if (event.key.startsWith(prefix) && event.revision > revision)
        level.resize(keyPartAt(event.key, prefix.length, this.separator), event);
    }
    this.changed("sizes");
  }
}
