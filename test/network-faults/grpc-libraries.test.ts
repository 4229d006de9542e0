/**
 * Runs one workload through several third-party gRPC libraries. However a library uses its connection, the responses and the stored data
 * must be the same on litecd as on etcd.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { KeyValue } from "../../proto/gen/etcd/kv.js";
import * as rpc from "../../proto/gen/etcd/rpc.js";
import { methodsOf } from "../../proto/methods.js";
import { Code } from "../../proto/status.js";
import { etcdIn, litecd, Member, type Program } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { isNightly } from "../support/settings.js";
import { type Call, Caller, type CallStatus } from "./caller.js";
import { type Language, languages } from "./grpc-libraries.js";
import { cancelledCount, concurrentCallers, numbersTo } from "./mass-cancellation.js";

const failingCount = 2_000;
const shortDeadlineCount = 1_000;

const kv = methodsOf(rpc.KVDefinition);
const { watch } = methodsOf(rpc.WatchDefinition);
const lease = methodsOf(rpc.LeaseDefinition);
const large = Buffer.alloc(1 << 20, "0123456789abcdefg");

const rangeRequest = (key: string): rpc.RangeRequest => rpc.RangeRequest.fromPartial({ key: Buffer.from(key) });
const putRequest = (key: string, value: string | Buffer, more: rpc.DeepPartial<rpc.PutRequest> = {}): rpc.PutRequest =>
  rpc.PutRequest.fromPartial({ ...more, key: Buffer.from(key), value: Buffer.from(value) });
const toText = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

const servers: readonly (readonly [name: string, program: Program])[] = [
  ["litecd", litecd],
  ["etcd", etcdIn(realEtcdDirectory)],
];

describe.each(servers)("%s with a client that uses", (server, program) => {
  let member: Member;

  beforeAll(async () => {
    member = await Member.create(program, ["--unsafe-no-fsync"]);
    await member.start();
  });

  afterAll(() => member.dispose());

  for (const language of [...languages.quick, ...(isNightly ? languages.compiled : [])]) {
    const { library, missing } = language;
    const title = missing === undefined ? library : `${library} (skipped: ${missing})`;
    describe.skipIf(missing !== undefined)(title, () =>
      defineClientTests({ ...language, server }, () => member.endpoint),
    );
  }
});

function defineClientTests(
  { library, server, ...language }: Language & { server: string },
  endpoint: () => string,
): void {
  let directory: string;
  let caller: Caller;
  const prefixed = (name: string): string => `${library}/${name}`;
  const put = (key: string, value: string | Buffer): Promise<rpc.PutResponse> =>
    caller.unary(kv.put, putRequest(prefixed(key), value)).next();
  const get = async (key: string): Promise<KeyValue | undefined> =>
    (await caller.unary(kv.range, rangeRequest(prefixed(key))).next()).kvs[0];

  /** Returns the version (number of writes) of each key under a prefix. */
  const getVersions = async (prefix: string): Promise<ReadonlyMap<string, bigint>> => {
    const rangeEnd = Buffer.from(prefixed(`${prefix}0`));
    const request = rpc.RangeRequest.fromPartial({
      key: Buffer.from(prefixed(`${prefix}/`)),
      rangeEnd,
      keysOnly: true,
    });
    const { kvs } = await caller.unary(kv.range, request).next();
    return new Map(kvs.map(({ key, version }) => [toText(key), version]));
  };

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), "litecd-caller-"));
    caller = new Caller(await language.build(directory), endpoint());
  }, 240_000);

  afterAll(async () => {
    await caller[Symbol.asyncDispose]();
    await rm(directory, { recursive: true, force: true });
  });

  it("serves puts, gets and transactions", async () => {
    await put("a", "one");
    await put("a", "two");
    expect(await get("a")).toMatchObject({ version: 2n, value: Buffer.from("two") });
    const swap = rpc.TxnRequest.fromPartial({
      compare: [
        {
          key: Buffer.from(prefixed("a")),
          target: rpc.Compare_CompareTarget.VERSION,
          targetUnion: { $case: "version", value: 2n },
        },
      ],
      success: [{ request: { $case: "requestPut", value: putRequest(prefixed("a"), "three") } }],
    });
    expect((await caller.unary(kv.txn, swap).next()).succeeded).toBe(true);
    expect((await caller.unary(kv.txn, swap).next()).succeeded).toBe(false);
    expect(toText((await get("a"))?.value)).toBe("three");
  });

  it("round-trips a 1 MB value", async () => {
    await put("large", large);
    expect(large.equals((await get("large"))?.value ?? Buffer.alloc(0))).toBe(true);
  });

  it("streams watch events until the watch is cancelled", async () => {
    const stream = caller.open(watch);
    const key = Buffer.from(prefixed("seen"));
    stream.send({ requestUnion: { $case: "createRequest", value: rpc.WatchCreateRequest.fromPartial({ key }) } });
    expect((await stream.next()).created).toBe(true);
    const values = numbersTo(20).map(String);
    for (const value of values) await put("seen", value);
    const seen: string[] = [];
    while (seen.length < values.length) {
      seen.push(...(await stream.next()).events.map((event) => toText(event.kv?.value)));
    }
    expect(seen).toEqual(values);
    stream.cancel();
    expect(await stream.end).toMatchObject({ code: Code.CANCELLED });
  });

  it("keeps a lease alive, and deletes its key on revoke", async () => {
    const { ID } = await caller.unary(lease.leaseGrant, rpc.LeaseGrantRequest.fromPartial({ TTL: 60n })).next();
    await caller.unary(kv.put, putRequest(prefixed("leased"), "x", { lease: ID })).next();
    const stream = caller.open(lease.leaseKeepAlive);
    for (const _ of numbersTo(3)) {
      stream.send({ ID });
      expect(await stream.next()).toMatchObject({ ID, TTL: 60n });
    }
    stream.cancel();
    await caller.unary(lease.leaseRevoke, { ID }).next();
    expect(await get("leased")).toBe(undefined);
  });

  it(`returns the correct error for each of ${failingCount} failing calls`, async () => {
    const statuses = await Promise.all(
      numbersTo(failingCount).map(() => caller.unary(kv.put, putRequest("", "x")).end),
    );
    expect(tally(statuses)).toEqual({ "3 etcdserver: key is not provided": failingCount });
    await put("after failures", "x");
  });

  it("applies writes with short deadlines at most once", async () => {
    const puts = numbersTo(shortDeadlineCount).map((at) => {
      const key = prefixed(`hurried/${at}`);
      return { key, call: caller.unary(kv.put, putRequest(key, "x"), at % 20) };
    });
    const statuses = await Promise.all(puts.map(({ call }) => call.end));
    // If the server's timer fires first, the member returns its own timeout error. etcd can also reset the stream at the deadline, which
    // tonic and grpcio report with their own messages.
    const reset = ["transport error", "Received RST_STREAM with error code 8"];
    const late = ["etcdserver: request timed out", ...(server === "etcd" ? reset : [])];
    const isExpected = ({ code, details }: CallStatus): boolean =>
      code === Code.OK || code === Code.DEADLINE_EXCEEDED || late.includes(details);
    expect(statuses.filter((end) => !isExpected(end))).toEqual([]);
    const versions = await getVersions("hurried");
    expect([...versions].filter(([, version]) => version !== 1n)).toEqual([]);
    const acknowledged = puts.filter((_, at) => statuses[at]?.code === Code.OK);
    expect(acknowledged.filter(({ key }) => !versions.has(key))).toEqual([]);
  });

  it(`serves ${concurrentCallers} callers on one connection while another cancels ${cancelledCount} calls`, async () => {
    const others = new AbortController();
    const runCaller = async (callerId: number): Promise<readonly CallStatus[]> => {
      const statuses: CallStatus[] = [];
      for (let at = 0; at === 0 || !others.signal.aborted; at += 1) {
        const key = prefixed(`shared/${callerId}-${at}`);
        statuses.push(
          await caller.unary(kv.put, putRequest(key, "x")).end,
          await caller.unary(kv.range, rangeRequest(key)).end,
        );
      }
      return statuses;
    };
    const running = numbersTo(concurrentCallers).map(runCaller);
    const cancelled = await cancelMany(caller, prefixed("cancelled"));
    others.abort();
    const statuses = (await Promise.all(running)).flat();
    expect(tally(statuses)).toEqual({ [`0 ${statuses[0]?.details}`]: statuses.length });
    // A call can complete before it is cancelled.
    expect(cancelled.filter(({ code }) => code !== Code.CANCELLED && code !== Code.OK)).toEqual([]);
    const versions = [...(await getVersions("shared")), ...(await getVersions("cancelled"))];
    expect(versions.filter(([, version]) => version !== 1n)).toEqual([]);
    expect(versions.length).toBeGreaterThanOrEqual(statuses.length / 2);
  });
}

