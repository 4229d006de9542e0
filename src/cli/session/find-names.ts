/** Finds locks and work queues by the pattern of their keys, because nothing else records their names. */
import { readableBy, readerOf } from "../../admin/keys/readable-keys.js";
import { byteText, byteTextToBytes } from "../../base/go/go-formats.js";
import { bytes } from "../../client/index.js";
import type { Session } from "./session.js";

/** Returns the distinct names that `nameIn` finds in the readable keys with the prefix, sorted. All of these are byte text. */
export async function findNames(
  session: Session,
  prefix: string,
  nameIn: (key: string) => string | undefined,
): Promise<readonly string[]> {
  const names = new Set<string | undefined>();
  const reader = readerOf(session.client, await readableBy(session)).as(bytes);
  const range = prefix === "" ? ({ all: true } as const) : { prefix: byteTextToBytes(prefix) };
  for await (const { kvs } of reader
    .scan(range, { ...session.longDeadline(), keysOnly: true, pageSize: 4_096 })
    .pages())
    for (const { keyBytes } of kvs) names.add(nameIn(byteText(keyBytes)));
  return [...names].filter((name) => name !== undefined).toSorted();
}
