/**
 * Handlers for browsing keys: tree levels, sizes, value previews and search. A level is the list of keys and prefixes directly under one
 * prefix, and a branch is one entry of that list. Long results are paginated: a handler stops at a time limit and returns the key to
 * continue from.
 */

import { compileGlob } from "../../../admin/keys/glob.js";
import { borrowed, intervalToKeyRange } from "../../../admin/keys/ranges.js";
import { matchIn, Search } from "../../../admin/keys/search.js";
import { Tree } from "../../../admin/keys/tree.js";
import { mapConcurrently } from "../../../base/async/map-concurrently.js";
import { byteText, byteTextToBytes } from "../../../base/go/go-formats.js";
import { keyPartAt } from "../../../base/keys/key-parts.js";
import { type Interval, type KeyText, keyAfter, keyText, prefixInterval } from "../../../base/keys/keys.js";
import { leaseId } from "../../../base/text/format-numbers.js";
import { bytes, type ScanPage } from "../../../client/index.js";
import type { ApiRequest, ApiResponse, Branch, Level, SearchPage, Sizes, Span } from "../../messages.js";
import { previewValue, secretFlag } from "../format-values.js";
import { asByteText, asKeyText, type RequestContext, readableBelow, readRevision } from "../request-context.js";
import { withOrigins } from "./historical-reads.js";

/** Time and size limits of one response. */
const limits = { ms: 250, branches: 5_000, found: 200 };
/** Shorter time limit for the first page of a level, because the user is waiting for it. */
const firstMsMax = 50;

export async function listLevel({ scope, client, options }: RequestContext, span: ApiRequest<"level">): Promise<Level> {
  const [prefix, separator] = [asKeyText(span.prefix), asKeyText(scope.separator)];
  const limitMs = span.from === undefined || span.isAwaited === true ? firstMsMax : limits.ms;
  // Start the time limit when the first branch arrives. The other branches in that server response are then returned too, since they need
  // no extra request.
  let endMs: number | undefined;
  const branches: Branch[] = [];
  let { revision } = span;
  const intervals = readableBelow(scope, prefix, startKey(span));
  for (const [at, within] of intervals.entries()) {
    const plan = { prefix, separator, depth: 1, order: "name", withSizes: false, within } as const;
    const tree = new Tree(client, plan, { ...options, ...(revision === undefined ? {} : { revision }) });
    for await (const branch of tree.branches()) {
      revision = Number(tree.state.revision);
      endMs ??= performance.now() + limitMs;
      if (branch.kind === "rest") continue; // occurs only with other sort orders
      add(branches, { kind: branch.kind, name: asByteText(branch.name), keys: branch.keys });
      // Return at least two branches, even if the time limit has passed (the process may have been paused). When the user follows a link to
      // a key, the list then shows at least one neighbouring key.
      if (branches.length === 1 || (branches.length < limits.branches && performance.now() < endMs)) continue;
      const next = branch.kind === "key" ? keyAfter(branch.name) : prefixInterval(branch.name).end;
      const following = intervals[at + 1]?.start;
      if (following !== undefined && (next === undefined || following < next)) continue; // the branch continues in the next readable range
      return { branches, revision, next: next === undefined ? undefined : asByteText(next) };
    }
  }
  return { branches, revision: revision ?? 0, next: undefined };
}

function startKey({ from }: Pick<Span, "from">): KeyText | undefined {
  return from === undefined ? undefined : asKeyText(from);
}

/** Appends a branch. A branch that spans several readable ranges arrives in parts, which are merged. */
function add(branches: Branch[], branch: Branch): void {
  const last = branches.at(-1);
  if (last?.name !== branch.name || last.kind !== branch.kind) branches.push(branch);
  else branches[branches.length - 1] = { ...last, keys: last.keys + branch.keys };
}

export async function measureSizes(context: RequestContext, span: ApiRequest<"sizes">): Promise<Sizes> {
  const [prefix, separator] = [asKeyText(span.prefix), asKeyText(context.scope.separator)];
  const sums = new Map<string, Sizes["parts"][number]>();
  const start = prefix.lastIndexOf(separator) === -1 ? 0 : prefix.lastIndexOf(separator) + separator.length;
  // The page adds the changes after this revision.
  const revision = span.revision ?? (await readRevision(context));
  const next = await scan(context, { prefix, from: startKey(span), withValues: true, revision }, async ({ kvs }) => {
    for (const { keyBytes, value } of kvs) {
      const { kind, name } = keyPartAt(keyText(keyBytes), start, separator);
      const sum = keyBytes.length + value.length + (sums.get(kind + name)?.bytes ?? 0);
      sums.set(kind + name, { kind, name: asByteText(name), bytes: sum });
    }
    return "more";
  });
  return { parts: [...sums.values()], next, revision };
}

