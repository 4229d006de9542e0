/**
 * Fetches completion candidates from the cluster: keys, members, leases, users, roles, certificates and tokens. This module is loaded on
 * demand because it imports the client.
 *
 * Keys are completed one level at a time, like paths. A level is the start of a key, up to the first slash after the typed text. For
 * example, if `con` is typed, the level of `config/web/port` is `config/`.
 */

import { type Connection, createClientFor, openConnection } from "../../admin/connection/connection.js";
import { needsTerminal } from "../../admin/connection/endpoints.js";
import { deadlineText, errorText } from "../../admin/error-text.js";
import { byteTextToBytes } from "../../base/go/go-formats.js";
import { isOpenEnd, keyBytesAfter, prefixEnd } from "../../base/keys/keys.js";
import { hexId, leaseId } from "../../base/text/format-numbers.js";
import type { RawClient } from "../../client/index.js";
import { keyRange } from "../command-line/argument-checks.js";
import type { FlagValue, GlobalValues } from "../command-line/flags.js";
import { currentShellState } from "../session/shell-state.js";
import type { Candidate, Source } from "./argument-kinds.js";

interface CandidateQuery {
  readonly source: Source;
  /** The prefix that candidates must start with. */
  readonly partial: string;
  readonly values: GlobalValues;
  readonly given: ReadonlyMap<string, FlagValue>;
  readonly timeoutMs: number;
}

interface CandidateList {
  readonly candidates: readonly Candidate[];
  /** False if the search timed out. */
  readonly isComplete: boolean;
}

/** Queries one member for candidates. Rejects if the request times out or fails. */
export async function fetchCandidates(query: CandidateQuery): Promise<CandidateList> {
  const { values, given, timeoutMs, source, partial } = query;
  const shell = currentShellState();
  if (shell === undefined && needsTerminal(values)) return completeList([]);
  const open = (): Promise<Connection> => {
    // Completion must never prompt for a password. Inside `litectl shell`, it can reuse the authenticated connection of an earlier command.
    return needsTerminal(values)
      ? Promise.reject(new Error("not logged in: run any command to log in first"))
      : openConnection(values, given);
  };
  const connection = await (shell?.connection(values, open) ?? open());
  if (shell !== undefined)
    return sources[source](shell.client(connection, createClientFor).raw, partial, { timeoutMs });
  await using client = createClientFor(connection);
  return await sources[source](client.raw, partial, { timeoutMs });
}

/** Maximum number of candidates. A list much longer than the screen is not useful. */
const candidatesMax = 200;
const slash = 0x2f;

interface TimeLimit {
  readonly timeoutMs: number;
}

/** Lists keys up to the next slash, as a shell lists directories. On timeout, returns the candidates found so far. */
async function nextLevel(raw: RawClient, partial: string, { timeoutMs }: TimeLimit): Promise<CandidateList> {
  const typedBytes = byteTextToBytes(partial).length;
  const search = { raw, typedBytes, endMs: performance.now() + timeoutMs - processingMs };
  const range = keyRange({ key: partial, prefix: true });
  const { candidates, isComplete } = await listLevels(search, { range, sharedBytes: typedBytes });
  if (candidates.length === 0 && !isComplete) throw new Error(deadlineText);
  return {
    candidates: candidates.slice(0, candidatesMax),
    isComplete: isComplete || candidates.length >= candidatesMax,
  };
}

interface Search {
  readonly raw: RawClient;
  readonly typedBytes: number;
  readonly endMs: number;
}

type Range = ReturnType<typeof keyRange>;

/** A range of keys whose first `sharedBytes` bytes are equal. */
interface Part {
  readonly range: Range;
  readonly sharedBytes: number;
}

/**
 * A range with more keys than this is split into smaller ranges. The server counts every key in a request's range, even with a limit, so
 * smaller ranges are faster.
 */
const splitThresholdKeys = 10_000;

/**
 * Lists the levels in a range, page by page. The keys of a single level can fill a whole page, so each request skips the remaining keys of
 * the last level seen.
 */
async function listLevels(search: Search, { range, sharedBytes }: Part): Promise<CandidateList> {
  const candidates: Candidate[] = [];
  let rest: Range | undefined = range;
  while (rest !== undefined && candidates.length < candidatesMax) {
    const page = await fetchPage(search, rest);
    if (page === undefined) return { candidates, isComplete: false };
    candidates.push(...page.candidates);
    rest = page.rest;
    if (rest === undefined || page.count <= splitThresholdKeys) continue;
    const parts = splitRange(rest, sharedBytes).map((part) => ({ range: part, sharedBytes: sharedBytes + 1 }));
    const results = await Promise.all(parts.map((part) => listLevels(search, part)));
    candidates.push(...results.flatMap((result) => result.candidates));
    return { candidates, isComplete: results.every(({ isComplete }) => isComplete) };
  }
  return completeList(candidates);
}

