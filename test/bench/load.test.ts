/** The benchmark's load generators, against a fake server whose responses and timing the test controls. */
import { createServer, type Http2Server, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { Call } from "../../bench/connection.js";
import { load, openConnections, SteadyLoad, sendAll, sendAtRandom } from "../../bench/load.js";

const call: Call = { path: "/some.Service/Call", message: Buffer.alloc(20_000), responseBytesMin: 6, writes: true };
const small: Call = { ...call, message: Buffer.alloc(10) };
const few = { connections: 2, streams: 3 };

let server: Http2Server;
let endpoint: string;
let onRequest: (stream: ServerHttp2Stream) => void;
let connections = 0;
let received = 0;

/** Responds with `bytes` bytes and a status, unless the client has already disconnected. */
function respond(stream: ServerHttp2Stream, bytes = 6, status = 0): void {
  if (stream.destroyed) return;
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": String(status) }));
  stream.end(Buffer.alloc(bytes));
}

beforeEach(async () => {
  [connections, received] = [0, 0];
  onRequest = respond;
  server = createServer();
  server.on("session", () => {
    connections += 1;
  });
  server.on("stream", (stream: ServerHttp2Stream) => {
    // A client that disconnects resets its streams.
    stream.on("error", () => undefined);
    stream.on("data", (chunk: Buffer) => {
      received += chunk.length;
    });
    stream.on("end", () => onRequest(stream));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`;
});

afterEach(() => new Promise((resolve) => server.close(resolve)));

describe("a load", () => {
  const options = { next: () => call, inFlight: few, warmUpSeconds: 0.1, seconds: 0.3 };

  it("keeps the configured number of calls in flight, and measures only after the warm-up", async () => {
    const held: ServerHttp2Stream[] = [];
    onRequest = (stream) => {
      held.push(stream);
      if (held.length === 6) for (const each of held.splice(0)) setTimeout(() => respond(each), 2);
    };
    let sent = 0;
    const sentSamples: number[] = [];
    const next = (): Call => {
      sent += 1;
      return call;
    };
    const sample = (): void => void sentSamples.push(sent);
    const summary = await load({ ...options, endpoint, next, onWarm: sample, onEnd: sample });
    expect(connections).toBe(2);
    const [warm = 0, end = 0] = sentSamples;
    expect(summary).toMatchObject({ calls: end - warm, writes: end - 6 });
    expect(summary.medianMs).toBeGreaterThan(1);
    expect(summary.percentile99Ms).toBeGreaterThanOrEqual(summary.medianMs);
  });

  it("ends early after the maximum number of calls", async () => {
    const inFlight = { connections: 1, streams: 1 };
    const summary = await load({ ...options, endpoint, inFlight, seconds: 3_600, callsMax: 20 });
    expect(summary.calls).toBe(20);
  });

  it.each([
    ["is too short", 5, 0],
    ["has an error", 6, 14],
  ])("fails when a response %s", async (_, bytes, status) => {
    onRequest = (stream) => respond(stream, bytes, status);
    await expect(load({ ...options, endpoint })).rejects.toThrow(`returned ${bytes} bytes and`);
  });

  it("fails when a call is reset before its response", async () => {
    onRequest = (stream) => stream.close(2);
    await expect(load({ ...options, endpoint })).rejects.toThrow(`reset with INTERNAL_ERROR: ${call.path}`);
  });

  it("continues when a call is reset after its response", async () => {
    // Node resets a stream that it has answered if the request is still open and unread.
    server.removeAllListeners("stream").on("stream", (stream: ServerHttp2Stream) => respond(stream));
    const inFlight = { connections: 1, streams: 1 };
    const open: Call = { ...small, staysOpen: true };
    const summary = await load({ ...options, endpoint, next: () => open, inFlight, seconds: 3_600, callsMax: 20 });
    expect(summary.calls).toBe(20);
  });

  it("fails when the server disconnects", async () => {
    server.on("connection", (socket: Socket) => {
      // Node 22 aborts if a session is destroyed while it delivers received data (nodejs/node#64850).
      onRequest = () => void setImmediate(() => socket.destroy());
    });
    await expect(load({ ...options, endpoint })).rejects.toThrow(
      /the peer ended the connection|closed the connection|ECONNRESET/,
    );
  });

  it("fails when the connection is refused", async () => {
    await expect(load({ ...options, endpoint: "127.0.0.1:1" })).rejects.toThrow("ECONNREFUSED");
  });
});

describe("a list of calls", () => {
  it("is sent completely, even if it exceeds the server's flow-control window", async () => {
    const calls = Array.from({ length: 50 }, () => call);
    expect(await sendAll({ endpoint, next: () => calls.pop(), inFlight: few })).toBeGreaterThan(0);
    expect(received).toBe(50 * 20_000);
  });

  it("may be empty", async () => {
    await sendAll({ endpoint, next: () => undefined, inFlight: few });
    expect(received).toBe(0);
  });
});

describe("a steady load", () => {
  it("measures latency from each call's scheduled time", async () => {
    const held: ServerHttp2Stream[] = [];
    const enough = new Promise<void>((resolve) => {
      onRequest = (stream) => {
        held.push(stream);
        if (held.length === 20) resolve();
      };
    });
    const respondToHeld = (): void => {
      onRequest = respond;
      for (const stream of held) respond(stream);
    };
    const steady = await SteadyLoad.start({ endpoint, next: () => small, perSecond: 200 });
    try {
      const latencies = await steady.latenciesDuring(enough.then(respondToHeld));
      expect(latencies.length).toBeGreaterThanOrEqual(19);
      // The first call waited until all the others were due.
      expect(Math.max(...latencies)).toBeGreaterThanOrEqual(18 * 5);
    } finally {
      steady.stop();
    }
  });
});

describe("a load at random times", () => {
  const options = { next: () => small, perSecond: 100, seconds: 0.1, random: (below: number) => below - 1 };

  it("sends each call when it is due, without waiting for earlier responses", async () => {
    const held: ServerHttp2Stream[] = [];
    onRequest = (stream) => {
      if (held.push(stream) === 10) for (const each of held) respond(each);
    };
    const startedMs = performance.now();
    expect(await sendAtRandom({ ...options, endpoint })).toHaveLength(10);
    expect(performance.now() - startedMs).toBeGreaterThan(90);
  });

  it("fails if a call fails", async () => {
    onRequest = (stream) => respond(stream, 6, 14);
    await expect(sendAtRandom({ ...options, endpoint })).rejects.toThrow("14");
  });
});

describe("connections", () => {
  it("stay open after one call each", async () => {
    const open = await openConnections(endpoint, { count: 300, next: () => small });
    expect([connections, received]).toEqual([300, 300 * 10]);
    open.close();
  });
});