/** Counts the calls by final status. */
function tally(statuses: readonly CallStatus[]): Readonly<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (const { code, details } of statuses) counts[`${code} ${details}`] = (counts[`${code} ${details}`] ?? 0) + 1;
  return counts;
}

/** Starts reads, writes and watches, and cancels some immediately and the rest one event-loop iteration later, while in flight. */
async function cancelMany(caller: Caller, prefix: string): Promise<readonly CallStatus[]> {
  const statuses: CallStatus[] = [];
  const batchSize = 100;
  const begin = (at: number): Call<never, unknown> => {
    if (at % 10 === 0) return caller.open(watch) as unknown as Call<never, unknown>;
    if (at % 2 === 0) return caller.unary(kv.range, rangeRequest(prefix)) as unknown as Call<never, unknown>;
    return caller.unary(
      kv.put,
      putRequest(`${prefix}/${at}`, "x".repeat(at % 7 === 0 ? 100_000 : 1)),
    ) as unknown as Call<never, unknown>;
  };
  for (let from = 0; from < cancelledCount; from += batchSize) {
    const calls = numbersTo(batchSize).map((at) => {
      const call = begin(from + at);
      if (at % 3 === 0) call.cancel();
      return call;
    });
    await new Promise((resolve) => setImmediate(resolve));
    for (const call of calls) call.cancel();
    statuses.push(...(await Promise.all(calls.map(({ end }) => end))));
  }
  return statuses;
}
