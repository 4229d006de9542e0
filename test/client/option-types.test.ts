/** Every option accepts undefined, so that callers can forward their own optional parameters. `tsc -p test` does most of the checking. */
import { describe, expect, expectTypeOf, it } from "vitest";
import type { CacheOptions, CacheReadOptions, CacheWatchOptions } from "../../src/client/cache/index.js";
import type {
  LockOptions,
  Patience,
  SessionOptions,
  StmOptions,
  StmTransaction,
} from "../../src/client/concurrency/index.js";
import type { endpoints, RegisterOptions, registerEtcdResolver } from "../../src/client/discovery/index.js";
import {
  type BindOptions,
  type CallOptions,
  type ClientOptions,
  type Cluster,
  createClient,
  type DeleteOptions,
  type DiscoverOptions,
  type EdgeOptions,
  type EtcdClient,
  type FollowOptions,
  type HistoryOptions,
  type Leases,
  type ListOptions,
  type Maintenance,
  type OpDeleteOptions,
  type OpGetOptions,
  type OpPutOptions,
  type PutOptions,
  type RawWatchOptions,
  type ReadOptions,
  type RegistrationOptions,
  type ScanOptions,
  type SnapshotOptions,
  type Sort,
  type Span,
  type TlsOptions,
  type TxnSpec,
  type UpdateOptions,
  type WatchOptions,
} from "../../src/client/index.js";
import type { MirrorOptions } from "../../src/client/mirror/index.js";
import type { InstrumentOptions } from "../../src/client/otel/index.js";
import type { TestServerOptions } from "../../src/server/testing/index.js";
import { StoreTransport } from "../support/clients/store-transport.js";

/** The names of the optional properties that do not accept undefined. */
type Strict<Options> = {
  [Name in keyof Options]-?: Partial<Record<Name, never>> extends Pick<Options, Name>
    ? Record<Name, undefined> extends Pick<Options, Name>
      ? never
      : Name
    : never;
}[keyof Options];
/** The type of a function's last parameter. */
type Last<Call extends (...args: never[]) => unknown> =
  Required<Parameters<Call>> extends [...unknown[], infer Options] ? NonNullable<Options> : never;

describe("an option", () => {
  it("accepts undefined wherever it is optional", () => {
    expectTypeOf<
      Strict<{ readonly a?: string; readonly b?: string | undefined; readonly c: string }>
    >().toEqualTypeOf<"a">();
    expectTypeOf<Strict<ClientOptions>>().toBeNever();
    expectTypeOf<Strict<NonNullable<ClientOptions["retry"]>>>().toBeNever();
    expectTypeOf<Strict<TlsOptions>>().toBeNever();
    expectTypeOf<Strict<CallOptions & ReadOptions & ListOptions & ScanOptions & EdgeOptions>>().toBeNever();
    expectTypeOf<Strict<Sort>>().toBeNever();
    expectTypeOf<Strict<Span>>().toBeNever();
    expectTypeOf<Strict<PutOptions>>().toBeNever();
    expectTypeOf<Strict<BindOptions & DeleteOptions & UpdateOptions>>().toBeNever();
    expectTypeOf<Strict<OpGetOptions & OpPutOptions & OpDeleteOptions>>().toBeNever();
    expectTypeOf<Strict<TxnSpec<[]>>>().toBeNever();
    expectTypeOf<Strict<WatchOptions & FollowOptions & HistoryOptions & RawWatchOptions>>().toBeNever();
    expectTypeOf<Strict<Last<Leases["grant"]> & Last<Leases["timeToLive"]>>>().toBeNever();
    expectTypeOf<Strict<Last<Cluster["members"]> & Last<Maintenance["hashKv"]> & SnapshotOptions>>().toBeNever();
    expectTypeOf<Strict<Last<EtcdClient["compact"]> & Last<EtcdClient["status"]>>>().toBeNever();
    expectTypeOf<Strict<RegistrationOptions & DiscoverOptions>>().toBeNever();
  });

  it("accepts undefined in the package's other entry points too", () => {
    expectTypeOf<Strict<LockOptions & Patience & SessionOptions & StmOptions>>().toBeNever();
    expectTypeOf<Strict<Last<StmTransaction["put"]>>>().toBeNever();
    expectTypeOf<Strict<CacheOptions & CacheReadOptions & CacheWatchOptions>>().toBeNever();
    expectTypeOf<Strict<RegisterOptions & Last<typeof endpoints> & Last<typeof registerEtcdResolver>>>().toBeNever();
    expectTypeOf<Strict<MirrorOptions>>().toBeNever();
    expectTypeOf<Strict<InstrumentOptions>>().toBeNever();
    expectTypeOf<Strict<TestServerOptions>>().toBeNever();
  });

  it("set to undefined is treated as omitted", async () => {
    const transport = new StoreTransport();
    const retry = { maxAttempts: undefined, baseMs: undefined, maxMs: undefined };
    await using client = createClient({ endpoints: "store", transport, retry, timeoutMs: undefined });
    const nothing = { signal: undefined, timeoutMs: undefined, target: undefined, retry: undefined };
    await client.put("k", "v", { ...nothing, lease: undefined, previous: undefined });
    expect((await client.get("k", { ...nothing, revision: undefined }))?.value).toBe("v");
  });
});
