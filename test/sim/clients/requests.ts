/** Generates random requests for the simulated clients. Every write carries a unique tag. */
import type * as rpc from "../../../proto/gen/etcd/rpc.js";
import { Compare_CompareResult as Result, Compare_CompareTarget as Target } from "../../../proto/gen/etcd/rpc.js";
import { compressedBytesMin } from "../../../src/server/state/kv/compression.js";
import type { RandomStream } from "../world/random.js";

const bytes = (text: string): Uint8Array => Buffer.from(text, "latin1");
const none = new Uint8Array(0);

/** A key that is written first and never deleted, so that a value compare on it always finds a value. */
export const anchorKey = "anchor";

export interface RequestContext {
  readonly random: RandomStream;
  readonly keyCount: number;
  /** Unique for each request. */
  readonly tag: string;
  /** A revision that exists. */
  readonly revision: number;
  /** Leases that exist or once existed. */
  readonly leases: readonly bigint[];
  /** Whether some values are large enough to be compressed. */
  readonly hasLargeValues: boolean;
}

/** An upper bound on the size of a value. */
export const valueBytesMax = compressedBytesMin + 100;

function drawValue({ random, hasLargeValues }: RequestContext, tag: string): string {
  return hasLargeValues && random.chance(0.4) ? tag.padEnd(valueBytesMax - random.below(110), ` ${tag}`) : tag;
}

export function drawKey({ random, keyCount }: Pick<RequestContext, "random" | "keyCount">): string {
  return `k${String(random.below(keyCount)).padStart(2, "0")}`;
}

export function putRequest(key: string, value: string, more: Partial<rpc.PutRequest> = {}): rpc.PutRequest {
  const rest = { lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false, ...more };
  return { key: bytes(key), value: bytes(value), ...rest };
}

export function drawPut(requestContext: RequestContext): rpc.PutRequest {
  const { random, leases, tag } = requestContext;
  const lease = leases.length > 0 && random.chance(0.15) ? random.pick(leases) : 0n;
  const ignoreLease = lease === 0n && random.chance(0.05);
  return putRequest(drawKey(requestContext), drawValue(requestContext, tag), {
    lease,
    ignoreLease,
    prevKv: random.chance(0.3),
  });
}

/** Deletes one key, or sometimes a range. The tag is appended to the range end, where it matches no additional keys. */
export function drawDelete(requestContext: RequestContext): rpc.DeleteRangeRequest {
  const { random, tag } = requestContext;
  const key = drawKey(requestContext);
  const rangeEnd = random.chance(0.2) ? `${drawKey(requestContext)}~${tag}` : `${key}\0${tag}`;
  return { key: bytes(key), rangeEnd: bytes(rangeEnd), prevKv: random.chance(0.3) };
}

export function rangeRequest(key: string, more: Partial<rpc.RangeRequest> = {}): rpc.RangeRequest {
  return {
    key: bytes(key),
    rangeEnd: none,
    limit: 0n,
    revision: 0n,
    sortOrder: 0,
    sortTarget: 0,
    serializable: false,
    keysOnly: false,
    countOnly: false,
    minModRevision: 0n,
    maxModRevision: 0n,
    minCreateRevision: 0n,
    maxCreateRevision: 0n,
    ...more,
  };
}

export function drawRange(requestContext: RequestContext): rpc.RangeRequest {
  const { random, revision } = requestContext;
  const serializable = random.chance(0.2);
  const old = random.chance(0.1) ? BigInt(Math.max(1, revision - random.below(20))) : 0n;
  if (random.chance(0.6)) return rangeRequest(drawKey(requestContext), { serializable, revision: old });
  const sortOrder = random.below(3) as rpc.RangeRequest_SortOrder;
  const wide: Partial<rpc.RangeRequest> = {
    rangeEnd: bytes(random.chance(0.5) ? "\0" : `${drawKey(requestContext)}~`),
    limit: random.chance(0.3) ? BigInt(random.between(1, 5)) : 0n,
    sortOrder,
    sortTarget: (sortOrder === 0 ? 0 : random.below(5)) as rpc.RangeRequest_SortTarget,
    countOnly: random.chance(0.1),
    maxModRevision: random.chance(0.1) ? BigInt(Math.max(1, revision - random.below(20))) : 0n,
    minCreateRevision: random.chance(0.1) ? BigInt(Math.max(1, revision - random.below(50))) : 0n,
  };
  return rangeRequest(drawKey(requestContext), { serializable, revision: old, ...wide });
}

