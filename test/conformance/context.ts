/** Context of a conformance test: a client, a private key prefix, and shorthands for common calls and assertions. */

import type { ServiceError } from "@grpc/grpc-js";
import { expect, vi } from "vitest";
import type { Event, KeyValue } from "../../proto/gen/etcd/kv.js";
import type {
  DeepPartial,
  DeleteRangeRequest,
  DeleteRangeResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  WatchCreateRequest,
} from "../../proto/gen/etcd/rpc.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import type { Flags, Target, TargetServer } from "../support/targets.js";
import { bytes, prefixEnd, putOp, text } from "./message-builders.js";
import { Watch } from "./watch/watch.js";

/** A KeyValue with the prefix removed from its key, and revisions relative to the start of the test. */
export interface KvSummary {
  readonly key: string;
  readonly value: string;
  readonly created: number;
  readonly modified: number;
  readonly version: number;
  readonly lease: bigint;
}

interface ExpectedStatus {
  readonly code: number;
  readonly message: string;
}

/** The server and key prefix that a test uses. */
export interface ContextOptions {
  readonly target: Target;
  readonly server: TargetServer;
  /** The flags that the server was started with. */
  readonly flags: Flags;
  /** Prefix of every key in the test. */
  readonly prefix: string;
}

export class Context {
  readonly target: Target;
  readonly flags: Flags;
  readonly server: TargetServer;
  readonly prefix: string;
  readonly client: RawClient;
  /** The store's revision at the start of the test. */
  readonly base: bigint;
  readonly #cleanups: (() => void | Promise<void>)[] = [];

  private constructor(options: ContextOptions, client: RawClient, base: bigint) {
    this.target = options.target;
    this.flags = options.flags;
    this.server = options.server;
    this.prefix = options.prefix;
    this.client = client;
    this.base = base;
    this.cleanup(() => client.close());
  }

  static async open(options: ContextOptions): Promise<Context> {
    const client = rawClient(options.server.endpoint);
    try {
      const { header } = await client.range({ key: bytes("any"), countOnly: true });
      return new Context(options, client, header?.revision ?? 0n);
    } catch (error) {
      client.close();
      throw error;
    }
  }

  /** Registers `work` to run at the end of the test, in reverse order of registration. */
  cleanup(work: () => void | Promise<void>): void {
    this.#cleanups.unshift(work);
  }

