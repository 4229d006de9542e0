/** `make-mirror`: copies the keys of one cluster into another, and then each change of them. */
import type { DeepPartial, RequestOp, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { status } from "../../../proto/status.js";
import { byteText } from "../../base/go.js";
import { bytes, type EtcdClient, type RawClient } from "../../client/index.js";
import { ExitCode, Failure } from "../../explore/failure.js";
import { scanRange } from "../../explore/keys/ranges.js";
import { inParts } from "../../explore/transfer/guarded-batches.js";
import type { KeyMove } from "../../explore/transfer/moved-keys.js";
import { keyRange } from "../command-line/argument-checks.js";
import { withoutLimit } from "../session/each-endpoint.js";

export interface MirrorPlan extends KeyMove {
  /** The first revision to copy, without the keys that were there before; undefined copies those, too. */
  readonly since: bigint | undefined;
  /** Operations in one transaction at the destination; 0 is no limit. */
  readonly opsMax: number;
}

/** How far a mirror has come. */
export interface MirrorState {
  phase: "base" | "follow";
  /** How many keys there are to copy at first, once {@link Mirror.measure} has found out. */
  baseKeys: number | undefined;
  /** Keys copied at first, and changes after them. */
  changes: number;
  /** Of keys and values that were put. */
  sizeBytes: number;
  /** The last revision of the source that was copied. */
  revision: bigint;
}

/**
 * Puts the keys of the source one by one, and then each of its revisions in a transaction of its own, as etcdctl does. The SDK's
 * mirror is not used: to go on after failures it compares both sides, which takes the right to read the destination, and it writes
 * the base in transactions, which gives keys other revisions there.
 */
export class Mirror {
  readonly state: MirrorState = { phase: "base", baseKeys: undefined, changes: 0, sizeBytes: 0, revision: 0n };
  private readonly source: EtcdClient;
  private readonly destination: RawClient;
  private readonly plan: MirrorPlan;

  constructor(source: EtcdClient, destination: RawClient, plan: MirrorPlan) {
    this.source = source;
    this.destination = destination;
    this.plan = plan;
  }

  /** Runs until it fails. Throws Failure when the source ends the watch, and what reads and writes throw. */
  async run(): Promise<never> {
    const { since } = this.plan;
    this.state.revision = since === undefined ? await this.copy() : since - 1n;
    this.state.phase = "follow";
    return this.follow();
  }

  /** Counts the keys that are to be copied at first. */
  async measure(): Promise<void> {
    const { prefix, since } = this.plan;
    if (since === undefined) this.state.baseKeys = await this.source.count(scanRange(prefix), withoutLimit);
  }

  /** Puts every key as of one revision, which it returns. */
  private async copy(): Promise<bigint> {
    const scan = this.source.as(bytes).scan(scanRange(this.plan.prefix), withoutLimit);
    let revision = 0n;
    for await (const page of scan.pages()) {
      revision = page.revision;
      for (const { keyBytes, value } of page.kvs) {
        await this.destination.kv.put({ key: this.moved(keyBytes), value }, untilDone);
        this.count(keyBytes, value);
      }
    }
    return revision;
  }

  private async follow(): Promise<never> {
    const range = keyRange({ key: byteText(this.plan.prefix), prefix: true });
    const request = { ...range, startRevision: this.state.revision + 1n };
    await using watch = this.source.raw.watch(request, { ...withoutLimit, requireLeader: true });
    let end: WatchResponse | undefined;
    for await (const answer of watch) {
      await this.apply(answer.events);
      if (answer.canceled) end = answer;
    }
    throw new Failure(ExitCode.Error, endText(end));
  }

  /** Operations of one revision stay together, unless they are more than a transaction may have. */
  private async apply(events: readonly Event[]): Promise<void> {
    const { opsMax } = this.plan;
    let operations: Operation[] = [];
    for (const event of events) {
      const revision = event.kv?.modRevision ?? 0n;
      const isFull = opsMax > 0 && operations.length >= opsMax;
      if (operations.length > 0 && (revision !== this.state.revision || isFull)) {
        await this.commit(operations);
        operations = [];
      }
      this.state.revision = revision;
      operations.push(this.operationOf(event));
    }
    if (operations.length > 0) await this.commit(operations);
  }

  /** Longer names, or a lower limit, can make of one transaction at the source several at the destination. */
  private async commit(operations: readonly Operation[]): Promise<void> {
    await inParts(operations, async (part) => {
      await this.destination.kv.txn({ success: [...part] }, untilDone);
      return [];
    });
  }

  private operationOf({ type, kv }: Event): Operation {
    const sourceKey = kv?.key ?? new Uint8Array();
    const value = kv?.value ?? new Uint8Array();
    this.count(sourceKey, value);
    const key = this.moved(sourceKey);
    return type === 0
      ? { request: { $case: "requestPut", value: { key, value } } }
      : { request: { $case: "requestDeleteRange", value: { key } } };
  }

  private count(key: Uint8Array, value: Uint8Array): void {
    this.state.changes++;
    this.state.sizeBytes += key.length + value.length;
  }

  private moved(key: Uint8Array): Uint8Array {
    return Buffer.concat([this.plan.destPrefix, key.subarray(this.plan.prefix.length)]);
  }
}

/**
 * A write whose answer is lost is repeated, so that a destination which is away for a while does not end the mirror. That changes no
 * value, because only one write is under way at a time.
 */
const untilDone = { ...withoutLimit, retry: "idempotent" } as const;

type Operation = DeepPartial<RequestOp>;
type Event = WatchResponse["events"][number];

/** Why the source has ended the watch. */
function endText(end: WatchResponse | undefined): string {
  if (end !== undefined && end.compactRevision !== 0n) return status.Compacted.message;
  const reason = end?.cancelReason ?? "";
  // A watch gets the server's errors in gRPC's form; other commands print the text alone.
  const text = /^rpc error: code = \w+ desc = (etcdserver: .*)$/su.exec(reason)?.[1] ?? reason;
  return text === "" ? "the source has ended the watch and gave no reason" : text;
}
