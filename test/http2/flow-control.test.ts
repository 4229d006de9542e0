/** Flow control (RFC 9113 5.2 and 6.9): neither side exceeds the other's window, and all data eventually arrives. */
import { describe, expect, it } from "vitest";
import { settings, type } from "../server/attacks/frames.js";
import {
  data,
  expectError,
  flags,
  request,
  requestFields,
  reset,
  responseBody,
  serveConnected,
  waitingFields,
  windowUpdate,
} from "./wire.js";

const initialWindow = (bytes: number): Buffer => settings([[4, bytes]]);

describe("data from the server", () => {
  it("is sent byte by byte if the client's window is one byte", async () => {
    const { wire } = await serveConnected();
    await wire.send(initialWindow(1), request(1));
    expect(wire.dataOf(1)).toEqual(["h"]);
    await wire.send(windowUpdate(1, 1));
    await wire.send(windowUpdate(1, 2));
    expect(wire.dataOf(1)).toEqual(["h", "e", "ll"]);
    await wire.send(windowUpdate(1, 1000));
    expect(wire.dataOf(1).join("")).toBe(responseBody);
  });

  it("6.5.3 uses the last of several initial window sizes in one SETTINGS frame", async () => {
    const { wire } = await serveConnected();
    await wire.send(settings([[4, 100], [4, 1]]), request(1)); // biome-ignore format: keeps both settings on one line
    expect(wire.dataOf(1)).toEqual(["h"]);
  });

  it("6.9.2 starts to flow on an open stream when SETTINGS enlarges the window", async () => {
    const { wire } = await serveConnected();
    await wire.send(initialWindow(0), request(1));
    expect([wire.of(type.headers, 1).length, wire.dataOf(1)]).toEqual([1, []]);
    await wire.send(initialWindow(1));
    expect(wire.dataOf(1)).toEqual(["h"]);
  });

  it("6.9.2 is blocked by a negative window until it becomes positive", async () => {
    const { wire } = await serveConnected();
    await wire.send(initialWindow(3), request(1));
    await wire.send(initialWindow(1));
    await wire.send(windowUpdate(1, 1));
    await wire.send(windowUpdate(1, 1));
    expect(wire.dataOf(1)).toEqual(["hel"]);
    await wire.send(windowUpdate(1, 1));
    expect(wire.dataOf(1)).toEqual(["hel", "l"]);
    await wire.send(initialWindow(responseBody.length));
    expect(wire.dataOf(1).join("")).toBe(responseBody);
  });

  it("6.9.1 is limited by the connection window, which does not block trailers", async () => {
    const served = await serveConnected();
    const { wire, requests } = served;
    await wire.send(request(1, waitingFields), request(3, waitingFields), request(5, waitingFields));
    for (const { stream } of requests.slice(0, 2)) {
      stream.respond([":status", "200"]);
      stream.write(Buffer.alloc(60_000));
      stream.end(["grpc-status", "0"]);
    }
    requests[2]?.stream.respond([":status", "200"]);
    requests[2]?.stream.end(["grpc-status", "0"]);
    await wire.send();
    const sent = (): number => wire.of(type.data).reduce((sum, { payload }) => sum + payload.length, 0);
    expect([sent(), wire.of(type.headers, 5).length]).toEqual([65_535, 2]);
    await wire.send(windowUpdate(0, 100_000));
    expect(sent()).toBe(120_000);
    await expectError(served, undefined);
  });

  it("is discarded when the client resets the stream, and does not use up the window of other streams", async () => {
    const served = await serveConnected();
    await served.wire.send(initialWindow(0), request(1), request(3));
    await served.wire.send(reset(1), initialWindow(65_535));
    expect([served.wire.dataOf(1), served.wire.dataOf(3)]).toEqual([[], [responseBody]]);
    await expectError(served, undefined);
  });
});

describe("data from the client", () => {
  const chunk = Buffer.alloc(16_384);

  it("that exceeds the stream's window is a stream error FLOW_CONTROL_ERROR", async () => {
    const served = await serveConnected();
    await served.wire.send(request(1, waitingFields, "more"));
    served.requests[0]?.stream.pause();
    for (let sent = 0; sent < 4; sent += 1) await served.wire.send(data(1, chunk));
    await expectError(served, "stream 1: FLOW_CONTROL_ERROR");
  });

  it("that is unread is limited per connection, and exceeding the limit is a connection error FLOW_CONTROL_ERROR", async () => {
    const served = await serveConnected({ streamWindowBytes: 2 ** 30 });
    const { wire, requests } = served;
    await wire.send(request(1, waitingFields, "more"));
    requests[0]?.stream.pause();
    const mebibyte = Buffer.concat(Array.from({ length: 64 }, () => data(1, chunk)));
    let sent = 0;
    for (; wire.errors.length === 0 && sent < 100; sent += 1) await wire.send(mebibyte);
    expect(sent).toBeGreaterThan(64);
    expect(sent).toBeLessThan(70);
    await expectError(served, "connection: FLOW_CONTROL_ERROR");
  });

  it("replenishes the stream and connection windows once it is read", async () => {
    const { wire, requests } = await serveConnected({ connectionWindowBytes: 65_535 });
    await wire.send(request(1, waitingFields, "more"));
    for (let sent = 0; sent < 40; sent += 1) await wire.send(data(1, chunk));
    const widened = (stream: number): number =>
      wire.of(type.window, stream).reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);
    expect(requests[0]?.events.length).toBe(40);
    expect([widened(0), widened(1)]).toEqual([40 * chunk.length, 40 * chunk.length]);
    expect(wire.errors).toEqual([]);
  });

  it("triggers WINDOW_UPDATE even with a large window, since a slow link may have no other sign of liveness", async () => {
    const { wire } = await serveConnected({ streamWindowBytes: 2 ** 30 });
    await wire.send(request(1, waitingFields, "more"));
    for (let sent = 0; sent < 12; sent += 1) await wire.send(data(1, chunk));
    expect(wire.of(type.window, 1)).toHaveLength(3);
  });

  it("counts its padding against the window, which is replenished without a read", async () => {
    const served = await serveConnected();
    await served.wire.send(request(1, requestFields, "more"));
    const padding = Buffer.alloc(256);
    padding[0] = 255;
    for (let sent = 0; sent < 300; sent += 1) await served.wire.send(data(1, padding, flags.padded), data(1, "x"));
    await served.wire.send(data(1, "", flags.endStream));
    await expectError(served, undefined);
  });

  it("counts against the connection window even on reset streams", async () => {
    const { wire, requests } = await serveConnected({ connectionWindowBytes: 65_535 });
    await wire.send(request(1, waitingFields, "more"));
    requests[0]?.stream.reset(8);
    for (let sent = 0; sent < 20; sent += 1) await wire.send(data(1, chunk));
    const widened = wire.of(type.window, 0).reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);
    expect([widened, wire.errors]).toEqual([20 * chunk.length, ["stream 1: CANCEL"]]);
  });
});
