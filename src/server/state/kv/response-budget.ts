/** Limits the memory for the response to one transaction or delete. The budget never affects what a command changes, or whether it fails. */

import type { KeyValue } from "../../../../proto/gen/etcd/kv.js";
import type { RequestId } from "../types.js";
import { valueBytes } from "./key-value-codec.js";
import type { Scan } from "./scan-sql.js";

/** A process whose clients wait for the commands that it proposes, and the size limit of one response to a transaction or delete. */
export interface Responder extends Pick<RequestId, "origin" | "boot"> {
  readonly bytesMax: number;
}

/** The cost of a key-value pair in addition to its key and value. It exceeds the encoded size of the other fields. */
const pairOverheadBytes = 128;

export class ResponseBudget {
  #leftBytes: number;

  constructor(bytesMax: number) {
    this.#leftBytes = bytesMax;
  }

  /** Returns the budget for a response that no client waits for. It is exceeded from the start, so nothing is read for the response. */
  static none(): ResponseBudget {
    return new ResponseBudget(-1);
  }

  /** If true, the response is incomplete and must be discarded. */
  get isExceeded(): boolean {
    return this.#leftBytes < 0;
  }

  /** Makes a scan stop soon after it has used up the budget. Charging the result of a scan that stopped early always exceeds the budget. */
  bound(scan: Scan): Scan {
    const bytesMax = this.#leftBytes;
    if (bytesMax === Number.POSITIVE_INFINITY) return scan;
    const rowsMax = Math.floor(bytesMax / pairOverheadBytes) + 1;
    return { ...scan, bytesMax, rowsMax: scan.rowsMax < 0 ? rowsMax : Math.min(scan.rowsMax, rowsMax) };
  }

  /** Accounts for pairs that were loaded, and returns them. */
  charge(pairs: readonly KeyValue[]): readonly KeyValue[] {
    for (const pair of pairs) this.#leftBytes -= pair.key.length + valueBytes(pair) + pairOverheadBytes;
    return pairs;
  }
}
