/** A burst of large requests on one connection is delayed by flow control, and blocks no other call. */
import { randomBytes } from "node:crypto";
import { connect } from "node:http2";
import { gzipSync } from "node:zlib";
import { expect, it, onTestFinished } from "vitest";
import { CampaignResponse } from "../../../proto/gen/etcd/election.js";
import { PutResponse, RangeResponse, WatchResponse } from "../../../proto/gen/etcd/rpc.js";
import { createClient } from "../../../src/client/index.js";
import { flag, frame, grpcFields, headers, RawConnection, type } from "../../server/attacks/frames.js";
import { rawClient } from "../../support/clients/raw-client.js";
import { callOn, frame as grpcFrame, ManualClock, putBytes, putPath, startRpc, statusOf } from "./harness.js";

const polling = { timeout: 60_000, interval: 10 };
const patient = { timeoutMs: 120_000 };
const key = Buffer.from("k");
const megabyte = Buffer.alloc(1e6);
/** The number of 1 MB requests that reach 96 MiB. */
const admittedMax = 101;

/** Starts a server whose puts and campaigns wait until the test releases them. */
async function startBlocked(options = {}) {
  const state = { blocked: [] as (() => void)[], keys: [] as string[], isOpen: false, running: 0, runningMax: 0 };
  const wait = async () => {
    state.runningMax = Math.max(state.runningMax, ++state.running);
    if (!state.isOpen) await new Promise<void>((resolve) => state.blocked.push(resolve));
    state.running -= 1;
    return PutResponse.fromPartial({});
  };
  const server = await startRpc(
    {
      kv: {
        put: (request) => (state.keys.push(Buffer.from(request.key).toString()), wait()),
        range: async () => RangeResponse.fromPartial({}),
      },
      election: { campaign: () => wait().then(() => CampaignResponse.fromPartial({})) },
      watch: {
        async *watch(requests) {
          for await (const _ of requests) yield WatchResponse.fromPartial({ created: true });
        },
      },
    },
    options,
  );
  onTestFinished(() => server[Symbol.asyncDispose]());
  const release = () => {
    state.isOpen = true;
    for (const resolve of state.blocked.splice(0)) resolve();
  };
  return { server, state, release, endpoint: `127.0.0.1:${server.port}` };
}

const clients = {
  "the SDK": (endpoint: string) => {
    const client = createClient({ endpoints: endpoint, ...patient, retry: { maxAttempts: 1 } });
    onTestFinished(() => client.close());
    return client.raw.kv;
  },
  "grpc-js": (endpoint: string) => {
    const client = rawClient(endpoint);
    onTestFinished(client.close);
    return client;
  },
};

it.each(Object.entries(clients))(
  "delays 300 puts of 1 MB from %s, but not a small call",
  async (_name, open) => {
    const { state, release, endpoint } = await startBlocked();
    const client = open(endpoint);
    // The second burst starts after the server has restored the initial window.
    for (let burst = 0; burst < 2; burst++) {
      state.isOpen = false;
      const puts = Promise.all(Array.from({ length: 300 }, () => client.put({ key, value: megabyte }, patient)));
      await expect.poll(() => state.running, polling).toBe(admittedMax);
      await client.range({ key });
      expect(state.running).toBe(admittedMax);
      release();
      expect(await puts).toHaveLength(300);
      expect(state.runningMax).toBe(admittedMax);
    }
  },
  120_000,
);

it.each(["token", "litecd-proxy-client"])(
  "does not queue a put behind the backlog of a caller with another %s",
  async (header) => {
    const { state, release, endpoint } = await startBlocked();
    const client = clients["grpc-js"](endpoint);
    const put = (caller: string, value: Buffer) =>
      client.put({ key: Buffer.from(caller), value }, { ...patient, metadata: { [header]: caller } });
    const noisy = Promise.all(Array.from({ length: 200 }, () => put("noisy", megabyte)));
    await expect.poll(() => state.running, polling).toBe(admittedMax);
    const quiet = put("quiet", megabyte);
    // The first bytes of every earlier call arrive before the second of these.
    for (let n = 0; n < 2; n++) await client.range({ key });
    for (const finish of state.blocked.splice(0, 2)) finish();
    await expect.poll(() => state.keys.length, polling).toBe(admittedMax + 2);
    expect(state.keys).toContain("quiet");
    release();
    await Promise.all([noisy, quiet]);
  },
  120_000,
);

it("lets old and new watch streams send any amount during a burst and after it", async () => {
  const { state, release, endpoint } = await startBlocked();
  const client = clients["grpc-js"](endpoint);
  const create = (stream: ReturnType<typeof client.watch>) => {
    stream.send({ requestUnion: { $case: "createRequest", value: { key: Buffer.alloc(1.4e6) } } });
    return stream.next();
  };
  const streams = [client.watch()];
  for (let burst = 0; burst < 2; burst++) {
    for (const stream of streams) expect(await create(stream)).toMatchObject({ created: true });
    state.isOpen = false;
    const puts = Promise.all(Array.from({ length: 110 }, () => client.put({ key, value: megabyte }, patient)));
    await expect.poll(() => state.running, polling).toBe(admittedMax);
    streams.push(client.watch());
    for (const stream of streams) expect(await create(stream)).toMatchObject({ created: true });
    release();
    await puts;
  }
  for (const stream of streams) stream.cancel();
}, 120_000);

