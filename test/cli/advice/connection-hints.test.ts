/** Tests the hints for an endpoint that is not a healthy member, and the timeout flag that a hint names. */

import { createServer as createHttp1Server } from "node:http";
import { createServer as createHttp2Server } from "node:http2";
import { createServer, type Socket } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { diagnoseEndpoint } from "../../../src/admin/members/endpoint-probe.js";
import { tryFetch } from "../../../src/admin/members/member-reachability.js";
import { EtcdError } from "../../../src/client/index.js";
import { createHttpHandler } from "../../../src/proxy/http-endpoints.js";
import type { Members } from "../../../src/proxy/member-selection.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { TestCa } from "../../support/certificates.js";
import { createEndlessWebServer, listenDuringTest } from "../../support/network/foreign-servers.js";
import { useStallFreeClock, waitedOutMs } from "../../support/timing.js";
import { litectl } from "../captured.js";
import { fakeTerminal } from "../fake-terminal.js";

let clock: Disposable;
beforeEach(() => {
  // The diagnostics give a server one second to respond.
  clock = useStallFreeClock();
});
afterEach(() => clock[Symbol.dispose]());

const respondWith = (bytes: string) => () => createServer((socket) => socket.resume().end(bytes, "latin1"));

describe("the endpoint probe", () => {
  it.each([
    ["closes the connection", respondWith(""), /^the server closed the connection without a response; .*gateway/],
    ["serves only HTTP/2", () => createEndlessWebServer().server, /^the server responds to HTTP\/2 but .*peer port/],
    ["sends a TLS alert", respondWith("\x15\x03\x01\x00\x02\x02\x46"), /prefix the endpoint with https:/],
    ["uses another protocol", respondWith("SSH-2.0-OpenSSH_9.2\r\n"), /a protocol other than HTTP/],
  ])("describes a server that %s", async (_, create, text) => {
    expect(await diagnoseEndpoint(`http://${await listenDuringTest(create())}`)).toMatch(text);
  });

  it("recognizes a gRPC proxy, and reports it unless its health check succeeds", async () => {
    const catchUp = vi.fn<() => Promise<void>>();
    const members = { catchUp } as unknown as Members;
    const pages = createHttpHandler({
      members,
      tls: undefined,
      metrics: createMetrics(),
      hasProfiles: false,
      logger: silentLogger,
    });
    const url = `http://${await listenDuringTest(createHttp1Server(pages))}`;
    const unhealthy = /^the server is a gRPC proxy that fails its health check; its members may be down/;
    catchUp.mockResolvedValue();
    expect(await diagnoseEndpoint(url)).toBeUndefined();
    catchUp.mockRejectedValue(new Error("no member is reachable"));
    expect(await diagnoseEndpoint(url)).toMatch(unhealthy);
    catchUp.mockReturnValue(new Promise(() => {}));
    expect(await diagnoseEndpoint(url)).toMatch(unhealthy);
  });
});

describe("the hint for a timeout", () => {
  const rows = [
    ["get k --user=root:pw --dial-timeout=100ms", "--dial-timeout"],
    ["doctor --user=root:pw --dial-timeout=100ms --command-timeout=100ms", "--dial-timeout"],
    ["check perf --dial-timeout=100ms", "--dial-timeout"],
    ["get k --command-timeout=100ms", "--command-timeout"],
  ];

  describe.each([true, false])("with a terminal: %s", (isTerminal) => {
    it.each(rows)("of '%s' names %s", async (line, flag) => {
      if (isTerminal) fakeTerminal();
      const { stderr } = await litectl([...line.split(" "), "--endpoints=127.0.0.1:1"]);
      expect(stderr).toContain(`allow more time with ${flag}.`);
    });
  });

  it("names --command-timeout if the login succeeded", async () => {
    // This server responds to the login with an empty message, and to no other call.
    const server = createHttp2Server().on("stream", (stream, headers) => {
      stream.on("error", () => {}).resume();
      if (headers[":path"] !== "/etcdserverpb.Auth/Authenticate") return;
      stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
      stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).end(Buffer.alloc(5));
    });
    fakeTerminal();
    const flags = ["--user=root:pw", "--dial-timeout=1h", "--command-timeout=100ms"];
    const { stderr } = await litectl(["get", "k", "--endpoints", await listenDuringTest(server), ...flags]);
    expect(stderr).toContain("allow more time with --command-timeout.");
  });
});

describe("doctor", () => {
  it.each([
    ["an untrusted CA", "https://", [], "Set the trusted CA with --cacert"],
    ["a plaintext endpoint", "http://", [], "Add https:// to the endpoint."],
    ["no client certificate", "https://", ["--insecure-skip-tls-verify"], "Set the client certificate with --cert"],
  ])("prints the TLS advice for %s", async (_, scheme, flags, advice) => {
    await using server = await startTestServer({ tls: "mutual" });
    fakeTerminal();
    const endpoint = server.endpoint.replace(/^(?:\w+:\/\/)?/, scheme);
    const timeout = `--command-timeout=${waitedOutMs}ms`;
    const { exitCode, stderr } = await litectl(["doctor", "--endpoints", endpoint, timeout, ...flags]);
    expect(exitCode).toBe(2);
    expect(stderr).toContain(`\n  ${advice}`);
  });

  it("prefers the client's TLS error to the probe's guess if the server is slow", async () => {
    const ca = await TestCa.create("test CA");
    onTestFinished(() => ca.remove());
    const { cert, key } = await ca.issue();
    const secure = createTlsServer({ cert, key });
    let first: Socket | undefined;
    // Hold the client's connection until the probe connects. Close the other plaintext connections without a TLS alert.
    const slow = createServer((socket) => {
      first ??= socket;
      if (first !== socket) first.destroy();
      socket.once("readable", () => {
        const bytes: Buffer | null = socket.read();
        if (socket === first) return;
        const isClientHello = bytes?.[0] === 22;
        if (!isClientHello) return void socket.destroy();
        socket.unshift(bytes);
        secure.emit("connection", socket);
      });
    });
    const { stderr } = await litectl(["doctor", "--endpoints", await listenDuringTest(slow)]);
    expect(stderr).toContain("TLS: the server uses TLS");
  });

  it("keeps the TLS prefix of an error that names no endpoint", async () => {
    const cause = new Error("TLS: the server closed the connection after the handshake");
    const error = new EtcdError("timed out", { code: "ConnectFailed", grpcStatus: 14, outcome: "not-applied", cause });
    expect(await tryFetch(Promise.reject(error))).toMatchObject({ why: cause.message });
  });
});
