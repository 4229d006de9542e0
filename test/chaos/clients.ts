/** Key-value clients of the chaos run. Each sends one request at a time and records requests and responses. */
import { setTimeout as delay } from "node:timers/promises";
import type { KeyValue } from "../../proto/gen/etcd/kv.js";
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  RangeRequest,
  type RequestOp,
  type ResponseOp,
} from "../../proto/gen/etcd/rpc.js";
import { isEtcdError } from "../../src/client/index.js";
import {
  type Operation,
  type Request,
  type Response,
  type Result,
  type Step,
  writes,
} from "../checkers/wing-gong-model.js";
import type { KeyState } from "../crash/history.js";
import type { SeededRandom } from "../crash/plan.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";

/** Prefix of the keys that only these clients write. */
export const ownPrefix = "chaos/";
const keyCount = 10;
const callTimeoutMs = 2_000;

/** A serializable read, or a read at an explicit revision. */
export interface SerializableRead {
  readonly member: string;
  readonly key: string;
  /** The revision at which the result must be correct. */
  readonly revision: number;
  readonly found: KeyState | undefined;
}

/** State shared by all clients: the recorded operations and the stop flag. */
export interface RunState {
  readonly operations: Operation[];
  /** Writes that the SDK reported as not applied. */
  readonly notApplied: Request[];
  readonly serializableReads: SerializableRead[];
  stopped: boolean;
}

/** A client's connection to the cluster. */
export interface Connection {
  /** Names the members that it connects to, for the report. */
  readonly name: string;
  perform(request: Request): Promise<Response>;
  /** Reconnects after a failure, which is faster than waiting for the old connection's backoff. */
  reconnect(): void;
  close(): Promise<void> | void;
}

interface ClientOptions {
  readonly name: string;
  readonly dice: SeededRandom;
  readonly connection: Connection;
  readonly runState: RunState;
}

/** Sends random requests until `runState.stopped` is set. */
export async function runKvClient({ name, dice, connection, runState }: ClientOptions): Promise<void> {
  const requests = new RequestGenerator(name, dice);
  while (!runState.stopped) {
    const request = requests.next();
    const calledAt = performance.now();
    try {
      const response = await connection.perform(request);
      runState.operations.push({ client: name, calledAt, returnedAt: performance.now(), request, response });
      requests.learn(response);
    } catch (error) {
      if (!isRpcError(error)) throw error;
      if (isEtcdError(error) && error.outcome === "not-applied") runState.notApplied.push(request);
      else if (writes(request)) runState.operations.push({ client: name, calledAt, returnedAt: Infinity, request });
      connection.reconnect();
      await delay(20 + dice.below(80));
    }
    await delay(5 + dice.below(15));
  }
  await connection.close();
}

/** True for server and network errors. Any other error is a bug in the test. */
function isRpcError(error: unknown): boolean {
  return error instanceof Error && "code" in error;
}

/** Sends serializable reads of single keys, at current and past revisions, until `runState.stopped` is set. */
export async function runSerializableReader(
  connection: RawConnection,
  { dice, runState }: { dice: SeededRandom; runState: RunState },
): Promise<void> {
  let newest = 1;
  while (!runState.stopped) {
    const key = `${ownPrefix}k${dice.below(keyCount)}`;
    const revision = dice.below(2) === 0 ? 0 : Math.max(1, newest - dice.below(50));
    try {
      const read = await connection.readSerializable(key, revision);
      newest = Math.max(newest, read.revision);
      runState.serializableReads.push(read);
    } catch (error) {
      // Reads at a compacted revision, or at one that this member has not reached yet, are expected to fail.
      if (!isRpcError(error)) throw error;
      connection.reconnect();
      await delay(50);
    }
    await delay(10 + dice.below(40));
  }
  connection.close();
}

/** Generates one client's random requests. Tracks each key's last seen revision for compare-and-swap. */
class RequestGenerator {
  readonly #name: string;
  readonly #dice: SeededRandom;
  readonly #seen = new Map<string, number>();
  #sequence = 0;

  constructor(name: string, dice: SeededRandom) {
    this.#name = name;
    this.#dice = dice;
  }

