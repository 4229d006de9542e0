/** Builds timelines from object names alone, for tests of plans, surveys and retention. */
import { readTimeline, type Timeline } from "../../../src/backup/format/catalog.js";
import {
  manifestName,
  newSnapshotName,
  type SegmentInfo,
  type SnapshotInfo,
  segmentName,
} from "../../../src/backup/format/names.js";
import type { ObjectStore, StoredObject } from "../../../src/backup/store/types.js";

export const id = "0123456789abcdef";
export const signal: AbortSignal = new AbortController().signal;
const [sizeBytes, checksum] = [100, "c".repeat(32)];

/** By default, entry N has term 1, creates revision N, and is written at second N. */
export function segment(first: number, last: number, more: Partial<SegmentInfo> = {}): StoredObject[] {
  const info = { first, last, previousTerm: 1, term: 1, revision: last, fromMs: first * 1000, toMs: last * 1000 };
  const name = segmentName(id, { ...info, ...more, sizeBytes, checksum, isEncrypted: false });
  return [{ name, sizeBytes, modifiedMs: last * 1000 }];
}

/** Returns the data and the manifest. */
export function snapshot(index: number, more: Partial<SnapshotInfo> = {}, timeline = id): StoredObject[] {
  const info: SnapshotInfo = { index, term: 1, revision: index, timeMs: index * 1000, kind: "periodic", ...more };
  const name = newSnapshotName(timeline, info, false);
  return [name, manifestName(name, sizeBytes, checksum)].map((each) => ({
    name: each,
    sizeBytes,
    modifiedMs: info.timeMs,
  }));
}

/** A store that has only names. */
export class NameStore {
  readonly url = "s3://bucket";
  objects: StoredObject[];
  readonly deleted: string[] = [];

  constructor(...objects: StoredObject[][]) {
    this.objects = objects.flat().toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  get store(): ObjectStore {
    return this as unknown as ObjectStore;
  }

  async *list(folder: string, { after = "" }: { after?: string }): AsyncIterable<StoredObject> {
    yield* this.objects.filter(({ name }) => name.startsWith(folder) && name > after);
  }

  async folders(folder: string): Promise<string[]> {
    const inside = this.objects.filter(({ name }) => name.startsWith(folder));
    return [...new Set(inside.map(({ name }) => name.slice(folder.length).split("/")[0] ?? ""))];
  }

  async put(name: string): Promise<void> {
    this.objects = new NameStore(this.objects, [{ name, sizeBytes: 1, modifiedMs: 0 }]).objects;
  }

  async delete(names: readonly string[]): Promise<void> {
    this.deleted.push(...names);
    this.objects = this.objects.filter(({ name }) => !names.includes(name));
  }

  read(timeline = id): Promise<Timeline> {
    return readTimeline(this.store, timeline, { signal });
  }
}

export function timelineOf(...objects: StoredObject[][]): Promise<Timeline> {
  return new NameStore(...objects).read();
}
