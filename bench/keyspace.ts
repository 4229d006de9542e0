/**
 * Generates Kubernetes-like keys under 5 000 prefixes, with consecutive keys under different prefixes, and gRPC calls for those keys. Each
 * message is encoded once, and only the key's digits are patched for each call.
 */
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  LeaseKeepAliveRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
} from "../proto/gen/etcd/rpc.js";
import type { Call } from "./connection.js";

export const prefixes = 5000;
const prefixDigits = 5;
const keyDigits = 9;

/** Returns key number `n`. */
export function nthKey(n: number): string {
  return `${nthPrefix(n % prefixes)}${String(n).padStart(keyDigits, "0")}`;
}

/** Returns prefix number `n`. */
export function nthPrefix(n: number): string {
  return `/registry/pods/ns-${String(n).padStart(prefixDigits, "0")}/pod-`;
}

/** A seeded PRNG, so that both sides of a comparison receive the same calls. */
export function randomNumbers(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (state + 0x6d2b79f5) | 0;
    let t = Math.imul(state ^ (state >>> 15), 1 | state);
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t;
    return Math.floor((((t ^ (t >>> 14)) >>> 0) / 2 ** 32) * below);
  };
}

/** Options of the call generators. */
export interface CallsOptions {
  /** Number of keys in the store. */
  readonly keys: number;
  readonly random: (below: number) => number;
}

/** gRPC's length prefix plus a response header with a revision. */
const emptyResponseBytesMin = 6;

/** A value, or the length of one that repeats a single letter. */
export type Value = Buffer | number;

function toBytes(value: Value): Buffer {
  return typeof value === "number" ? Buffer.alloc(value, "v") : value;
}

export function puts({ keys, random }: CallsOptions, content: Value): () => Call {
  const value = toBytes(content);
  const message = framed(PutRequest.encode(PutRequest.fromPartial({ key: Buffer.from(nthKey(0)), value })).finish());
  const key = new KeySlot(message, nthKey(0));
  const call = { path: "/etcdserverpb.KV/Put", message, responseBytesMin: emptyResponseBytesMin, writes: true };
  return () => {
    key.setKey(random(keys));
    return call;
  };
}

export function gets(
  { keys, random }: CallsOptions,
  { serializable, valueBytes }: { readonly serializable: boolean; readonly valueBytes: number },
): () => Call {
  const request = RangeRequest.fromPartial({ key: Buffer.from(nthKey(0)), serializable });
  const message = framed(RangeRequest.encode(request).finish());
  const key = new KeySlot(message, nthKey(0));
  const call = { path: "/etcdserverpb.KV/Range", message, responseBytesMin: valueBytes, writes: false };
  return () => {
    key.setKey(random(keys));
    return call;
  };
}

/** Range reads that each cover all keys of `count` adjacent prefixes. With `limit`, they return only the first page. */
export function ranges(
  { keys, random }: CallsOptions,
  { count, limit, valueBytes }: { readonly count: number; readonly limit?: number; readonly valueBytes: number },
): () => Call {
  const [from, to] = [nthPrefix(0), nthPrefix(1)];
  const request = RangeRequest.fromPartial({
    key: Buffer.from(from),
    rangeEnd: Buffer.from(to),
    limit: BigInt(limit ?? 0),
  });
  const message = framed(RangeRequest.encode(request).finish());
  const [first, end] = [new KeySlot(message, from), new KeySlot(message, to)];
  const pairs = Math.min(Math.floor(keys / prefixes) * count, limit ?? keys);
  const call = { path: "/etcdserverpb.KV/Range", message, responseBytesMin: pairs * valueBytes, writes: false };
  return () => {
    const start = random(prefixes - count + 1);
    first.prefix(start);
    end.prefix(start + count);
    return call;
  };
}

