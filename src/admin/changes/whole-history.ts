/** The whole history of one key, from any server or proxy. */
import { keyAfter, keyText } from "../../base/keys/keys.js";
import type { CallOptions, EtcdClient, Moment } from "../../client/index.js";
import { type HistoryEntry, readHistory } from "../keys/key-history.js";
import { type KeyChange, startOfRevision } from "./change.js";
import { readChanges } from "./change-log.js";
import { isEtcdProxy } from "./replay-through-proxy.js";

/**
 * Like `readHistory`, which needs a progress response to end the history of a key that does not exist. etcd's gRPC proxy sends none, so the
 * change log is read in that case.
 */
export async function* readWholeHistory(
  client: EtcdClient,
  key: Uint8Array,
  options: CallOptions,
): AsyncGenerator<HistoryEntry> {
  const source = { client, intervals: [{ start: keyText(key), end: keyAfter(keyText(key)) }], options };
  const { header, kvs } = await client.list(key, { ...options, keysOnly: true });
  if (kvs.length > 0 || !(await isEtcdProxy(source))) return yield* readHistory(client, key, options);
  for await (const part of readChanges(source, {
    after: startOfRevision(1n),
    before: startOfRevision(header.revision + 1n),
  }))
    yield* part.kind === "compacted" ? [part] : part.changes.map((change) => toEntry(change, undefined));
}

export function toEntry({ kind, revision, before, after }: KeyChange, moment: Moment | undefined): HistoryEntry {
  if (kind === "deleted" || after === undefined) return { ...moment, kind: "deleted", revision, before };
  return { ...moment, kind, revision, before, version: after.version, lease: after.lease, value: after.value };
}
