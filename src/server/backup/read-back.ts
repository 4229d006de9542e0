/**
 * Finds listed objects that cannot be read. The leader downloads the newest chain and every object that is new or modified, once. Older
 * objects are read a few at a time. Checksums need no key.
 */
import { ArchivedObject, asDamage, type DamagedObject, MissingObject } from "../../backup/format/errors.js";
import type { Segment, Snapshot } from "../../backup/format/names.js";
import { readObject, type StoreAccess } from "../../backup/format/payload.js";
import { fetchSegment } from "../../backup/format/segment.js";
import { checkSnapshot, readManifest } from "../../backup/format/snapshot.js";
import type { StoredObject } from "../../backup/store/types.js";

type Listed = Pick<StoredObject, "modifiedMs" | "isArchived">;

/** One audit's limits for reading older snapshots, and again for segments, and for failed reads of archived segments. The last object may exceed `bytes`. */
const budget = { objects: 200, bytes: 32 * 1024 * 1024, archived: 8 } as const;
/** Every object is read again after this long, or as soon afterwards as the budget allows. */
const rereadMs = 7 * 86_400_000;
/** A damaged snapshot can be replaced without a new modification time. The pause between its downloads grows with its size. */
const retry = { bytesPerMs: 1000, msMax: 3_600_000 } as const;
export const unreadableMax = 1000;

export class ReadBack {
  /** The names of the objects whose last read failed. A new leader takes them from the markers in the store. */
  readonly unreadable = new Set<string>();
  #nowMs = 0;
  #snapshots = new Map<string, SnapshotRead>();
  /** Objects above `index`, or modified after `modifiedMs`, are new. Older ones were read up to `oldIndex`, of which `endIndex` is the goal. */
  #read = { index: 0, modifiedMs: Infinity, oldIndex: 0, endIndex: 0 };
  #nextPassMs = Number.NEGATIVE_INFINITY;
  #run: Run = { ...budget, retrieved: 0, modifiedMs: 0, names: new Set() };

  /** The number of objects in this audit that are listed as archived, but can be read. */
  get retrieved(): number {
    return this.#run.retrieved;
  }

