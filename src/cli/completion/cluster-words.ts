/**
 * Completion candidates that come from the cluster: keys by prefix, members, leases, users and roles. Loaded on demand because it imports
 * the client.
 */
import { bytesOf, byteText } from "../../base/go.js";
import { hexId, leaseId } from "../../base/shown-numbers.js";
import { createClient, type EtcdClient, type RawClient } from "../../client/index.js";
import { type Connection, openConnection } from "../../explore/connection/connection.js";
import { needsAnswers } from "../../explore/connection/endpoints.js";
import { deadlineText, errorText } from "../../explore/error-text.js";
import { keyRange } from "../command-line/argument-checks.js";
import type { FlagValue, GlobalValues } from "../command-line/flags.js";
import { kept } from "../session/kept-connections.js";
import type { Candidate, Source } from "./word-kinds.js";

interface Question {
  readonly source: Source;
  /** The prefix that candidates must start with. */
  readonly partial: string;
  readonly values: GlobalValues;
  readonly given: ReadonlyMap<string, FlagValue>;
  readonly timeoutMs: number;
}

interface Answer {
  readonly candidates: readonly Candidate[];
  /** False if the search timed out before it was complete. */
  readonly isWhole: boolean;
}

/** Queries one member for candidates. Rejects if the request times out or fails. */
export async function askCluster(question: Question): Promise<Answer> {
  const { values, given, timeoutMs, source, partial } = question;
  const shell = kept();
  if (shell === undefined && needsAnswers(values)) return whole([]);
  const open = (): Promise<Connection> => {
    // The interactive shell may already have the password. Completion must never prompt for it.
    return needsAnswers(values)
      ? Promise.reject(new Error("not logged in: run any command to log in first"))
      : openConnection(values, given);
  };
  const connection = await (shell?.connection(values, open) ?? open());
  const { endpoints, options, address } = connection;
  const create = (): EtcdClient => createClient({ ...options, endpoints: endpoints.map(address) });
  if (shell !== undefined) return sources[source](shell.client(connection, create).raw, partial, { timeoutMs });
  await using client = create();
  return await sources[source](client.raw, partial, { timeoutMs });
}

/** More candidates than fit on a screen are not useful. */
const candidatesMax = 200;
const slash = 0x2f;

interface Time {
  readonly timeoutMs: number;
}

