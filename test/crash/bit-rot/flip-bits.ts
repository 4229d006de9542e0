/** Flips bits in the files of a member, one at a time, and reports the outcome of each. */
import {
  closeSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { StorageFailure, StorageRefused } from "../../../src/server/sqlite/storage-errors.js";
import { SelfCheck } from "../../../src/server/state/checks/self-check.js";
import { StateStore } from "../../../src/server/state/file/state-file-connection.js";
import { SeededRandom } from "../plan.js";
import { RotMember } from "./member.js";
import {
  commandResults,
  differences,
  followUpCommands,
  initialCommands,
  type QueryResults,
  queryAll,
} from "./workload.js";

export const files = ["raft.db", "raft.db-wal", "state-1.db", "state-1.db-wal", "raft.sentinel"] as const;
export type CorruptedFile = (typeof files)[number];

/** How the member was last shut down. A clean stop leaves its WAL files empty. */
export type ShutdownKind = "killed" | "stopped";

export interface Flip {
  readonly ending: ShutdownKind;
  readonly file: CorruptedFile;
  readonly when: "at rest" | "running";
  /** Bit offset in the file. */
  readonly bit: number;
}

/**
 * The outcome of a bit flip.
 *
 * - `right`: every result was correct.
 * - `refused`, `stopped`: the member did not start, or exited, with an actionable error message.
 * - `scrubbed`: a running member returned a wrong result, but its scrubber detects the corruption.
 * - `wrong`, `unclear`: a wrong result, or an error without advice. Both fail the test.
 */
export type Verdict = "right" | "refused" | "stopped" | "scrubbed" | "wrong" | "unclear";

export interface Outcome extends Flip {
  readonly verdict: Verdict;
  /** The table, or the part of the file, that the bit belongs to. */
  readonly part: string;
  readonly why: string;
}

export interface RotRun {
  readonly seed: number;
  readonly count: number;
  /** Number of key changes in the store. */
  readonly changes: number;
  /** Whether to flip only bits that are in use, hitting small tables as often as large ones. */
  readonly targeted: boolean;
}

/** Tests `count` bit flips. Cycles through the files, and alternates between a stopped and a running member. */
export function* rotDisks(dir: string, { seed, count, changes, targeted }: RotRun): Generator<Outcome> {
  const rng = new SeededRandom(seed);
  const disks = new Disks(dir, changes);
  for (let n = 0; n < count; n += 1) {
    const file = files[n % files.length] ?? "raft.db";
    const when = Math.floor(n / files.length) % 2 === 0 ? "at rest" : "running";
    const ending = file.endsWith(".db") && rng.below(2) === 0 ? "stopped" : "killed";
    const bit = targeted
      ? disks.usedBit({ ending, file }, rng)
      : rng.below(disks.readBytes({ ending, file }).length * 8);
    yield disks.try(join(dir, "copy"), { ending, file, when, bit });
  }
}

const pageBytes = 4096;
const walHeaderBytes = 32;
const frameHeaderBytes = 24;
const initialDataSeed = 1;

type FileVariant = Pick<Flip, "ending" | "file">;

/** A member's files after a kill and after a clean stop, and the results expected from uncorrupted files. */
class Disks {
  readonly #dirs: Readonly<Record<ShutdownKind, string>>;
  readonly #expected: readonly QueryResults[];
  /** For each file, the table name by page number. */
  readonly #tables: Readonly<Record<string, ReadonlyMap<number, string>>>;

  constructor(dir: string, changes: number) {
    this.#dirs = { killed: join(dir, "killed"), stopped: join(dir, "stopped") };
    const live = join(dir, "live");
    fill(live, changes);
    const member = new RotMember(live);
    // The key index of the killed member lags, and is partly merged. The state file holds one part of that history, and its WAL the rest.
    member.perform(followUpCommands(4));
    member.state.mergeStep(10);
    member.state.checkpoint("truncate");
    member.perform(followUpCommands(initialDataSeed));
    copyFiles(live, this.#dirs.killed);
    member.close();
    copyFiles(live, this.#dirs.stopped);
    this.#tables = {
      "raft.db": tablesByPage(join(live, "raft.db")),
      "state-1.db": tablesByPage(join(live, "state-1.db")),
    };
    this.#expected = [...runTwice(live, () => undefined)];
    rmSync(live, { recursive: true });
  }

  readBytes({ ending, file }: FileVariant): Buffer {
    return readFileSync(join(this.#dirs[ending], file));
  }

  usedBit(variant: FileVariant, rng: SeededRandom): number {
    const bytes = this.readBytes(variant);
    const pages = [...(this.#tables[variant.file] ?? [])];
    const names = [...new Set(pages.map(([, name]) => name))];
    const name = names[rng.below(Math.max(names.length, 1))];
    const tablePages = pages.filter(([, one]) => one === name).map(([page]) => page);
    for (;;) {
      const page = tablePages[rng.below(Math.max(tablePages.length, 1))];
      const at = page === undefined ? rng.below(bytes.length) : (page - 1) * pageBytes + rng.below(pageBytes);
      if ((bytes[at] ?? 0) !== 0) return at * 8 + rng.below(8);
    }
  }

  /** Tests one bit flip on a copy of the files. */
  try(dir: string, flip: Flip): Outcome {
    copyFiles(this.#dirs[flip.ending], dir);
    const rot = (): void => flipBit(join(dir, flip.file), flip.bit);
    if (flip.when === "at rest") rot();
    const part = this.#locateBit(flip);
    let stage = 0;
    try {
      for (const found of runTwice(dir, flip.when === "running" ? rot : () => undefined)) {
        const wrong = differences(this.#expected[stage] ?? new Map(), found);
        if (wrong.length > 0) {
          const verdict = flip.when === "running" && scrubberFinds(dir) ? "scrubbed" : "wrong";
          return { ...flip, part, verdict, why: `stage ${stage}: ${wrong.join(", ")}` };
        }
        stage += 1;
      }
      return { ...flip, part, verdict: "right", why: "" };
    } catch (error) {
      const why = error instanceof Error ? `${error.name}: ${error.message}` : String(error);
      const known = error instanceof StorageFailure || error instanceof StorageRefused;
      if (!known || !why.includes("replace this member")) return { ...flip, part, verdict: "unclear", why };
      return { ...flip, part, verdict: stage === 0 && flip.when === "at rest" ? "refused" : "stopped", why };
    } finally {
      rmSync(dir, { recursive: true, force: true });
    }
  }

  #locateBit({ ending, file, bit }: Flip): string {
    const byte = Math.floor(bit / 8);
    const pages = this.#tables[file.replace("-wal", "")];
    if (pages === undefined) return file;
    if (!file.endsWith("-wal")) return pages.get(Math.floor(byte / pageBytes) + 1) ?? "free page";
    if (byte < walHeaderBytes) return "WAL header";
    const inFrame = (byte - walHeaderBytes) % (frameHeaderBytes + pageBytes);
    if (inFrame < frameHeaderBytes) return "frame header";
    return pages.get(this.readBytes({ ending, file }).readUInt32BE(byte - inFrame)) ?? "free page";
  }
}

/** Opens the member twice, runs commands each time, and yields the results. `rot` is called while the member is first open. */
function* runTwice(dir: string, rot: () => void): Generator<QueryResults> {
  const first = new RotMember(dir);
  try {
    rot();
    yield queryAll(first.view.reader);
    yield commandResults(first.perform(followUpCommands(2)));
    yield queryAll(first.view.reader);
  } finally {
    closeQuietly(first);
  }
  const second = new RotMember(dir);
  try {
    yield commandResults(second.perform(followUpCommands(3)));
    second.compact(second.state.reader.revision() - 20);
    yield queryAll(second.view.reader);
  } finally {
    closeQuietly(second);
  }
}

function scrubberFinds(dir: string): boolean {
  const store = new StateStore({ dir, file: "state-1.db", mode: "secondary" });
  try {
    const check = new SelfCheck(store);
    while (!store.readSnapshot(() => check.step(1000)).done);
    return false;
  } catch (error) {
    if (error instanceof StorageFailure) return true;
    throw error;
  } finally {
    store.abandon();
  }
}

/** Ignores a storage failure on close, so that it does not mask the first failure. */
function closeQuietly(member: RotMember): void {
  try {
    member.close();
  } catch (error) {
    if (!(error instanceof StorageFailure)) throw error;
  }
}

function fill(dir: string, changes: number): void {
  const member = new RotMember(dir);
  const commands = initialCommands(initialDataSeed, changes);
  for (let at = 0; at < commands.length; at += 10) member.perform(commands.slice(at, at + 10));
  member.compact(Math.floor(changes / 3));
  member.compactLog(Math.floor(changes / 2));
  member.close();
}

function copyFiles(from: string, to: string): void {
  mkdirSync(to, { recursive: true });
  for (const name of files) if (existsSync(join(from, name))) copyFileSync(join(from, name), join(to, name));
}

function tablesByPage(path: string): ReadonlyMap<number, string> {
  const database = new BetterSqlite3(path, { readonly: true });
  try {
    const rows = database.prepare("SELECT pageno, name FROM dbstat").all() as { pageno: number; name: string }[];
    return new Map(rows.map(({ pageno, name }) => [pageno, name]));
  } finally {
    database.close();
  }
}

function flipBit(path: string, bit: number): void {
  const file = openSync(path, "r+");
  try {
    const byte = Buffer.alloc(1);
    const at = Math.floor(bit / 8);
    readSync(file, byte, 0, 1, at);
    byte[0] = (byte[0] ?? 0) ^ (1 << (bit % 8));
    writeSync(file, byte, 0, 1, at);
  } finally {
    closeSync(file);
  }
}
