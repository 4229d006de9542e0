/** Extracts from a request what may appear in a view or a log: the method and the keys. Values, passwords and tokens never do. */
import {
  type AlarmRequest,
  AlarmRequest_AlarmAction,
  type RequestOp,
  type TxnRequest,
} from "../../../proto/gen/etcd/rpc.js";
import { noBytes } from "../../../proto/no-bytes.js";
import type { KeyRange } from "../../serving/grpc/accounts.js";

export interface Access extends KeyRange {
  readonly isWrite: boolean;
}

export interface MethodKind {
  readonly name: string;
  /** Whether the call can change the cluster. For transactions and alarms, it depends on the request. */
  readonly isWrite: boolean;
  /** Whether the call lasts as long as its client wants, so that it is never slow and a cancellation is no error. */
  readonly isOpenEnded: boolean;
  readonly isTxn: boolean;
  /** Whether the call sends several responses. */
  readonly isStream: boolean;
  /** The field of the request that holds a key. */
  readonly keyField: "key" | "name" | undefined;
}

/** Any other method is a write, so that a new one is in the access log by default. */
const reads =
  /^(?:Range.*|Txn|Watch|LeaseKeepAlive|LeaseTimeToLive|LeaseLeases|Alarm|Hash.*|Snapshot|Authenticate|Leader|Observe|Check|RevisionAt|Moments|KeyUsage|ClientLoad|.*(?:Status|Get|List))$/;
const openEnded = /^(?:Watch|LeaseKeepAlive|Snapshot|Lock|Campaign|Observe)$/;

export function methodKind(path: string): MethodKind {
  const name = path.slice(path.lastIndexOf("/") + 1);
  const hasKey = /^(?:Range|RangeStream|Put|DeleteRange|Unlock|Moments|KeyUsage)$/.test(name);
  const keyField = hasKey ? "key" : /^(?:Lock|Campaign|Leader|Observe)$/.test(name) ? "name" : undefined;
  const isOpenEnded = openEnded.test(name);
  const isStream = isOpenEnded || name === "RangeStream";
  return { name, isWrite: !reads.test(name), isOpenEnded, isTxn: name === "Txn", isStream, keyField };
}

/** The branches of a transaction to look at. */
export type Branch = "success" | "failure" | "both";

const none: readonly Access[] = [];
/** Further operations of nested transactions are left out. */
const accessesMax = 128;

/**
 * Returns the keys of a request, which is undefined if it could not be decoded. The casts are safe because the method's codec decoded it.
 */
export function accessesOf(method: MethodKind, request: unknown, branch: Branch): readonly Access[] {
  if (request === undefined) return none;
  if (method.keyField !== undefined) {
    const fields = request as Partial<KeyRange & { readonly name: Uint8Array }>;
    return [{ key: fields[method.keyField] ?? noBytes, rangeEnd: fields.rangeEnd ?? noBytes, isWrite: method.isWrite }];
  }
  if (method.name === "Proclaim" || method.name === "Resign") {
    const { leader } = request as { readonly leader?: { readonly key: Uint8Array } };
    return leader === undefined ? none : [{ key: leader.key, rangeEnd: noBytes, isWrite: true }];
  }
  if (!method.isTxn) return none;
  const txn = request as TxnRequest;
  const found: Access[] = [];
  visitOperations(branchOperations(txn, branch), (access) => found.push(access) < accessesMax);
  return found.length > 0
    ? found
    : txn.compare.slice(0, accessesMax).map(({ key, rangeEnd }) => ({ key, rangeEnd, isWrite: false }));
}

/** Whether a request contains an access that matches, in any branch and however many operations it has. */
export function hasAccess(method: MethodKind, request: unknown, matches: (access: Access) => boolean): boolean {
  if (!method.isTxn || request === undefined) return accessesOf(method, request, "both").some(matches);
  return !visitOperations(branchOperations(request as TxnRequest, "both"), (access) => !matches(access));
}

export function isWrite(method: MethodKind, request: unknown): boolean {
  if (method.name !== "Alarm") return method.isWrite || hasAccess(method, request, (access) => access.isWrite);
  return request !== undefined && (request as AlarmRequest).action !== AlarmRequest_AlarmAction.GET;
}

function branchOperations({ success, failure }: TxnRequest, branch: Branch): readonly RequestOp[] {
  return branch === "both" ? [...success, ...failure] : branch === "success" ? success : failure;
}

/** Stops and returns false as soon as `visit` does. Uses no recursion, because the request may not have been validated. */
function visitOperations(operations: readonly RequestOp[], visit: (access: Access) => boolean): boolean {
  const lists = [operations];
  for (const list of lists) {
    for (const { request } of list) {
      if (request === undefined) continue;
      if (request.$case === "requestTxn") {
        lists.push(request.value.success, request.value.failure);
        continue;
      }
      const rangeEnd = request.$case === "requestPut" ? noBytes : request.value.rangeEnd;
      if (!visit({ key: request.value.key, rangeEnd, isWrite: request.$case !== "requestRange" })) return false;
    }
  }
  return true;
}

/** Keys in views are cut to this length. */
const keyBytesMax = 256;

/** Returns the start of a key, as text with one character per byte. The result does not keep the request in memory. */
export function shortKey(key: Uint8Array): string {
  const bytes = Buffer.isBuffer(key) ? key : Buffer.from(key.buffer, key.byteOffset, key.length);
  return bytes.toString("latin1", 0, keyBytesMax);
}
