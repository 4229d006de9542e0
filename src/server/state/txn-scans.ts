/**
 * Limits the keys that a write transaction scans on every member. Its compares and deletes can cover the same range thousands of times, and
 * no member applies another entry in the meantime. The member that receives the request checks the limit before it proposes. A check during
 * apply would change the outcome of the entries that earlier releases have applied.
 */
import { type Compare, Compare_CompareTarget, type TxnRequest } from "../../../proto/gen/etcd/rpc.js";
import { status, WireError } from "../../../proto/status.js";
import type { KeyRange } from "./auth-types.js";
import { toKeyInterval } from "./range.js";
import type { StateSource } from "./state-tables.js";

/** A transaction within these numbers is never measured, because its cost is at most a few times that of one command on the same keys. */
const unmeasured = { ranges: 4, values: 128 } as const;

export interface ScanLimits {
  readonly keysMax: number;
  readonly valueBytesMax: number;
}

/** Each takes several seconds to apply. */
const scanLimits: ScanLimits = { keysMax: 4_000_000, valueBytesMax: 4 * 2 ** 30 };

interface Scans {
  /** The compares and deletes of more than one key. */
  readonly ranges: KeyRange[];
  /** The compares that load values. */
  readonly values: Compare[];
}

/** Collects the scans of both branches and of all nested transactions. */
function collectScans({ compare, success, failure }: TxnRequest, scans: Scans = { ranges: [], values: [] }): Scans {
  for (const condition of compare) {
    if (condition.rangeEnd.length > 0) scans.ranges.push(condition);
    if (condition.target === Compare_CompareTarget.VALUE) scans.values.push(condition);
  }
  for (const { request } of [...success, ...failure]) {
    if (request?.$case === "requestTxn") collectScans(request.value, scans);
    if (request?.$case === "requestDeleteRange" && request.value.rangeEnd.length > 0) scans.ranges.push(request.value);
  }
  return scans;
}

/** Whether a transaction needs {@link assertScansFit}. Reads no data. */
export function hasManyScans(request: TxnRequest): boolean {
  const { ranges, values } = collectScans(request);
  return ranges.length > unmeasured.ranges || values.length > unmeasured.values;
}

/** Throws WireError TxnScansTooMuch. Deleted keys count until they are compacted, because a scan has to skip them. */
export function assertScansFit(
  { tables: { scanner } }: StateSource,
  request: TxnRequest,
  limits: ScanLimits = scanLimits,
): void {
  const { ranges, values } = collectScans(request);
  let [keysLeft, bytesLeft] = [limits.keysMax, limits.valueBytesMax];
  for (const range of ranges) {
    keysLeft -= scanner.countUpTo(toKeyInterval(range), keysLeft + 1);
    if (keysLeft < 0) throw new WireError(status.TxnScansTooMuch);
  }
  for (const condition of values) {
    bytesLeft -= scanner.bytes(toKeyInterval(condition), undefined);
    if (bytesLeft < 0) throw new WireError(status.TxnScansTooMuch);
  }
}