/** Compare-and-put transactions, as a Kubernetes API server sends them. The compare always succeeds. */
export function comparingPuts({ keys, random }: CallsOptions, valueBytes: number): () => Call {
  const key = Buffer.from(nthKey(0));
  const compare = {
    key,
    target: Compare_CompareTarget.VERSION,
    result: Compare_CompareResult.GREATER,
    targetUnion: { $case: "version" as const, value: 0n },
  };
  const value = Buffer.alloc(valueBytes, "v");
  const success = { request: { $case: "requestPut" as const, value: { key, value } } };
  const failure = { request: { $case: "requestRange" as const, value: { key } } };
  const request = TxnRequest.fromPartial({ compare: [compare], success: [success], failure: [failure] });
  const message = framed(TxnRequest.encode(request).finish());
  const compared = new KeySlot(message, nthKey(0));
  const written = new KeySlot(message, nthKey(0), compared.end);
  const read = new KeySlot(message, nthKey(0), written.end);
  const call = { path: "/etcdserverpb.KV/Txn", message, responseBytesMin: emptyResponseBytesMin, writes: true };
  return () => {
    const n = random(keys);
    for (const slot of [compared, written, read]) slot.setKey(n);
    return call;
  };
}

/** Mixes two generators: on average, `share` out of ten calls come from `first`. */
export function mixed(
  { random }: Pick<CallsOptions, "random">,
  { share, first, second }: { readonly share: number; readonly first: () => Call; readonly second: () => Call },
): () => Call {
  return () => (random(10) < share ? first() : second());
}

/** Transactions of `perTransaction` puts that write every key once. Consecutive puts use different prefixes. */
export function fillCalls(keys: number, perTransaction: number, content: Value): () => Call | undefined {
  if (keys % perTransaction !== 0)
    throw new Error(`${keys} keys is not a multiple of the transaction size ${perTransaction}`);
  const value = toBytes(content);
  const put = { request: { $case: "requestPut" as const, value: { key: Buffer.from(nthKey(0)), value } } };
  const success = Array.from({ length: perTransaction }, () => put);
  const message = framed(TxnRequest.encode(TxnRequest.fromPartial({ success })).finish());
  const slots: KeySlot[] = [];
  for (let n = 0; n < perTransaction; n++) slots.push(new KeySlot(message, nthKey(0), slots.at(-1)?.end));
  const call = { path: "/etcdserverpb.KV/Txn", message, responseBytesMin: emptyResponseBytesMin, writes: true };
  let written = 0;
  return () => {
    if (written === keys) return undefined;
    for (const slot of slots) slot.setKey(written++);
    return call;
  };
}

/** Lease renewals, each on its own stream, as if from many clients. */
export function renewals(lease: bigint): () => Call {
  const message = framed(LeaseKeepAliveRequest.encode({ ID: lease }).finish());
  const call = {
    path: "/etcdserverpb.Lease/LeaseKeepAlive",
    message,
    responseBytesMin: emptyResponseBytesMin,
    writes: false,
  };
  return () => call;
}

/** The position of a key or prefix in an encoded message, with methods to patch its digits. */
class KeySlot {
  readonly end: number;
  private readonly at: number;
  private readonly message: Buffer;

  constructor(message: Buffer, text: string, from = 0) {
    this.message = message;
    this.at = message.indexOf(text, from);
    if (this.at < 0) throw new Error(`the message does not contain ${text}`);
    this.end = this.at + text.length;
  }

  setKey(n: number): void {
    this.prefix(n % prefixes);
    this.digits(this.end - keyDigits, keyDigits, n);
  }

  prefix(n: number): void {
    this.digits(this.at + "/registry/pods/ns-".length, prefixDigits, n);
  }

  private digits(at: number, width: number, value: number): void {
    for (let slot = at + width - 1, rest = value; slot >= at; slot--) {
      this.message[slot] = 48 + (rest % 10);
      rest = Math.floor(rest / 10);
    }
  }
}

/** gRPC's length-prefixed message, uncompressed. */
export function framed(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}
