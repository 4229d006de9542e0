/** Type tests for the package's root export. `tsc -p test` does the checking, and running the file only shows that it loads. */
import { describe, expect, expectTypeOf, it } from "vitest";
import type * as proto from "../../proto/index.js";
import type { LockLostError } from "../../src/client/concurrency/index.js";
import {
  type Bytes,
  bytes,
  type Codec,
  type CompactedError,
  type Compare,
  ConflictError,
  cmp,
  createClient,
  type DecodeError,
  type DeleteResult,
  type EtcdClient,
  type EtcdError,
  type EtcdErrorCode,
  type Header,
  isEtcdError,
  json,
  type KeyValue,
  type Kv,
  type Lease,
  type LeaseLostError,
  type Outcome,
  op,
  type PutResult,
  type RangeResult,
  type RawTrust,
  type Scan,
  type ScanPage,
  type SlowConsumerError,
  type SnapshotError,
  type TxnResult,
  type UnsupportedError,
  utf8,
  type Watch,
  type WatchBatch,
  type WatchEvent,
} from "../../src/client/index.js";
import { StoreTransport } from "../support/clients/store-transport.js";

/** Type-checks `check` without calling it. */
function onlyTypes(check: (client: EtcdClient, kv: Kv<{ readonly n: number }>, lease: Lease) => unknown): void {
  expect(check).toBeTypeOf("function");
}

describe("an error", () => {
  it("is narrowed by isEtcdError to the class of the given code", () => {
    onlyTypes((client) =>
      client.get("k").catch((error: unknown) => {
        if (isEtcdError(error, "Compacted")) expectTypeOf(error).toEqualTypeOf<CompactedError>();
        if (isEtcdError(error, "Conflict")) expectTypeOf(error).toEqualTypeOf<ConflictError>();
        if (isEtcdError(error, "Decode")) expectTypeOf(error).toEqualTypeOf<DecodeError>();
        if (isEtcdError(error, "LeaseLost")) expectTypeOf(error).toEqualTypeOf<LeaseLostError>();
        if (isEtcdError(error, "LockLost")) expectTypeOf(error).toEqualTypeOf<LockLostError>();
        if (isEtcdError(error, "SlowConsumer")) expectTypeOf(error).toEqualTypeOf<SlowConsumerError>();
        if (isEtcdError(error, "SnapshotCorrupt")) expectTypeOf(error).toEqualTypeOf<SnapshotError>();
        if (isEtcdError(error, "Unsupported")) expectTypeOf(error).toEqualTypeOf<UnsupportedError>();
        if (isEtcdError(error, "NoSpace")) expectTypeOf(error).toEqualTypeOf<EtcdError>();
        // @ts-expect-error -- not a valid error code
        isEtcdError(error, "Compact");
      }),
    );
  });

  it("is narrowed to EtcdError if the code is a variable or omitted, and stays one if a code does not match", () => {
    onlyTypes((client) =>
      client.get("k").catch((error: unknown) => {
        const codes: readonly EtcdErrorCode[] = ["Compacted", "NoSpace"];
        const guard: (value: unknown) => value is EtcdError = isEtcdError;
        for (const code of codes) if (isEtcdError(error, code)) expectTypeOf(error).toEqualTypeOf<EtcdError>();
        if (isEtcdError(error, codes.at(0))) expectTypeOf(error).toEqualTypeOf<EtcdError>();
        if (!guard(error)) throw error;
        return isEtcdError(error, "Compacted") ? error.compactRevision : error.outcome;
      }),
    );
  });
});

describe("reads and writes", () => {
  it("use bigint for revisions and IDs, and number for counts", () => {
    expectTypeOf<KeyValue<string>["modRevision"]>().toEqualTypeOf<bigint>();
    expectTypeOf<KeyValue<string>["lease"]>().toEqualTypeOf<bigint | undefined>();
    expectTypeOf<KeyValue<string>["version"]>().toEqualTypeOf<number>();
    expectTypeOf<KeyValue<string>["keyBytes"]>().toEqualTypeOf<Uint8Array>();
    expectTypeOf<RangeResult<string>["count"]>().toEqualTypeOf<number>();
    expectTypeOf<DeleteResult<string>["deleted"]>().toEqualTypeOf<number>();
    expectTypeOf<Header["revision"]>().toEqualTypeOf<bigint>();
    expectTypeOf<Header["memberId"]>().toEqualTypeOf<bigint>();
    expectTypeOf<ScanPage<string>["revision"]>().toEqualTypeOf<bigint>();
    expectTypeOf<WatchBatch<string>["revision"]>().toEqualTypeOf<bigint>();
    expectTypeOf<Outcome>().toEqualTypeOf<"not-applied" | "unknown" | "applied">();
  });

  it("have the value type of their view", () => {
    onlyTypes((client, kv) => {
      expectTypeOf(client).toExtend<Kv>();
      expectTypeOf(client.get("k")).resolves.toEqualTypeOf<KeyValue<string> | undefined>();
      expectTypeOf(kv.list({ all: true })).resolves.toEqualTypeOf<RangeResult<{ readonly n: number }>>();
      expectTypeOf(kv.first({ prefix: "k" })).resolves.toEqualTypeOf<KeyValue<{ readonly n: number }> | undefined>();
      expectTypeOf(kv.scan({ prefix: "k" })).toEqualTypeOf<Scan<{ readonly n: number }>>();
      expectTypeOf(kv.watch("k")).toEqualTypeOf<Watch<{ readonly n: number }>>();
      expectTypeOf(kv.namespace("ns/")).toEqualTypeOf<Kv<{ readonly n: number }>>();
      expectTypeOf(client.as(bytes)).toEqualTypeOf<Kv<Bytes>>();
      expectTypeOf(client.as(json<number[]>())).toEqualTypeOf<Kv<number[]>>();
      expectTypeOf(client.as(json())).toEqualTypeOf<Kv<unknown>>();
      // @ts-expect-error -- a view of numbers does not accept a string
      void client.as(json<number>()).put("k", "text");
      // @ts-expect-error -- get reads one key
      void client.get({ prefix: "k" });
      // @ts-expect-error -- a lease ID is a bigint, since a number would lose precision
      void client.put("k", "v", { lease: 7 });
      // @ts-expect-error -- not a valid consistency level
      void client.get("k", { consistency: "eventual" });
      // @ts-expect-error -- results are readonly
      void client.get("k").then((found) => found && (found.value = "x"));
    });
  });

  it("take the type of a schema's output", () => {
    const schema = {
      "~standard": {
        version: 1 as const,
        vendor: "test",
        validate: (value: unknown) => ({ value: { port: Number(value) } }),
      },
    };
    expectTypeOf(json(schema)).toEqualTypeOf<Codec<{ port: number }>>();
    expect(json(schema).decode(utf8.encode("1"))).toEqual({ port: 1 });
  });
});

