/** Generates seeded random requests. The key space is tiny so that the requests interact. */

import type {
  Compare,
  DeepPartial,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
  WatchCreateRequest,
} from "../../proto/gen/etcd/rpc.js";
import { bytes, compare, deleteOp, type Op, putOp, rangeOp, txnOp } from "./message-builders.js";

const KEYS = ["a", "ab", "b", "c", "ca", "d", "e"];
const VALUES = ["", "1", "2", "22", "3"];
const LEASES = [0n, 0n, 0n, 11n, 12n, 13n];

/** A small seeded PRNG (linear congruential with xorshift mixing), good enough for generating test cases. */
export class Prng {
  #state: number;

  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  /** Returns an integer in [0, count). */
  below(count: number): number {
    this.#state = (Math.imul(this.#state ^ (this.#state >>> 15), 0x2c1b3c6d) + 0x297a2d39) >>> 0;
    const mixed = Math.imul(this.#state ^ (this.#state >>> 12), 0x2545f491) >>> 0;
    return ((mixed ^ (mixed >>> 17)) >>> 0) % count;
  }

  pick<T>(choices: readonly T[]): T {
    const choice = choices[this.below(choices.length)];
    if (choice === undefined) throw new Error("nothing to pick from");
    return choice;
  }

  /** Returns true with probability 1/`count`. */
  oneIn(count: number): boolean {
    return this.below(count) === 0;
  }
}

function interval(random: Prng): { key: Buffer; rangeEnd: Buffer } {
  const key = bytes(random.pick(KEYS));
  const rangeEnd = random.oneIn(2) ? Buffer.alloc(0) : bytes(random.pick([...KEYS, "z"]));
  return { key, rangeEnd };
}

export function randomRange(random: Prng, revision: number): DeepPartial<RangeRequest> {
  const near = () => BigInt(Math.max(0, revision - random.below(30)));
  return {
    ...interval(random),
    limit: random.pick([0, 0, 1, 2, 3]),
    revision: random.pick([0n, 0n, 0n, near(), near(), BigInt(revision + random.below(3))]),
    sortOrder: random.pick([0, 0, 1, 2] as const),
    sortTarget: random.pick([0, 0, 1, 2, 3, 4] as const),
    serializable: random.oneIn(3),
    keysOnly: random.oneIn(5),
    countOnly: random.oneIn(6),
    minModRevision: random.oneIn(6) ? near() : 0n,
    maxModRevision: random.oneIn(6) ? near() : 0n,
    minCreateRevision: random.oneIn(6) ? near() : 0n,
    maxCreateRevision: random.oneIn(6) ? near() : 0n,
  };
}

export function randomPut(random: Prng): DeepPartial<PutRequest> & { key: Buffer } {
  const ignoreValue = random.oneIn(6);
  const ignoreLease = random.oneIn(6);
  return {
    key: bytes(random.pick(KEYS)),
    value: ignoreValue && !random.oneIn(8) ? Buffer.alloc(0) : bytes(random.pick(VALUES)),
    lease: ignoreLease && !random.oneIn(8) ? 0n : random.pick([...LEASES, ...(random.oneIn(5) ? [99n] : [])]),
    prevKv: random.oneIn(2),
    ignoreValue,
    ignoreLease,
  };
}

export function randomDelete(random: Prng): DeepPartial<DeleteRangeRequest> & { key: Buffer } {
  return { ...interval(random), prevKv: random.oneIn(2) };
}

function randomCompare(random: Prng, revision: number): DeepPartial<Compare> {
  const { key, rangeEnd } = interval(random);
  const make = compare(key, random.oneIn(4) ? rangeEnd : Buffer.alloc(0));
  const sign = random.pick(["=", "!=", "<", ">"] as const);
  const near = BigInt(Math.max(0, revision - random.below(10)));
  switch (random.below(5)) {
    case 0:
      return make.version(sign, BigInt(random.below(3)));
    case 1:
      return make.create(sign, random.pick([0n, near]));
    case 2:
      return make.mod(sign, random.pick([0n, near]));
    case 3:
      return make.lease(sign, random.pick(LEASES));
    case 4:
      return make.value(sign, random.pick(VALUES));
  }
  throw new Error("unreachable: there are only five compare targets");
}

function randomOp(random: Prng, revision: number, depth: number): Op {
  const roll = random.below(depth > 0 ? 8 : 7);
  if (roll < 3) {
    const { key, ...rest } = randomPut(random);
    return putOp(key, "", rest);
  }
  if (roll < 5) return rangeOp(Buffer.alloc(0), randomRange(random, random.oneIn(4) ? revision : 0));
  if (roll < 7) {
    const { key, ...rest } = randomDelete(random);
    return deleteOp(key, rest);
  }
  return txnOp(randomTxn(random, revision, depth - 1));
}

/** Returns a txn with a few compares and ops, nested up to `depth` more levels. */
export function randomTxn(random: Prng, revision: number, depth = 2): DeepPartial<TxnRequest> {
  const several = <T>(count: number, make: () => T): T[] => Array.from({ length: random.below(count) }, make);
  return {
    compare: several(3, () => randomCompare(random, revision)),
    success: several(4, () => randomOp(random, revision, depth)),
    failure: several(3, () => randomOp(random, revision, depth)),
  };
}

/** Returns a watch request. Its range is never empty, since the server would reject that. */
export function randomWatch(random: Prng): DeepPartial<WatchCreateRequest> {
  const { key, rangeEnd } = interval(random);
  const isEmpty = rangeEnd.length > 0 && Buffer.compare(key, rangeEnd) >= 0;
  return {
    key,
    rangeEnd: isEmpty ? Buffer.from([0]) : rangeEnd,
    prevKv: random.oneIn(2),
    filters: random.pick([[], [], [0], [1]] as const).slice(),
    startRevision: random.pick([0n, 0n, 30n]),
  };
}
