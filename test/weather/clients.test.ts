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
import { type Call, Caller, type End } from "./caller.js";
import { type Language, languages } from "./languages.js";
import { cancelledCount, numbersTo, sharers } from "./storm.js";

const failingCount = 2_000;
const hurriedCount = 1_000;

const kv = methodsOf(rpc.KVDefinition);
const { watch } = methodsOf(rpc.WatchDefinition);
const lease = methodsOf(rpc.LeaseDefinition);
const large = Buffer.alloc(1 << 20, "0123456789abcdefg");

const rangeOf = (key: string): rpc.RangeRequest => rpc.RangeRequest.fromPartial({ key: Buffer.from(key) });
const putOf = (key: string, value: string | Buffer, more: rpc.DeepPartial<rpc.PutRequest> = {}): rpc.PutRequest =>
  rpc.PutRequest.fromPartial({ ...more, key: Buffer.from(key), value: Buffer.from(value) });
const textOf = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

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
    describe.skipIf(missing !== undefined)(title, () => tellTheDay({ ...language, server }, () => member.endpoint));
  }
});

function tellTheDay({ library, server, ...language }: Language & { server: string }, endpoint: () => string): void {
  let directory: string;
  let caller: Caller;
  const under = (name: string): string => `${library}/${name}`;
  const put = (key: string, value: string | Buffer): Promise<rpc.PutResponse> =>
    caller.ask(kv.put, putOf(under(key), value)).next();
  const get = async (key: string): Promise<KeyValue | undefined> =>
    (await caller.ask(kv.range, rangeOf(under(key))).next()).kvs[0];

  /** Returns the version (number of writes) of each key under a prefix. */
  const versionsUnder = async (prefix: string): Promise<ReadonlyMap<string, bigint>> => {
    const rangeEnd = Buffer.from(under(`${prefix}0`));
    const request = rpc.RangeRequest.fromPartial({ key: Buffer.from(under(`${prefix}/`)), rangeEnd, keysOnly: true });
    const { kvs } = await caller.ask(kv.range, request).next();
    return new Map(kvs.map(({ key, version }) => [textOf(key), version]));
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
          key: Buffer.from(under("a")),
          target: rpc.Compare_CompareTarget.VERSION,
          targetUnion: { $case: "version", value: 2n },
        },
      ],
      success: [{ request: { $case: "requestPut", value: putOf(under("a"), "three") } }],
    });
    expect((await caller.ask(kv.txn, swap).next()).succeeded).toBe(true);
    expect((await caller.ask(kv.txn, swap).next()).succeeded).toBe(false);
    expect(textOf((await get("a"))?.value)).toBe("three");
  });

  it("round-trips a 1 MB value", async () => {
    await put("large", large);
    expect(large.equals((await get("large"))?.value ?? Buffer.alloc(0))).toBe(true);
  });

  it("streams watch events until the watch is cancelled", async () => {
    const stream = caller.open(watch);
    const key = Buffer.from(under("seen"));
    stream.send({ requestUnion: { $case: "createRequest", value: rpc.WatchCreateRequest.fromPartial({ key }) } });
    expect((await stream.next()).created).toBe(true);
    const values = numbersTo(20).map(String);
    for (const value of values) await put("seen", value);
    const seen: string[] = [];
    while (seen.length < values.length) {
      seen.push(...(await stream.next()).events.map((event) => textOf(event.kv?.value)));
    }
    expect(seen).toEqual(values);
    stream.cancel();
    expect(await stream.end).toMatchObject({ code: Code.CANCELLED });
  });

  it("keeps a lease alive, and deletes its key on revoke", async () => {
    const { ID } = await caller.ask(lease.leaseGrant, rpc.LeaseGrantRequest.fromPartial({ TTL: 60n })).next();
    await caller.ask(kv.put, putOf(under("leased"), "x", { lease: ID })).next();
    const stream = caller.open(lease.leaseKeepAlive);
    for (const _ of numbersTo(3)) {
      stream.send({ ID });
      expect(await stream.next()).toMatchObject({ ID, TTL: 60n });
    }
    stream.cancel();
    await caller.ask(lease.leaseRevoke, { ID }).next();
    expect(await get("leased")).toBe(undefined);
  });

  it(`returns the correct error for each of ${failingCount} failing calls`, async () => {
    const ends = await Promise.all(numbersTo(failingCount).map(() => caller.ask(kv.put, putOf("", "x")).end));
    expect(tally(ends)).toEqual({ "3 etcdserver: key is not provided": failingCount });
    await put("after failures", "x");
  });

  it("applies writes with short deadlines at most once", async () => {
    const puts = numbersTo(hurriedCount).map((at) => {
      const key = under(`hurried/${at}`);
      return { key, call: caller.ask(kv.put, putOf(key, "x"), at % 20) };
    });
    const ends = await Promise.all(puts.map(({ call }) => call.end));
    // If the server's timer fires first, the member returns its own timeout error. etcd can also reset the stream at the deadline, which
    // tonic and grpcio report with their own messages.
    const reset = ["transport error", "Received RST_STREAM with error code 8"];
    const late = ["etcdserver: request timed out", ...(server === "etcd" ? reset : [])];
    const isExpected = ({ code, details }: End): boolean =>
      code === Code.OK || code === Code.DEADLINE_EXCEEDED || late.includes(details);
    expect(ends.filter((end) => !isExpected(end))).toEqual([]);
    const versions = await versionsUnder("hurried");
    expect([...versions].filter(([, version]) => version !== 1n)).toEqual([]);
    const answered = puts.filter((_, at) => ends[at]?.code === Code.OK);
    expect(answered.filter(({ key }) => !versions.has(key))).toEqual([]);
  });

  it(`serves ${sharers} callers on one connection while another cancels ${cancelledCount} calls`, async () => {
    const others = new AbortController();
    const share = async (sharer: number): Promise<readonly End[]> => {
      const ends: End[] = [];
      for (let at = 0; at === 0 || !others.signal.aborted; at += 1) {
        const key = under(`shared/${sharer}-${at}`);
        ends.push(await caller.ask(kv.put, putOf(key, "x")).end, await caller.ask(kv.range, rangeOf(key)).end);
      }
      return ends;
    };
    const sharing = numbersTo(sharers).map(share);
    const cancelled = await cancelMany(caller, under("cancelled"));
    others.abort();
    const ends = (await Promise.all(sharing)).flat();
    expect(tally(ends)).toEqual({ [`0 ${ends[0]?.details}`]: ends.length });
    // A call can complete before it is cancelled.
    expect(cancelled.filter(({ code }) => code !== Code.CANCELLED && code !== Code.OK)).toEqual([]);
    const versions = [...(await versionsUnder("shared")), ...(await versionsUnder("cancelled"))];
    expect(versions.filter(([, version]) => version !== 1n)).toEqual([]);
    expect(versions.length).toBeGreaterThanOrEqual(ends.length / 2);
  });
}