/** Lists keys up to the next slash, as a shell lists directories. On timeout, returns the candidates found so far. */
async function nextLevel(raw: RawClient, partial: string, { timeoutMs }: Time): Promise<Answer> {
  const typedBytes = bytesOf(partial).length;
  const search = { raw, typedBytes, endMs: performance.now() + timeoutMs - answerMs };
  const range = keyRange({ key: partial, prefix: true });
  const { candidates, isWhole } = await levelsIn(search, { range, sharedBytes: typedBytes });
  if (candidates.length === 0 && !isWhole) throw new Error(deadlineText);
  return { candidates: candidates.slice(0, candidatesMax), isWhole: isWhole || candidates.length >= candidatesMax };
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

/** The server counts every key in the range of a request. Above this many keys, splitting the range into more requests is faster. */
const countedMax = 10_000;

/** Lists the levels in a range, page by page. A single level can fill a whole page, so each request starts after the last level seen. */
async function levelsIn(search: Search, { range, sharedBytes }: Part): Promise<Answer> {
  const candidates: Candidate[] = [];
  let rest: Range | undefined = range;
  while (rest !== undefined && candidates.length < candidatesMax) {
    const page = await pageOf(search, rest);
    if (page === undefined) return { candidates, isWhole: false };
    candidates.push(...page.candidates);
    rest = page.rest;
    if (rest === undefined || page.count <= countedMax) continue;
    const parts = divided(rest, sharedBytes).map((part) => ({ range: part, sharedBytes: sharedBytes + 1 }));
    const answers = await Promise.all(parts.map((part) => levelsIn(search, part)));
    candidates.push(...answers.flatMap((answer) => answer.candidates));
    return { candidates, isWhole: answers.every(({ isWhole }) => isWhole) };
  }
  return whole(candidates);
}

/** Returns one page of candidates and the remaining range, or undefined on timeout. */
async function pageOf({ raw, typedBytes, endMs }: Search, range: Range) {
  const timeoutMs = endMs - performance.now();
  if (timeoutMs <= 0) return undefined;
  const request = { ...range, keysOnly: true, serializable: true, limit: BigInt(candidatesMax) };
  const answer = await raw.kv.range(request, { timeoutMs }).catch((error: unknown) => {
    if (errorText(error) !== deadlineText) throw error;
  });
  if (answer === undefined) return undefined;
  const levels = answer.kvs.map(({ key }) => levelOf(key, typedBytes));
  const candidates = new Map(levels.flatMap(typeable).map((candidate) => [candidate.word, candidate]));
  const last = levels.at(-1);
  return {
    candidates: [...candidates.values()],
    count: Number(answer.count),
    rest: answer.more && last !== undefined ? { key: behind(last), rangeEnd: range.rangeEnd } : undefined,
  };
}

/** Returns the first key that sorts after a level or a key. */
function behind(last: Uint8Array): Uint8Array {
  return last.at(-1) === slash
    ? keyRange({ key: byteText(last), prefix: true }).rangeEnd
    : Buffer.concat([last, Buffer.of(0)]);
}

const asciiMax = 0x7f;

/** Splits the range by the byte that follows the shared prefix. All non-ASCII bytes fall into the last part. */
function divided({ key, rangeEnd }: Range, sharedBytes: number): readonly Range[] {
  const shared = key.subarray(0, sharedBytes);
  const next = key[sharedBytes] ?? 0;
  const isEndless = Buffer.compare(rangeEnd, Buffer.of(0)) === 0;
  const borders = Array.from({ length: Math.max(0, asciiMax - next) }, (_, at) => {
    return Buffer.concat([shared, Buffer.of(next + 1 + at)]);
  }).filter((border) => isEndless || Buffer.compare(border, rangeEnd) < 0);
  return [key, ...borders].map((from, at) => ({ key: from, rangeEnd: borders[at] ?? rangeEnd }));
}

/** Part of the time limit that is reserved for processing the results. */
const answerMs = 50;

/** Truncates the key after the first slash that follows the typed prefix. */
function levelOf(key: Uint8Array, typedBytes: number): Uint8Array {
  const at = key.indexOf(slash, typedBytes);
  return at === -1 ? key : key.subarray(0, at + 1);
}

function whole(candidates: readonly Candidate[]): Answer {
  return { candidates, isWhole: true };
}

type Ask = (raw: RawClient, partial: string, time: Time) => Promise<Answer>;

const sources: Readonly<Record<Source, Ask>> = {
  keys: nextLevel,
  members: async (raw, _, limit) => {
    const { members } = await raw.cluster.memberList({ linearizable: false }, limit);
    const candidates = members.map(({ ID, name, clientURLs }) => ({
      word: hexId(ID),
      note: [name, ...clientURLs].filter((part) => part !== "").join(" "),
    }));
    return whole(candidates);
  },
  leases: async (raw, _, limit) => {
    const { leases } = await raw.lease.leaseLeases({}, limit);
    return whole(leases.map(({ ID }) => ({ word: leaseId(ID), note: "" })));
  },
  roles: async (raw, _, limit) => whole((await raw.auth.roleList({}, limit)).roles.flatMap(named)),
  users: async (raw, _, limit) => whole((await raw.auth.userList({}, limit)).users.flatMap(named)),
};

function named(name: string): readonly Candidate[] {
  return typeable(bytesOf(name));
}

/** Returns a candidate only if the bytes are UTF-8 text without control characters, which could end the command line. */
function typeable(bytes: Uint8Array): readonly Candidate[] {
  const word = Buffer.from(bytes).toString();
  const isText = word !== "" && !/\p{Cc}/u.test(word) && Buffer.compare(bytes, bytesOf(word)) === 0;
  return isText ? [{ word, note: "" }] : [];
}