  /** Call before the objects of a listing are checked. */
  begin(newest: Snapshot, nowMs: number): void {
    this.#run = { ...budget, retrieved: 0, modifiedMs: 0, names: new Set() };
    this.#nowMs = nowMs;
    if (nowMs < this.#nextPassMs || this.#read.oldIndex < this.#read.endIndex) return;
    this.#nextPassMs = nowMs + rereadMs;
    this.#read = { ...this.#read, index: newest.index, oldIndex: 0, endIndex: newest.index };
    this.#snapshots.clear();
  }

  /** Call after the snapshots, so that large ones do not use up the budget of the segments. */
  beginSegments(): void {
    Object.assign(this.#run, budget);
  }

  /** Call after a whole listing. Forgets the objects that are gone. */
  end(): void {
    const { names, modifiedMs, objects, bytes } = this.#run;
    this.#read.modifiedMs = modifiedMs;
    if (objects > 0 && bytes > 0) this.#read.oldIndex = this.#read.endIndex;
    for (const name of this.unreadable) if (!names.has(name)) this.unreadable.delete(name);
    this.#snapshots = new Map([...this.#snapshots].filter(([name]) => names.has(name)));
  }

  /** Segments must be passed in the order of their names. A sample is read in every audit. Rejects with StoreError. */
  async checkSegment(
    segment: Segment,
    listed: Listed,
    access: StoreAccess,
    isSample: boolean,
  ): Promise<DamagedObject | undefined> {
    const { name, last } = segment;
    const read = this.#read;
    this.#run.modifiedMs = Math.max(this.#run.modifiedMs, listed.modifiedMs);
    if (listed.isArchived === true && (await this.#isArchived(segment, access))) return new ArchivedObject(name);
    const isNew = last > read.index || listed.modifiedMs > read.modifiedMs;
    const isOld = last > read.oldIndex && last <= read.endIndex && this.#spend(segment);
    if (!isNew && !isOld && !this.unreadable.has(name))
      return isSample ? await this.checkAccess(segment, access) : undefined;
    const damage = this.#record(segment, await findDamage(fetchSegment(segment, access)));
    read.index = Math.max(read.index, last);
    if (isOld) read.oldIndex = last;
    return damage;
  }

  /** Reads a segment only if its last read failed. Rejects with StoreError. */
  async recheck(segment: Segment, access: StoreAccess): Promise<DamagedObject | undefined> {
    return this.unreadable.has(segment.name) ? await findDamage(fetchSegment(segment, access)) : undefined;
  }

  /** `listed` covers both the data and the manifest. Rejects with StoreError. */
  async checkSnapshot(snapshot: Snapshot, listed: Listed, access: StoreAccess): Promise<DamagedObject | undefined> {
    const { name, index } = snapshot;
    const { modifiedMs } = listed;
    this.#run.names.add(name);
    if (listed.isArchived === true && (await this.#isArchived(snapshot, access))) return new ArchivedObject(name);
    const known = this.#snapshots.get(name);
    // An object can be undeleted, or retrieved from the archive, without being modified.
    const mayReturn = known?.damage instanceof ArchivedObject || known?.damage instanceof MissingObject;
    const isCurrent = known?.modifiedMs === modifiedMs && !mayReturn && this.#nowMs < known.retryAtMs;
    if (isCurrent && known.isWhole) return known.damage;
    const isDue = (known !== undefined && !isCurrent) || index >= this.#read.endIndex || this.unreadable.has(name);
    const isWhole = isDue || this.#spend(snapshot);
    if (isCurrent && !isWhole) return known.damage;
    const read = async (): Promise<void> =>
      checkSnapshot(snapshot, { ...access, manifest: await readManifest(snapshot, access) });
    const damage = await findDamage(isWhole ? read() : readStart(snapshot, access));
    const pauseMs = damage === undefined ? Infinity : Math.min(snapshot.sizeBytes / retry.bytesPerMs, retry.msMax);
    this.#snapshots.set(name, { modifiedMs, isWhole, damage, retryAtMs: this.#nowMs + pauseMs });
    return this.#record(snapshot, damage);
  }

  /** Some archive tiers, and a revoked key, change nothing in the listing. Rejects with StoreError. */
  async checkAccess(object: Segment | Snapshot, access: StoreAccess): Promise<DamagedObject | undefined> {
    const damage = await findDamage(readStart(object, access));
    if (damage !== undefined) this.#snapshots.delete(object.name);
    return this.#record(object, damage);
  }

  /** A retrieved copy is still listed as archived. After a few failed reads, the remaining segments are assumed to have none. */
  async #isArchived(object: Segment | Snapshot, access: StoreAccess): Promise<boolean> {
    const run = this.#run;
    if ("first" in object && run.archived <= 0) return true;
    const damage = await findDamage(readStart(object, access));
    if (damage === undefined) run.retrieved++;
    else if (damage instanceof ArchivedObject) run.archived--;
    return damage instanceof ArchivedObject;
  }

  #spend({ sizeBytes }: Segment | Snapshot): boolean {
    const run = this.#run;
    if (run.objects <= 0 || run.bytes <= 0) return false;
    run.objects--;
    run.bytes -= sizeBytes;
    return true;
  }

  #record({ name }: Segment | Snapshot, damage: DamagedObject | undefined): DamagedObject | undefined {
    if (damage === undefined) this.unreadable.delete(name);
    else {
      this.#run.names.add(name);
      this.unreadable.add(name);
      // The newest losses decide from where on the backup is unbroken.
      const [oldest = ""] = this.unreadable;
      if (this.unreadable.size > unreadableMax) this.unreadable.delete(oldest);
    }
    return damage;
  }
}

interface SnapshotRead {
  readonly modifiedMs: number;
  /** False if the budget allowed only reading the start. */
  readonly isWhole: boolean;
  readonly retryAtMs: number;
  readonly damage: DamagedObject | undefined;
}

/** The remaining budget of one audit, and what it has seen. */
interface Run extends Record<keyof typeof budget | "modifiedMs" | "retrieved", number> {
  /** The snapshots and the unreadable segments. */
  readonly names: Set<string>;
}

async function readStart(object: Segment | Snapshot, access: StoreAccess): Promise<void> {
  if ("manifestName" in object) await readManifest(object, access);
  for await (const _ of readObject(object.name, object.sizeBytes, access)) break;
}

function findDamage(read: Promise<unknown>): Promise<DamagedObject | undefined> {
  return read.then(() => undefined, asDamage);
}
