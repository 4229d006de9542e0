/**
 * Splits a scan with a limit into windows, which are consecutive intervals with a bounded number of recent keys. Otherwise the scan would
 * have to read both the key index and the recent changes until each alone has enough live keys, however far past the result that is.
 */
import { keyBytesAfter } from "../../../base/keys/keys.js";
import type { Interval, OverlayEnd } from "../index/view.js";
import type { Scan } from "./scan-sql.js";

/** A smaller window costs more than it can save. */
const windowKeysMin = 64;

type KeySpan = Exclude<Interval, { readonly kind: "one" }>;

interface WindowReader<Overlay, Row> {
  /** Returns the overlay of the first `visitsMax` recent keys. If the scan's order cannot be split, the overlay must be complete. */
  overlay(scan: Scan, visitsMax: number): Overlay;
  /** Runs a scan of the window that the overlay covers. */
  read(scan: Scan, overlay: Overlay): readonly Row[];
  /** Returns the size that counts towards {@link Scan.bytesMax}. */
  bytes(row: Row): number;
}

export function scanInWindows<Overlay extends OverlayEnd, Row>(
  scan: Scan,
  reader: WindowReader<Overlay, Row>,
): readonly Row[] {
  const { rowsMax, bytesMax = Number.POSITIVE_INFINITY, order } = scan;
  let found: readonly Row[] = [];
  let [rest, bytes] = [scan, 0];
  for (let keys = Math.max(Math.ceil(rowsMax / 4), windowKeysMin); ; keys *= 2) {
    const overlay = reader.overlay(rest, keys);
    if (overlay.lastKey === undefined || rest.interval.kind === "one") {
      return concat(found, reader.read(rest, overlay));
    }
    const [interval, next] = splitAfter(rest.interval, overlay.lastKey, order === "keyDescending");
    const rows = reader.read({ ...rest, interval }, overlay);
    found = concat(found, rows);
    if (found.length >= rowsMax) return found;
    for (const row of rows) {
      if (bytes >= bytesMax) return found;
      bytes += reader.bytes(row);
    }
    rest = { ...scan, interval: next, rowsMax: rowsMax - found.length, bytesMax: bytesMax - bytes };
  }
}

function concat<Row>(first: readonly Row[], second: readonly Row[]): readonly Row[] {
  return first.length === 0 ? second : first.concat(second);
}

/** Returns the two parts of an interval in the order of the scan. The first part ends with `key`. */
function splitAfter(interval: KeySpan, key: Uint8Array, descends: boolean): readonly [KeySpan, KeySpan] {
  const cut = descends ? key : keyBytesAfter(key);
  const below: KeySpan = { kind: "between", from: interval.from, to: cut };
  const above: KeySpan = { ...interval, from: cut };
  return descends ? [above, below] : [below, above];
}