it("serves 9,000 puts of 30 KB, whose waiting data would fill the connection's buffer", async () => {
  const { state, release, endpoint } = await startBlocked();
  const client = clients["the SDK"](endpoint);
  const value = megabyte.subarray(0, 30_000);
  const puts = Promise.all(Array.from({ length: 9000 }, () => client.put({ key, value })));
  await expect.poll(() => state.running, polling).toBe(Math.ceil((96 << 20) / putBytes(value).length));
  release();
  expect(await puts).toHaveLength(9000);
}, 120_000);

it("does not count campaigns, which may wait for ever, and refuses an oversized request at once", async () => {
  const { state, release, endpoint } = await startBlocked();
  await using client = createClient({ endpoints: endpoint, ...patient, requestBytesMax: 4e6 });
  const { election, kv } = client.raw;
  const campaigns = Promise.all(Array.from({ length: 110 }, () => election.campaign({ name: key, value: megabyte })));
  await expect.poll(() => state.running, polling).toBe(110);
  const puts = Promise.all(Array.from({ length: 110 }, () => kv.put({ key, value: megabyte })));
  await expect.poll(() => state.running, polling).toBe(110 + admittedMax);
  await expect(kv.put({ key, value: Buffer.alloc(3e6) })).rejects.toThrow("larger than max");
  release();
  await Promise.all([campaigns, puts]);
}, 120_000);

it.each([
  ["their stated size if they are short", megabyte, admittedMax],
  ["the maximum size while that is unknown", randomBytes(30_000), 48],
])(
  "counts compressed requests with %s",
  async (_name, value, admitted) => {
    const { server, state, release } = await startBlocked();
    const session = connect(server.url, { maxSessionMemory: 1000 });
    onTestFinished(() => session.close());
    const request = { headers: { "grpc-encoding": "gzip" }, body: [grpcFrame(gzipSync(putBytes(value)), 1)] };
    const puts = Promise.all(Array.from({ length: 150 }, () => callOn(session, request)));
    await expect.poll(() => state.running, polling).toBeGreaterThanOrEqual(admitted);
    const small = { ...request, path: "/etcdserverpb.KV/Range", body: [grpcFrame(gzipSync(Buffer.alloc(0)), 1)] };
    expect(statusOf(await callOn(session, small))).toBe("0");
    release();
    expect(new Set((await puts).map(statusOf))).toEqual(new Set(["0"]));
    expect(state.runningMax).toBe(admitted);
  },
  120_000,
);

it("counts a request that has timed out until its handler ends", async () => {
  const clock = new ManualClock();
  const { state, release, endpoint } = await startBlocked({ clock });
  const client = clients["grpc-js"](endpoint);
  const first = Promise.allSettled(
    Array.from({ length: admittedMax }, () => client.put({ key, value: megabyte }, patient)),
  );
  await expect.poll(() => state.running, polling).toBe(admittedMax);
  clock.advance(2 * patient.timeoutMs);
  expect(await first).toMatchObject(Array.from({ length: admittedMax }, () => ({ status: "rejected" })));
  const second = client.put({ key, value: megabyte.subarray(0, 5000) }, patient);
  await client.range({ key });
  await client.range({ key });
  expect(state.running).toBe(admittedMax);
  release();
  await second;
}, 120_000);

it("frees the data of requests that time out while they wait", async () => {
  const clock = new ManualClock();
  const { server } = await startBlocked({ clock });
  using raw = new RawConnection(server.port).greet();
  let stream = -1;
  const data = (payload: Buffer, flags = 0) => frame({ type: type.data, stream, flags, payload });
  const open = (path: string, ...more: [string, string][]) =>
    headers((stream += 2), [...grpcFields(path), ...more], flag.endHeaders);
  const responses = () => raw.frames.filter((each) => each.type === type.headers && each.flags & flag.endStream).length;
  // 48 announcements of 2 MiB use up the limit.
  await raw.flood(48, () => [open(putPath), data(Buffer.of(0, 0, 0x20, 0, 0))]);
  const request = grpcFrame(putBytes(megabyte));
  const chunks = Array.from({ length: 62 }, (_, at) => request.subarray(at * 16_384, (at + 1) * 16_384));
  // Together, the rounds exceed the 64 MiB of unread data at which the server stops the connection.
  for (let round = 0; round < 3; round++) {
    await raw.flood(40, () => [
      open(putPath, ["grpc-timeout", "1S"]),
      ...chunks.map((chunk, at) => data(chunk, at === 61 ? flag.endStream : 0)),
    ]);
    raw.send(open("/etcdserverpb.KV/Range"), data(Buffer.alloc(5), flag.endStream));
    await expect.poll(() => raw.goaway ?? responses(), polling).toBe(41 * round + 1);
    clock.advance(2000);
    await expect.poll(responses, polling).toBe(41 * round + 41);
  }
}, 120_000);