/** Returns a transaction whose first compare is always true and carries the tag. Any other compare selects the branch. */
export function drawTxn(requestContext: RequestContext): rpc.TxnRequest {
  const { random, tag, keyCount } = requestContext;
  const keys = random.shuffled(Array.from({ length: keyCount }, (_, at) => `k${String(at).padStart(2, "0")}`));
  const named: rpc.Compare = {
    result: Result.NOT_EQUAL,
    target: Target.VALUE,
    key: bytes(anchorKey),
    rangeEnd: none,
    targetUnion: { $case: "value", value: bytes(tag) },
  };
  const compare = random.chance(0.7) ? [named, drawCompare(requestContext)] : [named];
  const success = drawSteps(requestContext, keys, `${tag}s`);
  const failure = random.chance(0.5) ? drawSteps(requestContext, keys, `${tag}f`) : [];
  return { compare, success, failure };
}

function drawCompare(requestContext: RequestContext): rpc.Compare {
  const { random, revision } = requestContext;
  const key = bytes(drawKey(requestContext));
  const result = random.pick([Result.EQUAL, Result.GREATER, Result.LESS, Result.NOT_EQUAL]);
  const head = { result, key, rangeEnd: none };
  if (random.chance(0.4)) {
    return { ...head, target: Target.CREATE, targetUnion: { $case: "createRevision", value: 0n } };
  }
  if (random.chance(0.4)) {
    return { ...head, target: Target.VERSION, targetUnion: { $case: "version", value: BigInt(random.below(4)) } };
  }
  const value = BigInt(Math.max(0, revision - random.below(10)));
  return { ...head, target: Target.MOD, targetUnion: { $case: "modRevision", value } };
}

/** Returns one to four operations on distinct keys, sometimes including a nested transaction. */
function drawSteps(requestContext: RequestContext, keys: readonly string[], tag: string): rpc.RequestOp[] {
  const { random } = requestContext;
  const steps: rpc.RequestOp[] = [];
  const count = random.between(1, Math.min(4, keys.length));
  for (let at = 0; at < count; at += 1) {
    const key = keys[at] ?? "k00";
    // The first operation is always a put, because a read-only transaction would bypass the log.
    const draw = random.below(10);
    if (at === 0 || draw < 4) {
      steps.push({
        request: {
          $case: "requestPut",
          value: putRequest(key, drawValue(requestContext, `${tag}${at}`), { prevKv: random.chance(0.3) }),
        },
      });
    } else if (draw < 7) {
      const value = { key: bytes(key), rangeEnd: none, prevKv: random.chance(0.5) };
      steps.push({ request: { $case: "requestDeleteRange", value } });
    } else if (draw < 9) {
      steps.push({
        request: {
          $case: "requestRange",
          value: rangeRequest(key, { rangeEnd: random.chance(0.5) ? bytes("\0") : none }),
        },
      });
    } else {
      steps.push({ request: { $case: "requestTxn", value: innerTxn(requestContext, key, `${tag}${at}`) } });
    }
  }
  return steps;
}

function innerTxn(requestContext: RequestContext, key: string, tag: string): rpc.TxnRequest {
  const put: rpc.RequestOp = {
    request: { $case: "requestPut", value: putRequest(key, drawValue(requestContext, `${tag}i`)) },
  };
  const range: rpc.RequestOp = { request: { $case: "requestRange", value: rangeRequest(drawKey(requestContext)) } };
  return { compare: [drawCompare(requestContext)], success: [put, range], failure: [range] };
}

/** Returns a read-only transaction, which bypasses the log. */
export function drawReadTxn(requestContext: RequestContext): rpc.TxnRequest {
  const read = (): rpc.RequestOp => ({
    request: { $case: "requestRange", value: rangeRequest(drawKey(requestContext)) },
  });
  return { compare: [drawCompare(requestContext)], success: [read(), read()], failure: [read()] };
}
