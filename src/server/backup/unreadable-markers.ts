/**
 * Passes the names of unreadable objects on to later leaders, which could otherwise need days to reach them. A marker only causes a read of
 * its object, so an outdated one is harmless. Markers are never read or rewritten.
 */
import { parseSegmentName, parseSnapshotName, unreadableFolder } from "../../backup/format/names.js";
import type { TimelineAccess } from "../../backup/format/payload.js";
import { StoreError } from "../../backup/store/types.js";

const marker = (name: string): string => name.replace(/\/(log|snapshots)\//, "/unreadable/");

/** Returns the names of the marked objects, oldest first. */
export async function listUnreadable({ store, timeline, signal }: TimelineAccess): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const { name } of store.list(unreadableFolder(timeline), { signal })) {
    if (parseSegmentName(name)) names.push(name.replace("/unreadable/", "/log/"));
    else if (parseSnapshotName(name)) names.push(name.replace("/unreadable/", "/snapshots/"));
  }
  return names;
}

/** Marks these objects, and removes the other markers if the store allows that. */
export async function markUnreadable(names: ReadonlySet<string>, access: TimelineAccess): Promise<void> {
  const { store, signal } = access;
  const outdated = new Set(await listUnreadable(access));
  for (const name of names) if (!outdated.delete(name)) await store.put(marker(name), Buffer.from("\n"), signal);
  if (outdated.size > 0)
    await store.delete([...outdated].map(marker), signal).catch((error: unknown) => {
      if (!(error instanceof StoreError && (error.kind === "locked" || error.isDenied))) throw error;
    });
}