describe("transactions", () => {
  it("type the result of each operation by its position in the branch that ran", () => {
    onlyTypes(async (client, kv) => {
      const done = await client.txn({
        if: [cmp.exists("k")],
        then: [op.get("k"), op.put("k", "v"), op.delete({ prefix: "k" }), op.bind("k", "none")],
        else: [op.txn({ then: [op.put("k", "v")], else: [op.get("k")] })],
      });
      expectTypeOf(done.header).toEqualTypeOf<Header>();
      if (done.succeeded) {
        expectTypeOf(done.results).toEqualTypeOf<
          [RangeResult<string>, PutResult<string>, DeleteResult<string>, PutResult<string>]
        >();
        // @ts-expect-error -- a put has no kvs
        void done.results[1].kvs;
        // @ts-expect-error -- the tuple has only four results
        expectTypeOf(done.results[4]).toBeUndefined();
      } else {
        const [inner] = done.results;
        if (inner.succeeded) expectTypeOf(inner.results).toEqualTypeOf<[PutResult<string>]>();
        else expectTypeOf(inner.results[0].kvs).toEqualTypeOf<KeyValue<string>[]>();
      }
      // @ts-expect-error -- `succeeded` must be checked first
      void done.results[0].kvs;

      const typed = await kv.txn({ then: [op.get("k")] });
      if (typed.succeeded) expectTypeOf(typed.results[0].kvs[0]?.value.n).toEqualTypeOf<number | undefined>();
      else expectTypeOf(typed.results).toEqualTypeOf<[]>();
    });
  });

  it("accept operation lists that are built at run time", () => {
    onlyTypes(async (client) => {
      const puts = ["a", "b"].map((key) => op.put(key, ""));
      const done = await client.txn({ then: puts });
      expectTypeOf(done).toEqualTypeOf<TxnResult<ReturnType<typeof op.put>[], []>>();
      if (done.succeeded) expectTypeOf(done.results).toEqualTypeOf<PutResult<string>[]>();
    });
  });

  it("compare numbers with numbers, values with text or bytes, and leases with leases", () => {
    onlyTypes((_client, _kv, lease) => {
      expectTypeOf(cmp.version("k").equal(1)).toEqualTypeOf<Compare>();
      expectTypeOf(cmp.lease({ prefix: "k" }).notEqual(lease)).toEqualTypeOf<Compare>();
      expectTypeOf(cmp.value("k").less(new Uint8Array(1))).toEqualTypeOf<Compare>();
      // @ts-expect-error -- a value cannot be compared with a number
      cmp.value("k").equal(1);
      // @ts-expect-error -- a version cannot be compared with a boolean
      cmp.version("k").equal(true);
      // @ts-expect-error -- an existence compare takes a single key
      cmp.exists({ prefix: "k" });
      // @ts-expect-error -- a transaction's operation has no deadline of its own
      op.get("k", { timeoutMs: 1 });
    });
  });
});

describe("events and errors", () => {
  it("are narrowed by their type or code", () => {
    onlyTypes((_client) => {
      const event = {} as WatchEvent<string>;
      if (event.type === "put") expectTypeOf(event.kv).toEqualTypeOf<KeyValue<string>>();
      else expectTypeOf(event.modRevision).toEqualTypeOf<bigint>();
      // @ts-expect-error -- a delete has no value
      if (event.type === "delete") void event.kv;
      const error: unknown = undefined;
      if (isEtcdError(error)) expectTypeOf(error).toEqualTypeOf<EtcdError>();
      expectTypeOf<"Compacted" | "NoLeader" | "Decode">().toExtend<EtcdErrorCode>();
      // @ts-expect-error -- not a valid error code
      isEtcdError(error, "Compactd");
      expectTypeOf<ConflictError["current"]>().toEqualTypeOf<KeyValue<Uint8Array> | undefined>();
    });
  });

  it("include the Trust service's messages in litecd/proto", () => {
    expectTypeOf<ReturnType<RawTrust["trustStatus"]>>().resolves.toEqualTypeOf<proto.trust.TrustStatusResponse>();
  });

  it("come from a client that is async disposable", async () => {
    await using client = createClient({ endpoints: "store", transport: new StoreTransport() });
    expectTypeOf(client).toExtend<AsyncDisposable>();
    await client.put("k", "v");
    await expect(client.put("k", "v", { ifAbsent: true })).rejects.toBeInstanceOf(ConflictError);
    // @ts-expect-error -- a client needs endpoints
    expect(() => createClient({})).toThrow(TypeError);
  });
});
