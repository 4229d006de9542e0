/** A chaos-run connection that uses the SDK, with its load balancing and retries, against all members. */
import { cmp, createClient, type EtcdClient, type KeyValue, type Op, op } from "../../src/client/index.js";
import type { Request, Response, Result, Step } from "../checkers/wing-gong-model.js";
import type { KeyState } from "../crash/history.js";
import type { Connection } from "./clients.js";

const callTimeoutMs = 4_000;

export class SdkConnection implements Connection {
  readonly name = "all";
  readonly #client: EtcdClient;

  constructor(endpoints: readonly string[]) {
    this.#client = createClient({ endpoints, timeoutMs: callTimeoutMs });
  }

  reconnect(): void {
    // The SDK reconnects by itself.
  }

  async close(): Promise<void> {
    await this.#client.close();
  }

  async perform(request: Request): Promise<Response> {
    const [only, ...others] = request.steps;
    if (only === undefined || others.length > 0 || request.guards !== undefined) return this.#txn(request);
    switch (only.kind) {
      case "get":
      case "list": {
        const found = await this.#client.list(only.kind === "get" ? only.key : { prefix: only.prefix });
        return toResponse(found.header.revision, toResult(only, found));
      }
      case "put": {
        const done = await this.#client.put(only.key, only.value);
        return toResponse(done.header.revision, { kind: "put" });
      }
      case "delete": {
        const { header, deleted } = await this.#client.delete(only.key);
        return toResponse(header.revision, { kind: "delete", deleted });
      }
    }
  }

  async #txn({ guards = [], steps, otherwise = [] }: Request): Promise<Response> {
    const done = await this.#client.txn({
      if: guards.map(({ key, modRevision }) => cmp.modRevision(key).equal(BigInt(modRevision))),
      then: steps.map(toOp),
      else: otherwise.map(toOp),
    });
    const executed = done.succeeded ? steps : otherwise;
    const found: readonly SdkResult[] = done.results as readonly SdkResult[];
    const results = executed.map((one, position) => toResult(one, found[position] ?? {}));
    return { revision: Number(done.header.revision), succeeded: done.succeeded, results };
  }
}

function toResponse(revision: bigint, result: Result): Response {
  return { revision: Number(revision), succeeded: true, results: [result] };
}

function toOp(one: Step): Op {
  switch (one.kind) {
    case "get":
      return op.get(one.key);
    case "list":
      return op.get({ prefix: one.prefix });
    case "put":
      return op.put(one.key, one.value);
    case "delete":
      return op.delete(one.key);
  }
}

/** The fields of the SDK's results that this file reads. */
interface SdkResult {
  readonly kvs?: readonly KeyValue<string>[];
  readonly deleted?: number;
}

function toResult(one: Step, { kvs = [], deleted = 0 }: SdkResult): Result {
  switch (one.kind) {
    case "get":
      return { kind: "get", found: kvs[0] && toKeyState(kvs[0]) };
    case "list":
      return { kind: "list", found: kvs.map((kv) => [kv.key, toKeyState(kv)]) };
    case "put":
      return { kind: "put" };
    case "delete":
      return { kind: "delete", deleted };
  }
}

function toKeyState({ value, createRevision, modRevision, version }: KeyValue<string>): KeyState {
  return {
    value,
    createRevision: Number(createRevision),
    modRevision: Number(modRevision),
    version,
  };
}
