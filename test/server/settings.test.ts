/** Checks that settings reach the components that they configure. Their effects are tested with each component. */
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createLogger } from "../../src/runtime/logger.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { preface } from "../http2/wire.js";

const lines: string[] = [];
/** Returns the messages that the server has logged. */
const loggedMessages = (): readonly unknown[] => lines.map((line) => (JSON.parse(line) as { msg: unknown }).msg);

let server: TestServer;
beforeAll(async () => {
  const logger = createLogger({
    level: "warn",
    format: "json",
    write: (line) => lines.push(line),
    now: () => new Date(),
  });
  const limits = { maxConcurrentStreams: 7, grpcKeepaliveIntervalMs: 1000, grpcKeepaliveTimeoutMs: 100 };
  server = await startTestServer({ logger, config: { ...limits, slowCallMs: 0, slowApplyMs: 0 } });
});
afterAll(() => server.close());

describe("a server with custom settings", () => {
  it("limits the calls per connection to --max-concurrent-streams", async () => {
    const session = connectHttp2(`http://${server.endpoint}`);
    const [settings] = (await once(session, "remoteSettings")) as [{ maxConcurrentStreams?: number }];
    session.destroy();
    expect(settings.maxConcurrentStreams).toBe(7);
  });

  // With the defaults, this would take two hours and 20 seconds.
  it("disconnects a client that does not acknowledge a keepalive ping within the timeout", async () => {
    const socket = connect({ host: "127.0.0.1", port: Number(server.endpoint.split(":").at(-1)) });
    const emptySettings = Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0);
    socket.write(Buffer.concat([preface, emptySettings]));
    socket.resume();
    await once(socket, "close");
    expect(socket.destroyed).toBe(true);
  });

  it("warns about calls and applied requests that exceed the --warning-* durations", async () => {
    await server.client().put("k", "v");
    await expect.poll(loggedMessages).toEqual(expect.arrayContaining(["request stats", "apply request took too long"]));
  });
});