/** Counts the calls by final status. */
function tally(ends: readonly End[]): Readonly<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (const { code, details } of ends) counts[`${code} ${details}`] = (counts[`${code} ${details}`] ?? 0) + 1;
  return counts;
}

/** Starts reads, writes and watches, and cancels some immediately and the rest one event-loop iteration later, while in flight. */
async function cancelMany(caller: Caller, prefix: string): Promise<readonly End[]> {
  const ends: End[] = [];
  const atATime = 100;
  const begin = (at: number): Call<never, unknown> => {
    if (at % 10 === 0) return caller.open(watch) as unknown as Call<never, unknown>;
    if (at % 2 === 0) return caller.ask(kv.range, rangeOf(prefix)) as unknown as Call<never, unknown>;
    return caller.ask(kv.put, putOf(`${prefix}/${at}`, "x".repeat(at % 7 === 0 ? 100_000 : 1))) as unknown as Call<
      never,
      unknown
    >;
  };
  for (let from = 0; from < cancelledCount; from += atATime) {
    const calls = numbersTo(atATime).map((at) => {
      const call = begin(from + at);
      if (at % 3 === 0) call.cancel();
      return call;
    });
    await new Promise((resolve) => setImmediate(resolve));
    for (const call of calls) call.cancel();
    ends.push(...(await Promise.all(calls.map(({ end }) => end))));
  }
  return ends;
}
