/**
 * Splits a scan with a limit into windows, which are consecutive intervals with a bounded number of recent keys. Otherwise the scan would
 * have to read both the key index and the recent changes until each alone has enough live keys, however far past the result that is.
 */

import type { Interval, OverlayOptions, RecentView } from "./recent/view.js";
import type { Scan } from "./scan-sql.js";

/** A smaller window costs more than it can save. */
const windowKeysMin = 64;

type KeySpan = Exclude<Interval, { readonly kind: "one" }>;

interface WindowReader<Row> {
  /** Runs a scan of one window. */
  read(scan: Scan): readonly Row[];
  /** Returns the size that counts towards {@link Scan.bytesMax}. */
  bytes(row: Row): number;
}

/** `options` are those of the whole scan's overlay. */
export function scanInWindows<Row>(
  scan: Scan,
  { recent, options }: { readonly recent: RecentView; readonly options: OverlayOptions },
  reader: WindowReader<Row>,
): readonly Row[] {
  const { rowsMax, bytesMax = Number.POSITIVE_INFINITY } = scan;
  if (recent.isEmpty || options.keysMax <= 0 || scan.interval.kind === "one") return reader.read(scan);
  let found: readonly Row[] = [];
  let [rest, bytes]: [KeySpan, number] = [scan.interval, 0];
  for (let keys = Math.max(Math.ceil(rowsMax / 4), Math.min(rowsMax, windowKeysMin)); ; keys *= 2) {
    const cut = recent.keyAfter(rest, { ...options, keysMax: keys });
    const [interval, next] = cut === undefined ? [rest] : split(rest, cut, options.descends === true);
    const rows = reader.read({ ...scan, interval, rowsMax: rowsMax - found.length, bytesMax: bytesMax - bytes });
    found = found.length === 0 ? rows : found.concat(rows);
    if (next === undefined || found.length >= rowsMax) return found;
    for (const row of rows) {
      if (bytes >= bytesMax) return found;
      bytes += reader.bytes(row);
    }
    rest = next;
  }
}

/** Returns the two parts of an interval in the order of the scan. `cut` is a key in the interval. */
function split(interval: KeySpan, cut: Uint8Array, descends: boolean): readonly [KeySpan, KeySpan] {
  const below: KeySpan = { kind: "between", from: interval.from, to: cut };
  const above: KeySpan = { ...interval, from: cut };
  return descends ? [above, below] : [below, above];
}
