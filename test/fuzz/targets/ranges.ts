/** Fuzzes key range arithmetic: permissions, watches, reads and the CLI must agree on which keys a range contains. */

import { byteText } from "../../../src/base/go/go-formats.js";
import { IntervalTree } from "../../../src/base/keys/interval-tree.js";
import * as watch from "../../../src/base/keys/keys.js";
import { keyRange } from "../../../src/cli/command-line/argument-checks.js";
import type { KeyRange } from "../../../src/server/state/auth/auth-types.js";
import { KeySet } from "../../../src/server/state/auth/permissions.js";
import { contains as readContains, toKeyInterval as readInterval } from "../../../src/server/state/kv/range.js";
import { must, type Target } from "../target.js";

/** Every key is checked against every range, so more keys only slow the run down. */
const keysMax = 24;

/** Parses keys and range ends, each prefixed with a length byte. Lengths are 0 to 3, so that most ranges overlap. */
function parseKeys(input: Uint8Array): readonly Uint8Array[] {
  const boundaries: Uint8Array[] = [];
  for (let at = 0; at < input.length && boundaries.length < keysMax; ) {
    const length = (input[at] ?? 0) % 4;
    boundaries.push(input.subarray(at + 1, at + 1 + length));
    at += 1 + length;
  }
  return boundaries;
}

function toRanges(boundaries: readonly Uint8Array[]): readonly KeyRange[] {
  return Array.from({ length: boundaries.length >> 1 }, (_, at) => ({
    key: boundaries[2 * at] ?? new Uint8Array(),
    rangeEnd: boundaries[2 * at + 1] ?? new Uint8Array(),
  }));
}

export const ranges: Target = {
  name: "ranges",
  seeds: [
    Buffer.of(1, 0x61, 1, 0x63, 1, 0x62, 1, 0x64, 1, 0x61, 1, 0x64),
    Buffer.of(1, 0x61, 1, 0, 1, 0x62, 0, 1, 0xff, 1, 0),
    Buffer.of(2, 0xff, 0xff, 0, 1, 0x61, 2, 0x61, 0, 1, 0x61, 1, 0x62),
  ],
  run: (input) => {
    const boundaries = parseKeys(input);
    const [requested, ...granted] = toRanges(boundaries);
    if (requested !== undefined) checkPermissionCoverage(granted, requested);
    for (const range of toRanges(boundaries)) for (const key of boundaries) checkSameKeys(range, key);
    for (const prefix of boundaries) for (const key of boundaries) checkPrefix(prefix, key);
    checkIntervalTree(toRanges(boundaries), boundaries);
  },
};

function rangeContains(range: KeyRange, key: Uint8Array): boolean {
  return readContains(readInterval(range), key);
}

/**
 * Model: a range is covered if it is not empty and has no gap. A gap can only begin at the range's start or at the end of a granted range.
 */
function checkPermissionCoverage(granted: readonly KeyRange[], requested: KeyRange): void {
  const after = granted.map(({ key, rangeEnd }) =>
    rangeEnd.length === 0 ? Buffer.concat([key, Buffer.alloc(1)]) : rangeEnd,
  );
  const candidates = [requested.key, ...after].filter((key) => rangeContains(requested, key));
  const isEmpty = !rangeContains(requested, requested.key);
  const expected = !isEmpty && candidates.every((key) => granted.some((range) => rangeContains(range, key)));
  must(new KeySet(granted).covers(requested) === expected, `the permission check returns ${expected}`);
}

function checkSameKeys(range: KeyRange, key: Uint8Array): void {
  const interval = watch.rangeToInterval(range.key, range.rangeEnd);
  must(
    watch.contains(interval, watch.keyText(key)) === rangeContains(range, key),
    "a watch and a read match the same keys",
  );
  must(
    new KeySet([range]).covers({ key, rangeEnd: new Uint8Array() }) === rangeContains(range, key),
    "a permission and a read match the same keys",
  );
}

function checkPrefix(prefix: Uint8Array, key: Uint8Array): void {
  const begins = Buffer.compare(key.subarray(0, prefix.length), prefix) === 0;
  const ends = [watch.prefixEnd(prefix), keyRange({ key: byteText(prefix), prefix: true }).rangeEnd];
  for (const rangeEnd of ends)
    must(
      rangeContains({ key: prefix, rangeEnd }, key) === begins,
      "a prefix range contains exactly the keys with that prefix",
    );
}

function checkIntervalTree(list: readonly KeyRange[], keys: readonly Uint8Array[]): void {
  const tree = new IntervalTree<number>();
  const inside = new Map<string, { readonly interval: watch.Interval; readonly index: number }>();
  for (const [index, { key, rangeEnd }] of list.entries()) {
    const interval = watch.rangeToInterval(key, rangeEnd);
    const name = JSON.stringify([interval.start, interval.end]);
    // A repeated interval is deleted, so that deletions are as common as insertions.
    if (inside.delete(name)) tree.delete(interval);
    else {
      tree.insert(interval, index);
      inside.set(name, { interval, index });
    }
  }
  for (const key of keys.map(watch.keyText)) {
    const hit: number[] = [];
    tree.forEachContaining(key, (index) => hit.push(index));
    const expected = [...inside.values()].filter(({ interval }) => watch.contains(interval, key));
    must(
      hit.length === expected.length && expected.every(({ index }) => hit.includes(index)),
      "the tree finds every interval that contains the key",
    );
    must(tree.holds(key) === hit.length > 0, "the tree reports whether any interval contains the key");
  }
}
