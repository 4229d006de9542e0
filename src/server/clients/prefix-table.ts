/** The key prefixes with the highest recent cost, in a table of a fixed size. */
import type { PrefixUsage } from "../../../proto/gen/litecd/clients.js";
import { isOpenEnd, keyBytes, prefixInterval, topLevelPrefix } from "../../base/keys/keys.js";
import { type Access, shortKey } from "./request-summary.js";
import { periodAt, recentSeconds } from "./usage.js";

/** Maximum number of prefixes in one period. At this size, the cheaper half is dropped. */
const prefixesMax = 1024;
/** A key or a client is reported only if it certainly has this share of its prefix's cost. */
const standoutShareMin = 0.2;
/** After this many calls of a sender in one period, only a sample of its cheap ones is counted, because reading keys takes time. */
const sampling = { afterCalls: 200, costMsMax: 0.3, oneIn: 32 } as const;

interface Sender {
  readonly user: string;
  readonly address: string;
}

export interface PrefixCharge {
  readonly sender: Sender;
  /** 0 for the later parts of a long read. */
  readonly requests: number;
  readonly bytes: number;
  readonly costMs: number;
}

/** Finds the value with most of the weight in constant space (Boyer and Moore's majority vote). `lead` is at most that value's weight. */
class Majority<Value> {
  value: Value | undefined;
  lead = 0;

  vote(value: Value | undefined, weight: number): void {
    this.lead += value === this.value ? weight : -weight;
    if (this.lead >= 0) return;
    this.value = value;
    this.lead = -this.lead;
  }
}

class Entry {
  reads = 0;
  writes = 0;
  bytes = 0;
  costMs = 0;
  readonly key = new Majority<string>();
  readonly sender = new Majority<Sender>();

  merge(other: Entry): void {
    this.reads += other.reads;
    this.writes += other.writes;
    this.bytes += other.bytes;
    this.costMs += other.costMs;
    this.key.vote(other.key.value, other.key.lead);
    this.sender.vote(other.sender.value, other.sender.lead);
  }

  standout<Value>({ value, lead }: Majority<Value>): Value | undefined {
    return lead >= standoutShareMin * this.costMs ? value : undefined;
  }
}

type Entries = Map<string, Entry>;

export class PrefixTable {
  private period = 0;
  private current: Entries = new Map();
  private previous: Entries = new Map();
  /** State of a linear congruential generator. Counting every nth charge could miss a client that alternates with others. */
  private random = 1;

  /** Returns the factor by which to multiply a charge before {@link add}, or 0 if the charge is to be skipped. */
  sample(nowMs: number, costMs: number, senderCalls: number): number {
    this.advance(nowMs);
    if (senderCalls <= sampling.afterCalls || costMs > sampling.costMsMax) return 1;
    this.random = (Math.imul(this.random, 1_103_515_245) + 12_345) & 0x3fff_ffff;
    return this.random < 0x4000_0000 / sampling.oneIn ? sampling.oneIn : 0;
  }

  /** Divides a charge among the keys of a request, evenly unless they have a share. A range counts for the prefix that contains it. */
  add(accesses: readonly SharedAccess[], { sender, requests, bytes, costMs }: PrefixCharge): void {
    for (const access of accesses) {
      const { share = 1 / accesses.length } = access;
      const costEachMs = costMs * share;
      const key = shortKey(access.key);
      const entry = this.entry(containingPrefix(access));
      if (access.isWrite) entry.writes += requests;
      else entry.reads += requests;
      entry.bytes += bytes * share;
      entry.costMs += costEachMs;
      // The start of a range is no hot key, and often no key at all.
      entry.key.vote(access.rangeEnd.length === 0 ? key : undefined, costEachMs);
      entry.sender.vote(sender, costEachMs);
    }
  }

  /** Returns the costliest prefixes first. */
  report(nowMs: number, limit: number): PrefixUsage[] {
    this.advance(nowMs);
    const sums: Entries = new Map();
    for (const [prefix, entry] of [...this.previous, ...this.current]) {
      const sum = sums.get(prefix) ?? new Entry();
      sums.set(prefix, sum);
      sum.merge(entry);
    }
    const seconds = recentSeconds(nowMs);
    return costliest(sums, limit).map(([prefix, sum]) => ({
      prefix: keyBytes(prefix),
      reads: sum.reads / seconds,
      writes: sum.writes / seconds,
      bytes: sum.bytes / seconds,
      costMs: sum.costMs / seconds,
      key: keyBytes(sum.standout(sum.key) ?? ""),
      user: sum.standout(sum.sender)?.user ?? "",
      address: sum.standout(sum.sender)?.address ?? "",
    }));
  }

  private entry(prefix: string): Entry {
    const known = this.current.get(prefix);
    if (known !== undefined) return known;
    if (this.current.size >= prefixesMax) this.current = new Map(costliest(this.current, prefixesMax / 2));
    const entry = new Entry();
    this.current.set(prefix, entry);
    return entry;
  }

  private advance(nowMs: number): void {
    const period = periodAt(nowMs);
    if (period === this.period) return;
    this.previous = period === this.period + 1 ? this.current : new Map();
    this.current = new Map();
    this.period = period;
  }
}

type SharedAccess = Access & { readonly share?: number };

/** Returns the longest counted prefix that contains a key or a range. A NUL byte stands for all keys. */
function containingPrefix({ key, rangeEnd }: Access): string {
  let prefix = topLevelPrefix(shortKey(key));
  if (rangeEnd.length === 0) return prefix;
  const end = shortKey(rangeEnd);
  while (prefix !== "" && (isOpenEnd(rangeEnd) || end > (prefixInterval(prefix).end ?? end)))
    prefix = prefix.slice(0, prefix.slice(0, -1).lastIndexOf("/") + 1);
  return prefix || "\0";
}

/** Whether a range continues beyond the prefix of its first key, as the later pages of a scan do. */
export function spansPrefixes(range: Access): boolean {
  const prefix = containingPrefix(range);
  return prefix === "\0" || prefix !== topLevelPrefix(shortKey(range.key));
}

/** Further prefixes of one range count for all keys. */
const scannedPrefixesMax = 64;

/** The bytes that one range has read under each prefix. */
export class ScannedPrefixes {
  private readonly bytes = new Map<string, number>();
  private total = 0;

  add(key: Uint8Array, bytes: number): void {
    const own = topLevelPrefix(shortKey(key));
    const prefix = this.bytes.has(own) || this.bytes.size < scannedPrefixesMax ? own : "\0";
    this.bytes.set(prefix, (this.bytes.get(prefix) ?? 0) + bytes);
    this.total += bytes;
  }

  /** Returns undefined if the range has read nothing. */
  accesses(): readonly SharedAccess[] | undefined {
    if (this.total === 0) return undefined;
    return Array.from(this.bytes, ([prefix, bytes]) => {
      const key = keyBytes(prefix);
      return { key, rangeEnd: key, isWrite: false, share: bytes / this.total };
    });
  }
}

function costliest(entries: Entries, count: number): [prefix: string, entry: Entry][] {
  return [...entries].toSorted(([, a], [, b]) => b.costMs - a.costMs).slice(0, count);
}