  async close(): Promise<void> {
    for (const work of this.#cleanups) await work();
  }

  /** Returns the expected value for this target where etcd 3.5 and litecd differ. `why` is only documentation. */
  differs<T>({ etcd35, ours }: { etcd35: T; ours: T; why: string }): T {
    return this.target.isEtcd35 ? etcd35 : ours;
  }

  /** Returns `name` with the test's prefix. */
  key(name: string): Buffer {
    return bytes(this.prefix + name);
  }

  /** The range that covers the test's whole prefix. */
  get everything(): { key: Buffer; rangeEnd: Buffer } {
    return { key: bytes(this.prefix), rangeEnd: prefixEnd(this.prefix) };
  }

  put(name: string, value: string | Uint8Array = "", extra: DeepPartial<PutRequest> = {}): Promise<PutResponse> {
    return this.client.put({ key: this.key(name), value: bytes(value), ...extra });
  }

  /** Puts each name with itself as the value, in order. */
  async putAll(...names: string[]): Promise<void> {
    for (const name of names) await this.put(name, name);
  }

  /** Puts `k0` to `k<count - 1>`, 100 keys per revision. */
  async putBatched(count: number, extra: DeepPartial<PutRequest> = {}): Promise<void> {
    const puts = Array.from({ length: count }, (_, index) => putOp(this.key(`k${index}`), "v", extra));
    while (puts.length > 0) await this.client.txn({ success: puts.splice(0, 100) });
  }

  get(name: string, extra: DeepPartial<RangeRequest> = {}): Promise<RangeResponse> {
    return this.client.range({ key: this.key(name), ...extra });
  }

  /** Reads all keys under the test's prefix. */
  list(extra: DeepPartial<RangeRequest> = {}): Promise<RangeResponse> {
    return this.client.range({ ...this.everything, ...extra });
  }

  /** Reads the range [from, to) under the test's prefix. */
  between(from: string, to: string, extra: DeepPartial<RangeRequest> = {}): Promise<RangeResponse> {
    return this.client.range({ key: this.key(from), rangeEnd: this.key(to), ...extra });
  }

  del(name: string, extra: DeepPartial<DeleteRangeRequest> = {}): Promise<DeleteRangeResponse> {
    return this.client.deleteRange({ key: this.key(name), ...extra });
  }

  delAll(extra: DeepPartial<DeleteRangeRequest> = {}): Promise<DeleteRangeResponse> {
    return this.client.deleteRange({ ...this.everything, ...extra });
  }

  /** Grants a lease, which is revoked at the end of the test. */
  async grant(ttl: bigint = 600n, id = 0n): Promise<bigint> {
    const { ID } = await this.client.leaseGrant({ TTL: ttl, ID: id });
    this.cleanup(() => this.client.leaseRevoke({ ID }).then(ignore, ignore));
    return ID;
  }

  /** Opens a watch stream, which is canceled at the end of the test. */
  watchStream(metadata: Record<string, string> = {}): Watch {
    const watch = new Watch(this.client.watch({ metadata }));
    this.cleanup(() => watch.cancelStream());
    return watch;
  }

  /** Opens a stream and creates one watcher, by default on the test's whole prefix. */
  async watch(request: DeepPartial<WatchCreateRequest> = {}): Promise<Watch> {
    const watch = this.watchStream();
    await watch.create({ ...this.everything, ...request });
    return watch;
  }

  async revision(): Promise<bigint> {
    const { header } = await this.client.range({ key: bytes("any"), countOnly: true });
    return header?.revision ?? 0n;
  }

  /** Returns `revision` relative to the start of the test. An undefined revision is treated as 0. */
  since(revision: bigint | undefined): number {
    return Number((revision ?? 0n) - this.base);
  }

  /** Key names without the prefix. */
  names(kvs: readonly KeyValue[]): string[] {
    return kvs.map((kv) => this.name(kv.key));
  }

  name(key: Uint8Array): string {
    const name = text(key);
    return name.startsWith(this.prefix) ? name.slice(this.prefix.length) : name;
  }

  summarize(kv: KeyValue | undefined): KvSummary | undefined {
    if (kv === undefined) return undefined;
    return {
      key: this.name(kv.key),
      value: text(kv.value),
      created: kv.createRevision === 0n ? 0 : this.since(kv.createRevision),
      modified: this.since(kv.modRevision),
      version: Number(kv.version),
      lease: kv.lease,
    };
  }

  /** Formats events as "put a=1 @1" or "delete a @2", with revisions relative to the start of the test. */
  formatEvents(events: readonly Event[]): string[] {
    return events.map(({ type, kv }) => {
      if (kv === undefined) throw new Error("event has no kv");
      const at = `@${this.since(kv.modRevision)}`;
      return type === 0 ? `put ${this.name(kv.key)}=${text(kv.value)} ${at}` : `delete ${this.name(kv.key)} ${at}`;
    });
  }

  /** Retries `checks` until they pass. Throws the last failure after ten seconds. */
  eventually(checks: () => Promise<void>): Promise<void> {
    return vi.waitFor(checks, { interval: 50, timeout: 10_000 });
  }

  /** Asserts that the call fails with exactly this code and message. */
  async rejects(call: Promise<unknown>, { code, message }: ExpectedStatus): Promise<void> {
    const outcome = await call.then(
      (response) => ({ succeeded: response }),
      (error: Partial<ServiceError>) => ({ code: error.code, message: error.details ?? error.message }),
    );
    expect(outcome).toEqual({ code, message });
  }
}

function ignore(): void {
  // The lease may already be gone at the end of the test.
}