  next(): Request {
    const [key, other] = this.#twoKeys();
    const draw = this.#dice.below(100);
    if (draw < 32) return { steps: [this.#put(key)] };
    if (draw < 60) return { steps: [{ kind: "get", key }] };
    if (draw < 72) return { steps: [{ kind: "list", prefix: ownPrefix }] };
    if (draw < 78) return { steps: [{ kind: "delete", key }] };
    if (draw < 84) return { steps: [this.#put(key), this.#put(other)] };
    if (draw < 88) return { steps: [this.#put(key), { kind: "delete", key: other }] };
    const guards = [{ key, modRevision: this.#seen.get(key) ?? 0 }];
    return { guards, steps: [this.#put(key)], otherwise: [{ kind: "get", key }] };
  }

  /** Records the mod revisions in a response. */
  learn({ results }: Response): void {
    for (const result of results) {
      if (result.kind !== "list") continue;
      this.#seen.clear();
      for (const [key, { modRevision }] of result.found) this.#seen.set(key, modRevision);
    }
  }

  #put(key: string): Step {
    return { kind: "put", key, value: `${this.#name}-${++this.#sequence}` };
  }

  #twoKeys(): [string, string] {
    const first = this.#dice.below(keyCount);
    const second = (first + 1 + this.#dice.below(keyCount - 1)) % keyCount;
    return [`${ownPrefix}k${first}`, `${ownPrefix}k${second}`];
  }
}

/** A connection to one member through the raw gRPC client. */
export class RawConnection implements Connection {
  readonly name: string;
  readonly #endpoint: string;
  #client: RawClient;

  constructor(name: string, endpoint: string) {
    this.name = name;
    this.#endpoint = endpoint;
    this.#client = rawClient(endpoint);
  }

  reconnect(): void {
    this.#client.close();
    this.#client = rawClient(this.#endpoint);
  }

  close(): void {
    this.#client.close();
  }

  /** Reads a key at a revision, or at the member's current revision if `revision` is 0. */
  async readSerializable(key: string, revision: number): Promise<SerializableRead> {
    const request = { key: encode(key), revision: BigInt(revision), serializable: true };
    const { header, kvs } = await this.#client.range(request, { timeoutMs: callTimeoutMs });
    const at = revision === 0 ? Number(header?.revision) : revision;
    return { member: this.name, key, revision: at, found: kvs[0] && toKeyState(kvs[0]) };
  }

  async perform(request: Request): Promise<Response> {
    const [only, ...others] = request.steps;
    if (only === undefined || others.length > 0 || request.guards !== undefined) return this.#txn(request);
    const extras = { timeoutMs: callTimeoutMs };
    switch (only.kind) {
      case "get": {
        const { header, kvs } = await this.#client.range({ key: encode(only.key) }, extras);
        return toResponse(header, { kind: "get", found: kvs[0] && toKeyState(kvs[0]) });
      }
      case "list": {
        const { header, kvs } = await this.#client.range(prefixRange(only.prefix), extras);
        return toResponse(header, { kind: "list", found: kvs.map((kv) => [decode(kv.key), toKeyState(kv)]) });
      }
      case "put": {
        const { header } = await this.#client.put({ key: encode(only.key), value: encode(only.value) }, extras);
        return toResponse(header, { kind: "put" });
      }
      case "delete": {
        const { header, deleted } = await this.#client.deleteRange({ key: encode(only.key) }, extras);
        return toResponse(header, { kind: "delete", deleted: Number(deleted) });
      }
    }
  }

  async #txn({ guards = [], steps, otherwise = [] }: Request): Promise<Response> {
    const compare = guards.map(({ key, modRevision }) => ({
      key: encode(key),
      target: Compare_CompareTarget.MOD,
      result: Compare_CompareResult.EQUAL,
      targetUnion: { $case: "modRevision" as const, value: BigInt(modRevision) },
    }));
    const request = { compare, success: steps.map(toRequestOp), failure: otherwise.map(toRequestOp) };
    const { header, succeeded, responses } = await this.#client.txn(request, { timeoutMs: callTimeoutMs });
    return { revision: Number(header?.revision), succeeded, results: responses.map(toResult) };
  }
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const encode = (text: string): Uint8Array => encoder.encode(text);
const decode = (data: Uint8Array): string => decoder.decode(data);

/** Returns the range of all keys with the prefix, which must not end in 0xff. */
export function prefixRange(prefix: string): { key: Uint8Array; rangeEnd: Uint8Array } {
  const rangeEnd = encode(prefix);
  const last = rangeEnd.length - 1;
  rangeEnd[last] = (rangeEnd[last] ?? 0) + 1;
  return { key: encode(prefix), rangeEnd };
}

export function toKeyState({ value, createRevision, modRevision, version }: KeyValue): KeyState {
  return {
    value: decode(value),
    createRevision: Number(createRevision),
    modRevision: Number(modRevision),
    version: Number(version),
  };
}

function toResponse(header: { readonly revision: bigint } | undefined, result: Result): Response {
  return { revision: Number(header?.revision), succeeded: true, results: [result] };
}

function toRequestOp(one: Step): RequestOp {
  switch (one.kind) {
    case "get":
    case "list":
      return { request: { $case: "requestRange", value: toRangeRequest(one) } };
    case "put": {
      const flags = { lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
      return {
        request: { $case: "requestPut", value: { key: encode(one.key), value: encode(one.value), ...flags } },
      };
    }
    case "delete": {
      const value = { key: encode(one.key), rangeEnd: new Uint8Array(), prevKv: false };
      return { request: { $case: "requestDeleteRange", value } };
    }
  }
}

function toRangeRequest(one: Extract<Step, { kind: "get" | "list" }>): RangeRequest {
  const range = one.kind === "get" ? { key: encode(one.key) } : prefixRange(one.prefix);
  return RangeRequest.fromPartial(range);
}

function toResult({ response }: ResponseOp): Result {
  switch (response?.$case) {
    case "responseRange": {
      const [kv] = response.value.kvs;
      return { kind: "get", found: kv && toKeyState(kv) };
    }
    case "responseDeleteRange":
      return { kind: "delete", deleted: Number(response.value.deleted) };
    case "responsePut":
      return { kind: "put" };
    case "responseTxn":
    case undefined:
      throw new Error("a transaction returned an unexpected response type");
  }
}