/** Returns each key's size, last change and lease, and the first bytes of its value. Keys that do not exist are omitted. */
export async function getPreviews(
  { scope, client, options }: RequestContext,
  { keys, revision = 0 }: ApiRequest<"previews">,
): Promise<ApiResponse<"previews">> {
  const found = await mapConcurrently(keys, async (key) => {
    const kv = await client.as(bytes).get(byteTextToBytes(key), { ...options, revision });
    if (kv === undefined) return [];
    const [size, lease] = [
      kv.keyBytes.length + kv.value.length,
      kv.lease === undefined ? undefined : leaseId(kv.lease),
    ];
    return [{ key, revision: Number(kv.modRevision), bytes: size, lease, ...previewValue(key, kv.value) }];
  });
  const previews = found.flat();
  // Timestamps cannot be read without a quorum.
  return { previews: options.consistency === "serializable" ? previews : await withOrigins(scope, previews, options) };
}

interface Scan {
  readonly prefix: KeyText;
  readonly from: KeyText | undefined;
  readonly withValues: boolean;
  readonly revision?: number | undefined;
}

/**
 * A scan ignores the time limit until it has read this many keys or bytes. Its first pages are small, so over a slow connection every
 * response would otherwise cover only a few dozen keys.
 */
const scanMin = { keys: 4_000, bytes: 1024 * 1024 };

/** Reads pages until the time limit, or until `take` returns "enough". Resolves with the continuation key, or undefined at the end. */
async function scan(
  { scope, client, options }: RequestContext,
  { prefix, from, withValues, revision = 0 }: Scan,
  take: (page: ScanPage<Uint8Array>) => Promise<"more" | "enough">,
): Promise<string | undefined> {
  const endMs = performance.now() + limits.ms;
  const intervals: readonly Interval[] = readableBelow(scope, prefix, from);
  const read = { keys: 0, bytes: 0 };
  for (const interval of intervals) {
    const reading = client
      .as(borrowed)
      .scan(intervalToKeyRange(interval), { ...options, revision, keysOnly: !withValues });
    for await (const page of reading.pages()) {
      const last = page.kvs.at(-1);
      read.keys += page.kvs.length;
      for (const { keyBytes, value } of page.kvs) read.bytes += keyBytes.length + value.length;
      const isTooLittle = read.keys < scanMin.keys && read.bytes < scanMin.bytes;
      if ((await take(page)) === "more" && (isTooLittle || performance.now() < endMs)) continue;
      if (last !== undefined) return byteText(Buffer.concat([last.keyBytes, Uint8Array.of(0)]));
    }
  }
  return undefined;
}

/** Maximum time for matching one key. Matching blocks all other requests. */
const matchMsMax = 1_000;

/** Matches key names against a glob pattern. Throws InputError if it is invalid. */
export async function search(
  context: RequestContext,
  { text, from, revision }: ApiRequest<"search">,
): Promise<SearchPage> {
  const { separator } = context.scope;
  // A pattern without a separator, such as *config*, is meant for keys at any depth.
  const pattern = compileGlob(text.includes(separator) ? text : text.replace(/(?<!\\)\*+/g, "**"), separator);
  const searcher = new Search(context.client, { prefix: "", pattern, value: undefined, matchMsMax });
  const found: Found[] = [];
  const span = { prefix: asKeyText(pattern.start), from: startKey({ from }), withValues: false, revision };
  const next = await scan(context, span, async ({ kvs }) => {
    for (const { key } of await searcher.matchPage(kvs)) found.push({ key: byteText(key), value: "" });
    return found.length < limits.found ? "more" : "enough";
  });
  return { found, looked: searcher.state.done, next };
}

type Found = SearchPage["found"][number];

/** An excerpt can lack the name that marks it as a secret, so the whole value is checked. */
function toFound(key: string, excerpt: string, value: Uint8Array | undefined): Found {
  return { key, value: excerpt, ...(excerpt === "" || value === undefined ? {} : secretFlag(key, value)) };
}

/** Number of characters shown before a match in a value. */
const leadIn = 16;

/**
 * Finds keys for which every word occurs in the name or in the value. Each result has an excerpt of the value, around the first search word
 * that is missing from the name.
 */
export async function find(
  context: RequestContext,
  { words, among, from, revision }: ApiRequest<"find">,
): Promise<SearchPage> {
  const expressions = words.map((word) => new RegExp(escapeRegExp(word), "iu"));
  const found: Found[] = [];
  let looked = 0;
  const span = { prefix: "", from: startKey({ from }), withValues: among === "values", revision };
  const next = await scan(context, span, async ({ kvs }) => {
    looked += kvs.length;
    for (const { keyBytes, value } of kvs) {
      const key = byteText(keyBytes);
      const missing = expressions.filter((expression) => !expression.test(key));
      const text = among === "names" ? (missing.length === 0 ? "" : undefined) : excerptWith(missing, value);
      if (text !== undefined) found.push(toFound(key, text, value));
    }
    return found.length < limits.found ? "more" : "enough";
  });
  return { found, looked, next };
}

/** If the value matches all the expressions, returns an excerpt around the match of the first expression. Otherwise returns undefined. */
function excerptWith([first, ...others]: readonly RegExp[], value: Uint8Array): string | undefined {
  const match = first && matchIn(value, first);
  if (match === undefined || others.some((other) => matchIn(value, other) === undefined)) return undefined;
  const before = Array.from(match.before.trimStart());
  return `${before.length > leadIn ? "…" : ""}${before.slice(-leadIn).join("")}${match.text}${match.after}`;
}

/** Escapes text for use in a regular expression. */
function escapeRegExp(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&");
}