/** Returns one page of candidates and the remaining range, or undefined on timeout. */
async function fetchPage({ raw, typedBytes, endMs }: Search, range: Range) {
  const timeoutMs = endMs - performance.now();
  if (timeoutMs <= 0) return undefined;
  const request = { ...range, keysOnly: true, serializable: true, limit: BigInt(candidatesMax) };
  const result = await raw.kv.range(request, { timeoutMs }).catch((error: unknown) => {
    if (errorText(error) !== deadlineText) throw error;
  });
  if (result === undefined) return undefined;
  const levels = result.kvs.map(({ key }) => keyLevel(key, typedBytes));
  const candidates = new Map(levels.flatMap(toCandidates).map((candidate) => [candidate.word, candidate]));
  const last = levels.at(-1);
  return {
    candidates: [...candidates.values()],
    count: Number(result.count),
    rest: result.more && last !== undefined ? { key: keyAfter(last), rangeEnd: range.rangeEnd } : undefined,
  };
}

/** Returns the first key that sorts after `last`. If `last` ends in a slash, also skips all keys with that prefix. */
function keyAfter(last: Uint8Array): Uint8Array {
  return last.at(-1) === slash ? prefixEnd(last) : keyBytesAfter(last);
}

const asciiMax = 0x7f;

/** Splits the range by the byte that follows the shared prefix. All non-ASCII bytes fall into the last part. */
function splitRange({ key, rangeEnd }: Range, sharedBytes: number): readonly Range[] {
  const shared = key.subarray(0, sharedBytes);
  const next = key[sharedBytes] ?? 0;
  const boundaries = Array.from({ length: Math.max(0, asciiMax - next) }, (_, at) => {
    return Buffer.concat([shared, Buffer.of(next + 1 + at)]);
  }).filter((boundary) => isOpenEnd(rangeEnd) || Buffer.compare(boundary, rangeEnd) < 0);
  return [key, ...boundaries].map((from, at) => ({ key: from, rangeEnd: boundaries[at] ?? rangeEnd }));
}

/** Time reserved for processing the results, in ms. It is subtracted from the time limit. */
const processingMs = 50;

/** Truncates the key after the first slash that follows the typed prefix. */
function keyLevel(key: Uint8Array, typedBytes: number): Uint8Array {
  const at = key.indexOf(slash, typedBytes);
  return at === -1 ? key : key.subarray(0, at + 1);
}

function completeList(candidates: readonly Candidate[]): CandidateList {
  return { candidates, isComplete: true };
}

type CandidateFetcher = (raw: RawClient, partial: string, time: TimeLimit) => Promise<CandidateList>;

const sources: Readonly<Record<Source, CandidateFetcher>> = {
  keys: nextLevel,
  members: async (raw, _, limit) => {
    const { members } = await raw.cluster.memberList({ linearizable: false }, limit);
    const candidates = members.map(({ ID, name, clientURLs }) => ({
      word: hexId(ID),
      note: [name, ...clientURLs].filter((part) => part !== "").join(" "),
    }));
    return completeList(candidates);
  },
  leases: async (raw, _, limit) => {
    const { leases } = await raw.lease.leaseLeases({}, limit);
    return completeList(leases.map(({ ID }) => ({ word: leaseId(ID), note: "" })));
  },
  certificates: async (raw, _, limit) => {
    const valid = (await raw.trust.trustStatus({}, limit)).certificates.filter(({ revoked }) => !revoked);
    return completeList(valid.map(({ serial, user }) => ({ word: serial, note: named(user)[0]?.word ?? "" })));
  },
  tokens: async (raw, _, limit) => {
    const { tokens } = await raw.trust.trustStatus({}, limit);
    return completeList(tokens.map(({ id, description }) => ({ word: id, note: named(description)[0]?.word ?? "" })));
  },
  roles: async (raw, _, limit) => completeList((await raw.auth.roleList({}, limit)).roles.flatMap(named)),
  users: async (raw, _, limit) => completeList((await raw.auth.userList({}, limit)).users.flatMap(named)),
};

function named(name: string): readonly Candidate[] {
  return toCandidates(byteTextToBytes(name));
}

/**
 * Returns a candidate only if the bytes are UTF-8 text without control characters. For example, inserting a line feed would make the shell
 * run the command.
 */
function toCandidates(bytes: Uint8Array): readonly Candidate[] {
  const word = Buffer.from(bytes).toString();
  const isText = word !== "" && !/\p{Cc}/u.test(word) && Buffer.compare(bytes, byteTextToBytes(word)) === 0;
  return isText ? [{ word, note: "" }] : [];
}
